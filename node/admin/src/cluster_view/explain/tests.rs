use super::*;
use crate::cluster_view::tests::down;
use crate::status_report::ReportedLink;
use crate::testing::{up, up_with};

fn notes_of(answers: &[Answer]) -> Vec<String> {
    notes(answers, &Checker::new(answers))
}

#[test]
fn without_a_leader_each_voter_is_explained() {
    let candidate = up_with(1, None, |report| report.voted_for = Some(1));
    let behind = up_with(2, None, |report| {
        (report.voted_for, report.last_log) = (Some(1), Some(2));
    });
    let expected = [
        "node 1 stands for election in term 3",
        "node 2 has voted for node 1 in term 3; its log is 10 entries behind the longest",
        "node 3 does not answer: start it, or see whether 127.0.0.1:4821 is reached",
    ];
    assert_eq!(notes_of(&[candidate, behind, down(3)]), expected);
}

#[test]
fn voters_that_do_not_hear_each_other_are_named() {
    let deaf = up_with(1, None, |report| {
        for heard in &mut report.heartbeats {
            heard.state = "missing".to_owned();
        }
    });
    let notes = notes_of(&[deaf, up(2, None), down(3)]);
    assert!(
        notes[0].ends_with(
            "; it does not hear node 2, which you reach: see to the network between them"
        ),
        "{notes:?}"
    );
    assert!(!notes[1].contains("does not hear"), "{notes:?}");
}

#[test]
fn a_full_disk_and_clock_skew_are_reported_while_the_cluster_serves() {
    let follower = up_with(2, Some(1), |report| {
        report.no_room = Some("this node's disk is full".to_owned());
    });
    let leader = up_with(1, Some(1), |report| {
        report.sending = vec![ReportedTransfer {
            to: 3,
            sent_bytes: 5 << 20,
            bytes: 10 << 30,
        }];
        for heard in &mut report.heartbeats {
            heard.clock_offset_ms = Some(if heard.peer == 3 { -2_000 } else { 5 });
        }
    });
    let expected = [
        "node 3 gets its data from node 1: 5 of 10240 MiB so far",
        "node 2 takes no writes that add data: this node's disk is full",
        "the clock of node 3 is 2000 ms behind most others: set it right",
    ];
    assert_eq!(notes_of(&[leader, follower, up(3, Some(1))]), expected);
}

#[test]
fn a_member_that_is_cut_off_is_named_with_the_reason_that_the_leader_knows() {
    let leader = up_with(1, Some(1), |report| {
        report.answering = Some(vec![1, 2]);
        report.links = vec![ReportedLink {
            peer: 3,
            reached: false,
            error: Some("dialling took too long".to_owned()),
        }];
    });
    let notes = notes_of(&[leader, up(2, Some(1)), up(3, Some(1))]);
    let expected = "node 3 is cut off: node 1, which leads, does not reach it at 127.0.0.1:4821: \
                    dialling took too long";
    assert_eq!(notes, [expected]);
}

#[test]
fn a_certificate_is_mentioned_before_it_expires_and_blamed_after() {
    let left = |id, seconds| {
        up_with(id, Some(1), |report| {
            report.certificate_left_s = Some(seconds);
        })
    };
    let notes = notes_of(&[up(1, Some(1)), left(2, 3 * 86_400 + 5), left(3, -5)]);
    assert!(
        notes[0].starts_with("node 3 has an expired certificate"),
        "{notes:?}"
    );
    assert_eq!(
        notes[1..],
        ["the certificate of node 2 expires in 3 days: issue a new one"]
    );
}

#[test]
fn a_certificate_of_a_day_is_mentioned_in_its_last_hours() {
    let with_hours_left = |id, hours: i64| {
        let mut answer = up(id, Some(1));
        answer.report.as_mut().unwrap().certificate_lifetime_s = Some(86_400);
        answer.report.as_mut().unwrap().certificate_left_s = Some(hours * 3_600);
        answer
    };
    let answers = [(1, 24), (2, 7), (3, 5)].map(|(id, hours)| with_hours_left(id, hours));
    assert_eq!(
        notes_of(&answers),
        ["the certificate of node 3 expires in 5 hours: issue a new one"]
    );
}
