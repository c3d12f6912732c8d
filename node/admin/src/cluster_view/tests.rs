//! The fixed JSON, and what counts as healthy.

use super::*;
use crate::testing::{member, up, up_with};

pub(super) fn down(id: u16) -> Answer {
    Answer {
        failure: None,
        ..Answer::silent(member(id), String::new())
    }
}

fn view(answers: &[Answer]) -> ClusterView {
    ClusterView::new("c".to_owned(), answers)
}

#[test]
fn the_json_is_the_fixed_one() {
    let view = view(&[up(1, Some(1)), up(2, Some(1)), down(3)]);
    assert_eq!(
        view.json(),
        concat!(
            r#"{"cluster_id":"c","leader":1,"term":3,"nodes":["#,
            r#"{"id":1,"role":"leader","state":"up","client":"127.0.0.1:4800","#,
            r#""last_log":12,"applied":11,"lag":1,"heartbeat_age_ms":31,"heartbeat_state":"arriving","#,
            r#""round_trip_us":185,"lost_permille":12,"clock_offset_ms":1,"#,
            r#""reads":true,"writes":true,"problem":null,"version":"0.4.0"},"#,
            r#"{"id":2,"role":"follower","state":"up","client":"127.0.0.1:4810","#,
            r#""last_log":12,"applied":10,"lag":2,"heartbeat_age_ms":32,"heartbeat_state":"arriving","#,
            r#""round_trip_us":185,"lost_permille":12,"clock_offset_ms":1,"#,
            r#""reads":true,"writes":true,"problem":null,"version":"0.4.0"},"#,
            r#"{"id":3,"role":"unknown","state":"down","client":"127.0.0.1:4820","#,
            r#""last_log":null,"applied":null,"lag":null,"heartbeat_age_ms":33,"#,
            r#""heartbeat_state":"arriving","round_trip_us":185,"lost_permille":12,"#,
            r#""clock_offset_ms":1,"reads":false,"writes":false,"problem":"does not answer","#,
            r#""version":null}],"#,
            r#""heartbeats_blocked":[],"quarantined":[],"can_lose":0,"#,
            r#""access":{"open_users":[],"exposed":false,"open_clients":[]}}"#,
            "\n"
        )
    );
}

