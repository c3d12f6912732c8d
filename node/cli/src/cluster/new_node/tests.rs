use kelp_admin::config::members::MemberSettings;

use super::*;

fn node(id: u16, peer: &str) -> ShardNode {
    let parsed = MemberSettings::of_join(id, peer).unwrap();
    ShardNode {
        id,
        name: parsed.name,
        peer: parsed.peer,
        client: parsed.client,
        http: parsed.http,
    }
}

/// Each member is its peer address, and then its `FLAG=TEXT` and the further hosts of its certificate.
fn steps(members: &[&str], new: &[&str]) -> Steps {
    let (mut options, mut hosts, mut nodes) = (Vec::new(), Vec::new(), Vec::new());
    for (id, line) in (1..).zip(members.iter().chain(new)) {
        let mut words = line.split(' ');
        let own = node(id, words.next().unwrap());
        let mut named = BTreeMap::from([(host_of(&own.peer).to_owned(), true)]);
        for word in words {
            match word.split_once('=') {
                Some((name, text)) => options.push((name.to_owned(), text.to_owned())),
                None => drop(named.insert(word.to_owned(), false)),
            }
        }
        hosts.push(named);
        nodes.push(own);
    }
    hosts.truncate(members.len());
    let (members, new) = nodes.split_at(members.len());
    let options = Ok(options);
    Template { options, hosts }.steps(new, members, &members[0].peer)
}

#[test]
fn a_new_node_gets_the_options_and_the_shared_names_of_the_members() {
    let steps = steps(
        &[
            "10.0.0.1:4801 lb one resp=10.0.0.1:6379 auth=true backup-to=/it's http-name=lb,one",
            "10.0.0.2:4801 lb two resp=10.0.0.2:6379 memory=4GiB http-name=two,lb",
        ],
        &["10.0.0.4:4801"],
    );
    let Commands { issue, start, .. } = &steps.commands[&3];
    assert_eq!(
        issue,
        "kelp certs issue --ca-dir authority --node 3 --host 10.0.0.4 --host lb --out n3"
    );
    assert_eq!(
        start,
        "kelp start --dir /var/lib/kelp --certs n3 --client 10.0.0.4:4800 --peer 10.0.0.4:4801 \
         --http 10.0.0.4:4802 --join 10.0.0.1:4801 --auth=true --backup-to '/it'\\''s' \
         --http-name lb --resp 10.0.0.4:6379"
    );
    for part in ["--memory 4GiB", "name lb: if", "also names one"] {
        assert!(steps.text().contains(part), "{}", steps.text());
    }
}

#[test]
fn the_only_member_passes_on_all_names_but_its_own() {
    let steps = steps(&["10.0.0.1:4801 10.0.0.20"], &["[fd00::2]:4801"]);
    let Commands { issue, start, .. } = &steps.commands[&2];
    assert!(issue.ends_with("2 --host fd00::2 --host 10.0.0.20 --out n2"));
    assert!(start.contains("--peer '[fd00::2]:4801'"), "{start}");
}

#[test]
fn the_most_frequent_value_is_passed_on() {
    let members = [
        "a:2 backup-keep=1",
        "b:2 backup-keep=9",
        "c:2 backup-keep=9",
    ];
    assert_eq!(steps(&members, &["d:2"]).options[&4], ["--backup-keep 9"]);
}

#[test]
fn a_port_is_on_the_new_host_and_keeps_its_number_unless_that_may_be_taken() {
    for (member, resp, new, expected) in [
        ("127.0.0.1", "127.0.0.1", "127.0.0.2:4801", "127.0.0.2:6379"),
        ("127.0.0.2", "127.0.0.1", "127.0.0.1:4811", "127.0.0.1:4813"),
        ("127.0.0.1", "127.0.0.1", "localhost:4811", "127.0.0.1:4813"),
        ("127.0.0.1", "0.0.0.0", "127.0.0.2:4811", "0.0.0.0:4813"),
        ("10.0.0.1", "0.0.0.0", "10.0.0.2:4801", "0.0.0.0:6379"),
        ("10.0.0.1", "127.0.0.1", "10.0.0.2:4801", "127.0.0.1:6379"),
        ("10.0.0.1", "10.0.0.1", "10.0.0.1:4811", "10.0.0.1:4813"),
        ("10.0.0.1", "10.0.0.1", "two:4801", "0.0.0.0:6379"),
    ] {
        let steps = steps(&[&format!("{member}:4801 resp={resp}:6379")], &[new]);
        assert_eq!(steps.options[&2], [format!("--resp {expected}")], "{new}");
    }
}

#[test]
fn nodes_on_one_machine_get_a_directory_each() {
    let text = steps(&["10.0.0.1:4801"], &["b:4801", "b:4811", "c:4801"]).text();
    for directory in ["kelp-n2", "kelp-n3", "kelp"] {
        assert!(text.contains(&format!("--dir /var/lib/{directory} ")));
    }
}

#[test]
fn what_older_members_do_not_report_is_left_to_the_operator() {
    let template = Template {
        options: Err("it runs an older release".to_owned()),
        hosts: Vec::new(),
    };
    let text = template.steps(&[node(2, "b:4801")], &[], "a:4801").text();
    for part in ["--join a:4801\n", "--backup-to", "add a --host"] {
        assert!(text.contains(part), "{text}");
    }
}
