//! Finds the voters that could not take the place of another, because of their options or their
//! certificate. A learner never leads, and a member of release 0.4.0 reports nothing; neither counts.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::Answer;
use crate::status_report::setup::{OFF, ON, ReportedSetup};

/// What a member lacks or has otherwise, if anything. The text follows "node N ".
pub(super) fn of(answer: &Answer, answers: &[Answer]) -> Option<String> {
    let own = compared(answer)?;
    let voters = answers
        .iter()
        .filter_map(|other| Some((other, compared(other)?)));
    let voters: Vec<_> = voters.collect();
    let (mut lacking, mut parts) = (Vec::new(), Vec::new());
    for (key, text) in &own.options {
        match usual(key, &voters) {
            Some(usual) if usual == text => {}
            Some(ON) => lacking.push(key.clone()),
            Some(usual) if text == OFF => lacking.push(format!("{key} = {usual}")),
            Some(usual) => parts.push(format!("has {key} = {text} in place of {usual}")),
            None => {}
        }
    }
    if !lacking.is_empty() {
        parts.insert(0, format!("lacks {}", lacking.join(", ")));
    }
    let mut problems = Vec::new();
    if !parts.is_empty() {
        problems.push(format!(
            "differs from other voters, which matters at the next failover: it {}",
            parts.join(", and ")
        ));
    }
    let hosts = lacking_hosts(answer, own, &voters);
    if !hosts.is_empty() {
        problems.push(format!(
            "has a certificate without {}, which the other voters have: clients that connect by \
             that name reject it",
            Vec::from_iter(hosts).join(", ")
        ));
    }
    (!problems.is_empty()).then(|| problems.join("; it "))
}

fn compared(answer: &Answer) -> Option<&ReportedSetup> {
    answer.setup().filter(|_| answer.member.voter)
}

/// The most frequent text of an option; in a tie, that of the lowest node. To lack it is never usual.
fn usual<'a>(key: &str, voters: &[(&Answer, &'a ReportedSetup)]) -> Option<&'a str> {
    let texts = voters.iter().filter_map(|(_, own)| own.options.get(key));
    let texts = texts.map(String::as_str).filter(|text| *text != OFF);
    let count = |text: &&str| texts.clone().filter(|other| other == text).count();
    texts.clone().min_by_key(|text| Reverse(count(text)))
}

/// The hosts that the certificates of all other voters share, such as that of a load balancer.
fn lacking_hosts<'a>(
    answer: &Answer,
    own: &ReportedSetup,
    voters: &[(&Answer, &'a ReportedSetup)],
) -> BTreeSet<&'a str> {
    let others = voters
        .iter()
        .filter(|(other, _)| other.member.id != answer.member.id);
    // A name in one certificate may be another name of that node's machine.
    if others.clone().count() < 2 {
        return BTreeSet::new();
    }
    let further = others.clone().flat_map(|(other, setup)| {
        let hosts = setup.hosts.iter().map(String::as_str);
        hosts.filter(|host| !other.member.is_at(host))
    });
    further
        .filter(|host| !own.names(host) && others.clone().all(|(_, setup)| setup.names(host)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::super::{ClusterView, Health};
    use super::*;
    use crate::status_report::setup::options;
    use crate::testing::up_with;

    /// Each line has the words `PORT`, `FLAG=TEXT` and `@HOST` of a node. `-` is a node of 0.4.0.
    fn answers(lines: [&str; 3]) -> Vec<Answer> {
        let answer = |(id, line): (u16, &str)| {
            let (mut given, mut ports, mut hosts) = (Vec::new(), Vec::new(), Vec::new());
            for word in line.split_whitespace() {
                match (word.split_once('='), word.strip_prefix('@')) {
                    (Some((name, text)), _) => given.push((name.to_owned(), text.to_owned())),
                    (_, Some(host)) => hosts.push(host.to_owned()),
                    _ => ports.push(word.to_owned()),
                }
            }
            let options = options(&given, &ports);
            let setup = (line != "-").then_some(ReportedSetup { options, hosts });
            up_with(id, Some(1), |report| report.setup = setup)
        };
        (1..).zip(lines).map(answer).collect()
    }

    #[track_caller]
    fn check(answers: &[Answer], expected: &[&str]) {
        let view = ClusterView::new("c".to_owned(), answers);
        let intro = "differs from other voters, which matters at the next failover: it ";
        let notes = view.notes().replace(intro, "");
        assert_eq!(Vec::from_iter(notes.lines()), expected);
        assert_eq!(view.health() == Health::Healthy, expected.is_empty());
        assert_eq!(view.can_lose(), 1);
    }

    #[test]
    fn each_voter_that_lacks_a_port_or_the_backups_is_named() {
        let whole = "resp resp_sentinel backup-to=s3://b/p backup-keep=3 resp-outage=errors";
        check(
            &answers([whole, whole, ""]),
            &["node 3 lacks backup_to = s3://b/p, resp, resp_sentinel"],
        );
        check(
            &answers(["", "", "health"]),
            &["node 1 lacks health", "node 2 lacks health"],
        );
    }

    #[test]
    fn the_voter_with_the_rarer_value_is_named() {
        let (usual, odd) = ("resp backup-to=/a", "resp backup-to=/b resp-outage=errors");
        check(
            &answers([odd, usual, usual]),
            &[
                "node 1 has backup_to = /b in place of /a, and has resp_outage = errors in place \
                 of reconnect",
            ],
        );
    }

    #[test]
    fn spellings_and_options_without_an_effect_make_no_difference() {
        let lines = [
            "resp_sentinel backup-to=/a sentinel-names=a,b",
            "resp_sentinel backup-to=/a/ sentinel-names=b,a backup-every=360m insecure=no",
            "resp_sentinel backup-to=/a sentinel-names=a,b heartbeat=100ms resp-outage=errors",
        ];
        check(&answers(lines), &[]);
    }

    #[test]
    fn an_older_member_and_a_learner_are_not_compared() {
        check(&answers(["-", "resp @lb", "-"]), &[]);
        check(&answers(["-", "resp", ""]), &["node 3 lacks resp"]);
        let mut all = answers(["resp", "resp", "health"]);
        all[2].member.voter = false;
        assert!(all.iter().all(|answer| of(answer, &all).is_none()));
    }

    #[test]
    fn a_certificate_without_the_name_that_the_others_share_is_named() {
        check(&answers(["@a @lb", "@b @lb", "@c @lb"]), &[]);
        check(&answers(["@a", "@b", "-"]), &[]);
        check(
            &answers(["@a @lb", "@b @lb", "@c"]),
            &[
                "node 3 has a certificate without lb, which the other voters have: clients that \
                 connect by that name reject it",
            ],
        );
    }
}
