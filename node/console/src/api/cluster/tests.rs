//! The golden report and answer, and how answers of several rounds are joined.

use kelp_admin::testing::up;
use kelp_server::observe::history::RecentReport;
use serde_json::{Value, json};

use super::*;
use crate::api::tests::{check_golden, rights};

/// A Unix second.
const NOW: u64 = 1_800_000_000;

const LOOPBACK: ClientRoute<'static> = ClientRoute {
    node: 1,
    authority: "localhost:4802",
    is_tls: false,
    is_insecure: false,
};

/// The report of a node whose clock shows `second`, with a sample for each of `requests`.
fn report(node: u16, second: u64, requests: &[Option<u32>]) -> RecentReport {
    RecentReport {
        now_ms: second * 1_000 + 400,
        status: up(node, Some(1)).report.unwrap(),
        disk: DiskFigures {
            log_bytes: 64 << 20,
            tables: 6,
            table_bytes: 9 << 20,
            compaction_debt_bytes: 0,
            free_bytes: Some(69 << 30),
            full: false,
        },
        samples: Samples {
            start: second + 1 - requests.len() as u64,
            series: [("requests".to_owned(), requests.to_vec())].into(),
        },
        events: vec![Event {
            id: "leader-3".to_owned(),
            at_ms: second * 1_000 - u64::from(node),
            kind: "leader".to_owned(),
            node: 1,
            text: "node 1 leads in term 3".to_owned(),
        }],
    }
}

#[expect(clippy::unnecessary_wraps, reason = "it stands beside `nothing`")]
fn recent(node: u16, second: u64, requests: &[Option<u32>]) -> MemberAnswer {
    Ok(Box::new(report(node, second, requests)))
}

fn nothing() -> MemberAnswer {
    Err("connection refused".to_owned())
}

fn renew(collected: &mut Collected, second: u64, answers: Vec<MemberAnswer>) {
    let now_ms = second * 1_000 + 400;
    let answers = (1..).zip(answers);
    let answers = answers.map(|(node, heard)| (up(node, None).member, heard, now_ms));
    collected.renew("c".to_owned(), now_ms, answers.collect());
}

fn answer<'a>(collected: &'a Collected, query: &str, rules: &str) -> Cluster<'a> {
    let wanted = ClusterQuery::of(Query::parse(query).unwrap()).unwrap();
    let caller = Caller::new(&rights(rules), true);
    Cluster::new(collected, &wanted, &LOOPBACK, caller, NOW * 1_000 + 450)
}

fn samples(collected: &Collected, after: u64, node: usize) -> Value {
    let answer = answer(
        collected,
        &format!("after={after}&series=requests"),
        "+@metrics",
    );
    let samples = &answer.members[node - 1].samples;
    json!([samples.start, samples.series["requests"]])
}

