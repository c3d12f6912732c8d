//! Good text becomes typed values; bad text becomes a complete list of problems.

use kelp_admin::config::layers::Layers;

use super::*;

const BASE: [(&str, &str); 2] = [("dir", "/data"), ("certs", "/certs")];

fn check(given: &[(&'static str, &str)]) -> Result<NodeSettings, Problems> {
    let flags = given.iter().map(|(name, text)| (*name, (*text).to_owned()));
    NodeSettings::check(&Layers::with_flags(flags.collect()).merge())
}

/// The settings with these options and the required ones.
fn with_base(given: &[(&'static str, &str)]) -> Result<NodeSettings, Problems> {
    check(&[&BASE[..], given].concat())
}

#[track_caller]
fn check_problem(given: &[(&'static str, &'static str)], expected: &str) {
    assert_eq!(with_base(given).unwrap_err().to_string(), expected);
}

#[test]
fn defaults_are_loopback_and_the_documented_ports() {
    let settings = with_base(&[]).unwrap();
    assert_eq!(settings.client.to_string(), "127.0.0.1:4800");
    assert_eq!(settings.peer.to_string(), "127.0.0.1:4801");
    assert_eq!(settings.http.to_string(), "127.0.0.1:4802");
    assert_eq!(settings.heartbeat, Duration::from_millis(100));
    assert_eq!(settings.members, []);
}

#[test]
fn the_feature_version_can_be_limited_to_one_at_which_nodes_serve() {
    let newest = |given: &[_]| with_base(given).unwrap().features.newest;
    let known = crate::replica::features::KNOWN_FEATURES.newest;
    assert_eq!(newest(&[]), known);
    assert_eq!(newest(&[("feature-version-max", "21")]), 21);
    for text in ["20", "1000", "old"] {
        let problem = format!(
            "feature-version-max: '{text}' is neither newest nor a number from 21 to {known}"
        );
        check_problem(&[("feature-version-max", text)], &problem);
    }
}

#[test]
fn the_outage_mode_is_reconnect_unless_it_is_set() {
    let mode = |given: &[_]| with_base(given).unwrap().resp_outage;
    assert_eq!(mode(&[]), RespOutage::Reconnect);
    assert_eq!(mode(&[]), RespOutage::default());
    assert_eq!(mode(&[("resp-outage", "errors")]), RespOutage::Errors);
    let problem = "resp-outage: 'wait' is neither errors nor reconnect";
    check_problem(&[("resp-outage", "wait")], problem);
    let order = |given: &[_]| with_base(given).unwrap().resp_order;
    assert_eq!(order(&[]), RespOrder::Connection);
    assert_eq!(order(&[("resp-order", "slot")]), RespOrder::Slot);
    check_problem(
        &[("resp-order", "key")],
        "resp-order: 'key' is neither connection nor slot",
    );
}

#[test]
fn auth_and_the_client_limit_are_read_and_checked() {
    let read = |given: &[_]| with_base(given).map(|settings| (settings.auth, settings.max_clients));
    let usual = crate::node::NodeLimits::default().connection_count_max;
    assert_eq!(read(&[]), Ok((false, usual)));
    let given = [("auth", "true"), ("max-clients", "7")];
    assert_eq!(read(&given), Ok((true, 7)));
    let problem = "max-clients: '0' is not a number from 1 to 1000000";
    check_problem(&[("max-clients", "0")], problem);
    check_problem(&[("auth", "on")], "auth: 'on' is neither true nor false");
}

#[test]
fn the_names_of_the_http_port_are_hosts() {
    let settings = with_base(&[("http-name", "kelp.example, [fd00::5]:80")]).unwrap();
    assert_eq!(settings.http_names, ["kelp.example", "[fd00::5]:80"]);
    for name in ["*", "https://kelp.example"] {
        let problem =
            format!("http-name: '{name}' is not a host, as in kelp.example, 10.0.0.5 or [fd00::5]");
        check_problem(&[("http-name", name)], &problem);
    }
}

#[test]
fn all_problems_are_listed_at_once() {
    let Problems(problems) = check(&[
        ("client", "nowhere"),
        ("heartbeat", "5"),
        ("insecure", "maybe"),
    ])
    .unwrap_err();
    let options: Vec<_> = problems.iter().map(|problem| problem.option).collect();
    assert_eq!(options, ["dir", "certs", "client", "heartbeat", "insecure"]);
}

#[test]
fn plaintext_beyond_loopback_needs_consent() {
    let open = "0.0.0.0:4800".parse().unwrap();
    let settings = with_base(&[("client", "0.0.0.0:4800")]).unwrap();
    assert!(!settings.allows_plaintext(open));
    assert!(settings.allows_plaintext(settings.http));
    let settings = with_base(&[("client", "0.0.0.0:4800"), ("insecure", "true")]).unwrap();
    assert!(settings.allows_plaintext(open));
}

#[test]
fn one_address_serves_one_purpose() {
    check_problem(
        &[("peer", "127.0.0.1:4800")],
        "peer: 127.0.0.1:4800 is also the client address",
    );
    assert!(with_base(&[("peer", "127.0.0.1:0"), ("client", "127.0.0.1:0")]).is_ok());
}

#[test]
fn join_numbers_the_members_in_order() {
    let settings = with_base(&[("join", "a:4801, b:4801")]).unwrap();
    let last = settings.members.last().unwrap();
    assert_eq!((last.id, last.name.as_str()), (2, "n2"));
    assert_eq!(last.client, "b:4800");
    assert_eq!(last.http, "b:4802");
}

#[test]
fn a_member_in_full_keeps_what_it_says() {
    let settings = with_base(&[(
        "member",
        "id=7,peer=h:1000,name=west,client=c:5; id=8,peer=i:1000",
    )])
    .unwrap();
    let expected = MemberSettings {
        id: 7,
        name: "west".to_owned(),
        peer: "h:1000".to_owned(),
        client: "c:5".to_owned(),
        http: "h:1001".to_owned(),
    };
    assert_eq!(settings.members.first(), Some(&expected));
    assert_eq!(settings.members.len(), 2);
}

#[test]
fn a_wrong_member_is_named() {
    check_problem(
        &[("member", "peer=h:1")],
        "member: 'peer=h:1' needs id=N with N from 1 to 65535",
    );
    check_problem(&[("member", "id=1")], "member: 'id=1' needs peer=HOST:PORT");
    check_problem(&[("join", "h")], "join: 'h' is not HOST:PORT");
    check_problem(
        &[("join", "http://h:4801/")],
        "join: 'http://h:4801/' is a URL, not HOST:PORT: write h:4801",
    );
    check_problem(&[("join", "fd00::1")], "join: 'fd00::1' is not HOST:PORT");
    check_problem(
        &[("join", "a:4801,a:4801")],
        "join: address a:4801 is given twice",
    );
}

#[test]
fn timing_that_would_start_elections_is_refused() {
    check_problem(
        &[("heartbeat", "200ms")],
        "election-min: less than twice the heartbeat",
    );
    check_problem(
        &[("election-max", "250ms")],
        "election-max: not above election-min",
    );
}

#[test]
fn the_list_and_the_options_of_a_node_must_agree() {
    let settings = with_base(&[("join", "west=127.0.0.1:4801"), ("name", "west")]).unwrap();
    let own = settings.members.first().unwrap();
    assert_eq!(settings.differences(own), [] as [&str; 0]);
    let settings = with_base(&[("join", "10.0.0.1:4801"), ("name", "west")]).unwrap();
    let own = settings.members.first().unwrap();
    assert_eq!(settings.differences(own).len(), 4);
    assert!(with_base(&[("name", "a b")]).is_err());
}

#[test]
fn a_redis_address_is_checked_although_nobody_listens_there() {
    let settings = with_base(&[("resp", "127.0.0.1:6379")]).unwrap();
    assert!(settings.resp.is_some());
    assert!(with_base(&[("resp", "nowhere")]).is_err());
}

#[test]
fn a_health_address_is_one_of_its_own() {
    let health = |address| with_base(&[("health", address)]);
    let settings = health("0.0.0.0:4799").unwrap();
    assert_eq!(settings.health, Some("0.0.0.0:4799".parse().unwrap()));
    assert_eq!(with_base(&[]).unwrap().health, None);
    check_problem(
        &[("health", "127.0.0.1:4802")],
        "health: 127.0.0.1:4802 is also the http address",
    );
    assert!(health("nowhere").is_err());
}

#[test]
fn a_schedule_of_backups_needs_a_usable_target() {
    let backups = with_base(&[("backup-to", "s3://bucket/a")])
        .unwrap()
        .backups;
    let backups = backups.unwrap();
    assert_eq!((backups.every.as_secs(), backups.keep.get()), (21_600, 28));
    for (given, cause) in [
        (&[("backup-keep", "3")][..], "set backup-to too"),
        (&[("backup-to", "gs://bucket")], "is not supported"),
        (&[("backup-to", "b"), ("backup-keep", "0")], "from 1 to"),
        (&[("backup-to", "b"), ("backup-every", "5ms")], "less than"),
        (&[("dir", "d"), ("backup-to", "d/b")], "inside the data"),
    ] {
        let problems = with_base(given).unwrap_err().to_string();
        assert!(problems.contains(cause), "{problems}");
    }
}