#[test]
fn a_node_that_reaches_no_majority_says_whose_view_it_shows() {
    let alone = view(&[down(1), up(2, None), down(3)]);
    let text = alone.table();
    for part in [
        "no quorum as seen from node 2;",
        "down, or cut off from here",
    ] {
        assert!(text.contains(part), "{text}");
    }
    assert!(!text.contains("start it"), "{text}");
    assert!(alone.json().contains(r#""seen_from":[2]"#));
    assert_eq!(alone.nodes[0].serves(), "unknown");
    // No quorum can exist without one of these two.
    assert_eq!(view(&[up(1, None), up(2, None), down(3)]).viewers(), None);
}

#[test]
fn a_former_leader_that_is_cut_off_blames_no_other_node() {
    let former = up_with(1, Some(1), |report| {
        (report.term, report.hears_leader) = (2, false);
        report.heartbeats[1].age_ms = Some(9_000);
    });
    let all = view(&[former.clone(), up(2, Some(3)), up(3, Some(3))]);
    assert_eq!(all.leader(), Some(3));
    assert_eq!(all.nodes[2].heartbeat_age_ms, Some(33));
    let alone = view(&[former, down(2), down(3)]);
    assert_eq!(alone.leader(), None);
    assert!(alone.notes().contains("node 1 has lost its majority"));
}

#[test]
fn a_quarantined_node_is_named_with_its_reason_until_it_answers() {
    let reported = ReportedQuarantine {
        node: 3,
        reason: "corrupt".to_owned(),
        file: "000012.sst".to_owned(),
        offset: 0,
        fault: "it does not match its hash".to_owned(),
        found_at_ms: 1,
    };
    let leader = up_with(1, Some(1), |report| report.quarantined.push(reported));
    let without = view(&[leader.clone(), up(2, Some(1)), down(3)]);
    assert_eq!(without.health(), Health::Degraded);
    assert!(without.json().contains(r#""state":"quarantined""#));
    let said = "node 3 is quarantined: its 000012.sst is corrupt at byte 0";
    assert!(without.table().contains(said), "{}", without.table());
    let back = view(&[leader, up(2, Some(1)), up(3, Some(1))]);
    assert!(!back.table().contains("quarantined"), "{}", back.table());
}

#[test]
fn health_follows_from_who_follows_whom() {
    let check = |answers: &[Answer], health| assert_eq!(view(answers).health(), health);
    let one = Some(1);
    check(&[up(1, one), up(2, one), up(3, one)], Health::Healthy);
    check(&[up(1, one), up(2, one), down(3)], Health::Degraded);
    check(&[up(1, one), up(2, one), up(3, None)], Health::Degraded);
    check(&[up(1, one), down(2), down(3)], Health::NoQuorum);
    check(&[up(1, None), up(2, None), up(3, None)], Health::NoQuorum);
}

#[test]
fn a_node_that_is_up_but_does_not_take_its_part_makes_it_degraded() {
    let current = |id| {
        up_with(id, Some(1), |report| {
            report.committed = Some(checker::LAG_MAX + 50);
            report.applied = report.committed;
        })
    };
    let (follower, caught_up) = (ReportedRole::Follower, Some(checker::LAG_MAX));
    for (applied, role, stopping, expected) in [
        (Some(50), follower, false, Health::Healthy),
        (Some(49), follower, false, Health::Degraded),
        (None, follower, false, Health::Degraded),
        (caught_up, follower, false, Health::Healthy),
        (caught_up, follower, true, Health::Degraded),
        (caught_up, ReportedRole::Learner, false, Health::Degraded),
    ] {
        let third = up_with(3, Some(1), |report| {
            (report.applied, report.role, report.stopping) = (applied, role, stopping);
        });
        let health = view(&[current(1), current(2), third]).health();
        assert_eq!(health, expected, "{applied:?} {role:?} {stopping}");
    }
}

#[test]
fn a_node_that_is_behind_by_a_few_entries_can_still_be_no_spare() {
    let healthy = [1, 2, 3].map(|id| up(id, Some(1)));
    let (mut stuck, mut copying) = (healthy.clone(), healthy);
    stuck[2].report.as_mut().unwrap().behind = Some("is stuck".to_owned());
    let transfer = crate::status_report::ReportedTransfer {
        to: 3,
        sent_bytes: 1,
        bytes: 2,
    };
    copying[0].report.as_mut().unwrap().sending = vec![transfer];
    assert!(view(&stuck).notes().contains("node 3 is stuck"));
    for view in [view(&stuck), view(&copying)] {
        assert_eq!((view.health(), view.can_lose), (Health::Degraded, 0));
        let serves: Vec<_> = view.nodes.iter().map(NodeView::serves).collect();
        assert_eq!(serves, ["reads, writes", "reads, writes", "nothing"]);
    }
}

#[test]
fn the_table_says_what_to_do_without_a_quorum() {
    let table = view(&[up(1, None), up(2, None), down(3)]).table();
    assert!(
        table.contains("writes are refused until 2 voters are up"),
        "{table}"
    );
    assert!(table.contains("no leader"), "{table}");
    assert_eq!(table.lines().count(), 8, "{table}");
}

#[test]
fn a_leader_that_was_restarted_leads_no_more() {
    let restarted = up_with(1, Some(1), |report| {
        report.role = ReportedRole::Follower;
        report.leader = None;
    });
    let view = view(&[restarted, up(2, Some(1)), up(3, Some(1))]);
    assert_eq!(view.health(), Health::NoQuorum);
    assert!(view.json().contains("\"leader\":null"));
}

#[test]
fn blocked_heartbeats_are_named_and_do_no_harm() {
    let mut leader = up(1, Some(1));
    for heartbeat in &mut leader.report.as_mut().unwrap().heartbeats {
        heartbeat.state = "blocked".to_owned();
        heartbeat.age_ms = None;
    }
    let view = view(&[leader, up(2, Some(1)), up(3, Some(1))]);
    assert_eq!(view.health(), Health::Healthy);
    let text = view.table();
    let note = "udp heartbeats do not arrive: from node 2 at node 1, from node 3 at node 1;";
    assert!(text.contains(note), "{text}");
    assert_eq!(text.matches("udp blocked").count(), 2, "{text}");
    let json = view.json();
    let field = r#""heartbeats_blocked":[{"from":2,"at":1},{"from":3,"at":1}]"#;
    assert!(json.contains(field), "{json}");
}

#[test]
fn the_heartbeat_of_a_node_is_that_which_the_leader_hears() {
    let mut answers = [up(1, Some(2)), up(2, Some(2)), up(3, Some(2))];
    let seen = &mut answers[1].report.as_mut().unwrap().heartbeats;
    seen.retain(|heartbeat| heartbeat.peer == 1);
    seen[0].age_ms = Some(900);
    let json = view(&answers).json();
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    let age = |at: usize| json["nodes"][at]["heartbeat_age_ms"].as_u64();
    // Node 1 as the leader hears it, the leader as node 1 does, node 3 of which only node 1 knows.
    assert_eq!([age(0), age(1), age(2)], [Some(900), Some(32), Some(33)]);
}

#[test]
fn each_node_shows_its_release_from_its_report_or_else_from_its_heartbeats() {
    let first = up_with(1, Some(1), |report| {
        report.version = "0.5.0".to_owned();
        report.heartbeats[1].version = Some("0.4.1".to_owned());
    });
    let view = view(&[first, up(2, Some(1)), down(3), down(4)]);
    let table = view.table();
    let rows = table.lines().skip_while(|line| !line.contains("SERVES"));
    let last: Vec<_> = rows.filter_map(|row| row.rsplit(' ').next()).collect();
    assert_eq!(last, ["VERSION", "0.5.0", "0.4.0", "0.4.1", "-"]);
}