#[test]
fn the_report_between_nodes_is_golden() {
    let (request, report) = (
        RecentRequest { recent_seconds: 4 },
        report(2, NOW, &[Some(7), None]),
    );
    kelp_server::golden::check("recent_request.json", request.encode().as_bytes());
    kelp_server::golden::check("recent_reply.json", report.encode().as_bytes());
    assert_eq!(
        RecentRequest::decode(request.encode().as_bytes()),
        Some(request)
    );
    let newer = report.encode().replacen('{', r#"{"newer":1,"#, 1);
    assert_eq!(
        serde_json::from_str::<RecentReport>(&newer).unwrap(),
        report
    );
}

#[test]
fn the_answer_is_golden() {
    let idle = recent(3, NOW, &[]);
    // The clock of node 2 is an hour ahead.
    let ahead = recent(2, NOW + 3_600, &[Some(5)]);
    let mut collected = Collected::default();
    let own = recent(1, NOW, &[Some(100), None, Some(104)]);
    renew(&mut collected, NOW, vec![own, ahead, idle, nothing()]);
    let mut answer = answer(&collected, "series=requests,lag", "%R~a:* +@read +@metrics");
    answer.version = "0.1.0";
    check_golden("http_cluster.json", &answer);
}

#[test]
fn figures_need_the_right_to_metrics() {
    let mut collected = Collected::default();
    renew(&mut collected, NOW, vec![recent(1, NOW, &[Some(1)])]);
    let figures = |rules| {
        let member = answer(&collected, "", rules).members.remove(0);
        (member.disk.is_some(), member.samples.series.len())
    };
    assert_eq!(
        [figures("+@metrics"), figures("+@operate")],
        [(true, SERIES.len()), (false, 0)]
    );
}

#[test]
fn a_member_keeps_its_samples_while_it_is_away_and_brings_the_missed_ones() {
    let mut collected = Collected::default();
    let mut round = |second, other| {
        let (after, seconds) = (
            collected.next(),
            collected.seconds_missing(2, second * 1_000),
        );
        renew(&mut collected, second, vec![recent(1, second, &[]), other]);
        (
            seconds,
            samples(&collected, after, 2),
            samples(&collected, 0, 2),
        )
    };
    let first = json!([NOW, [1]]);
    assert_eq!(
        round(NOW, recent(2, NOW, &[Some(1)])),
        (u32::MAX, first.clone(), first.clone())
    );
    round(NOW + 5, nothing());
    assert_eq!(round(NOW + 6, nothing()), (9, json!([NOW + 3, []]), first));
    let all = json!([NOW, [1, 2, 2, 2, 2, 2, 2, 2]]);
    assert_eq!(
        round(NOW + 7, recent(2, NOW + 7, &[Some(2); 7])),
        (10, all.clone(), all)
    );
    round(NOW + 10, recent(2, NOW + 10, &[Some(3); 3]));
    let (seconds, new, _) = round(NOW + 11, recent(2, NOW + 11, &[Some(4)]));
    assert_eq!((seconds, new), (4, json!([NOW + 8, [3, 3, 3, 4]])));
}

#[test]
fn what_several_members_notice_is_one_event() {
    let noticed = |node: u16, at_ms: &[u64]| {
        let event = |at_ms: &u64| Event {
            id: format!("down-3-{at_ms}-{node}"),
            at_ms: *at_ms,
            kind: "down".to_owned(),
            node: 3,
            text: "node 3 does not answer".to_owned(),
        };
        let mut report = report(node, NOW, &[]);
        report.events = at_ms.iter().map(event).collect();
        Ok(Box::new(report))
    };
    let mut collected = Collected::default();
    let answers = vec![noticed(1, &[1_050, 9_000]), noticed(2, &[1_000])];
    renew(&mut collected, NOW, answers);
    let times: Vec<_> = collected.events.iter().map(|event| event.at_ms).collect();
    assert_eq!(times, [1_000, 9_000]);
}

#[test]
fn extreme_reports_cause_no_panic() {
    for (now_ms, start) in [
        (0, u64::MAX),
        (u64::MAX, 0),
        (1 << 40, u64::MAX - 2),
        (1 << 62, 1),
    ] {
        let mut report = report(1, NOW, &[Some(u32::MAX); 1_000]);
        (report.now_ms, report.samples.start, report.events[0].at_ms) = (now_ms, start, start);
        read_any_report(report.encode().as_bytes());
        let mut collected = Collected::default();
        renew(&mut collected, NOW, vec![Ok(Box::new(report))]);
        assert!(
            answer(&collected, "", "+@metrics").members[0]
                .samples
                .series["requests"]
                .len()
                <= 900
        );
    }
}

#[test]
fn a_console_is_linked_only_where_the_client_can_reach_it() {
    let link = |reached: &ClientRoute<'_>, peer: &str, http: &str| {
        let (peer, http) = (peer.to_owned(), http.to_owned());
        let member = ReportedMember {
            peer,
            http,
            ..up(2, None).member
        };
        reached.console_of(&member).unwrap_or_default()
    };
    let remote = ClientRoute {
        authority: "a:4802",
        is_insecure: true,
        ..LOOPBACK
    };
    assert_eq!(
        link(&LOOPBACK, "[::1]:4811", "[::1]:4812"),
        "http://[::1]:4812/"
    );
    assert_eq!(link(&LOOPBACK, "b:4801", "b:4802"), "https://b:4802/");
    assert_eq!(link(&remote, "b:4801", "b:4802"), "http://b:4802/");
    assert_eq!(link(&LOOPBACK, "b:4801", "127.0.0.1:4802"), "");
    assert_eq!(link(&remote, "127.0.0.1:4811", "127.0.0.1:4812"), "");
    for http in ["", "b/<x>:1", "user@b:1"] {
        assert_eq!(link(&LOOPBACK, "b:4801", http), "");
    }
}
