//! A node's own report is not enough to count it as healthy.

use super::*;
use crate::cluster_view::tests::down;
use crate::status_report::ReportedLink;
use crate::testing::up_with;

/// Node `id` under the leader 1, as a node of this version reports.
fn node(id: u16) -> Answer {
    up_with(id, Some(1), |report| {
        report.hears_leader = true;
        report.answering = (id == 1).then(|| (1..=5).collect());
        let others = (1..=5).filter(|peer| *peer != id);
        report.links = others
            .map(|peer| ReportedLink {
                peer,
                reached: true,
                error: None,
            })
            .collect();
    })
}

fn nodes(count: u16) -> Vec<Answer> {
    (1..=count).map(node).collect()
}

fn report(answers: &mut [Answer], id: u16) -> &mut StatusReport {
    let report = answers[usize::from(id) - 1].report.as_mut();
    report.expect("the test has it answer")
}

fn cut(answers: &mut [Answer], from: u16, to: u16) {
    let links = &mut report(answers, from).links;
    let link = links.iter_mut().find(|link| link.peer == to);
    let link = link.expect("all are linked");
    (link.reached, link.error) = (false, Some("refused".to_owned()));
}

/// Health, tolerated failures, and whether node 3 serves reads and writes.
type Outcome = (Health, usize, Option<bool>, Option<bool>);

const SERVES_NOTHING: Outcome = (Health::Degraded, 0, Some(false), Some(false));
const SERVES_WITHOUT_SPARE: Outcome = (Health::Degraded, 0, Some(true), Some(true));

fn checked(answers: &[Answer]) -> Outcome {
    let checker = Checker::new(answers);
    let third = &answers[2];
    (
        checker.health(),
        checker.can_lose(),
        checker.serves_reads(third),
        checker.serves_writes(third),
    )
}

#[test]
fn a_healthy_cluster_can_lose_a_minority() {
    let well = (Health::Healthy, 1, Some(true), Some(true));
    assert_eq!(checked(&nodes(3)), well);
    assert_eq!(checked(&nodes(5)).1, 2);
}

#[test]
fn a_node_that_the_leader_does_not_hear_counts_for_nothing_though_it_answers() {
    let mut answers = nodes(3);
    report(&mut answers, 1).answering = Some(vec![1, 2]);
    assert_eq!(checked(&answers), SERVES_NOTHING);
    assert_eq!(Checker::new(&answers).state(&answers[2]), "isolated");
}

#[test]
fn a_node_that_does_not_hear_the_leader_or_cannot_reach_it_serves_nothing() {
    let mut deaf = nodes(3);
    report(&mut deaf, 3).hears_leader = false;
    assert_eq!(checked(&deaf), SERVES_NOTHING);
    let mut mute = nodes(3);
    cut(&mut mute, 3, 1);
    assert_eq!(checked(&mute), SERVES_NOTHING);
}

#[test]
fn a_leader_without_followers_has_no_quorum() {
    let mut answers = nodes(3);
    report(&mut answers, 1).hears_leader = false;
    assert_eq!(checked(&answers).0, Health::NoQuorum);
}

#[test]
fn a_full_disk_serves_and_is_no_spare() {
    let mut answers = nodes(3);
    report(&mut answers, 3).disk_full = true;
    assert_eq!(checked(&answers), SERVES_WITHOUT_SPARE);
    report(&mut answers, 1).no_room = Some("too few have space".to_owned());
    assert_eq!(checked(&answers).3, Some(false));
}

#[test]
fn an_expired_certificate_is_no_spare() {
    let mut answers = nodes(3);
    report(&mut answers, 3).certificate_left_s = Some(0);
    assert_eq!(checked(&answers), SERVES_WITHOUT_SPARE);
}

#[test]
fn followers_that_do_not_reach_each_other_could_not_go_on_without_the_leader() {
    let mut answers = nodes(3);
    cut(&mut answers, 2, 3);
    assert_eq!(Checker::new(&answers).can_lose(), 0);
    let mut answers = nodes(5);
    cut(&mut answers, 2, 3);
    cut(&mut answers, 4, 2);
    assert_eq!(
        Checker::new(&answers).can_lose(),
        1,
        "all but node 2 reach each other"
    );
}

#[test]
fn a_member_that_only_the_leader_reaches_is_up_and_nobody_knows_what_it_serves() {
    let mut answers = nodes(3);
    answers[2] = down(3);
    assert_eq!(checked(&answers), (Health::Degraded, 1, None, None));
    assert_eq!(Checker::new(&answers).state(&answers[2]), "up");
    report(&mut answers, 1).answering = Some(vec![1, 2]);
    assert_eq!(checked(&answers), SERVES_NOTHING);
    assert_eq!(Checker::new(&answers).state(&answers[2]), "down");
}

#[test]
fn a_link_that_cannot_be_dialled_is_named_unless_its_member_is_down() {
    let problem = |answers: &[Answer]| {
        crate::cluster_view::explain::problem(&answers[0], &Checker::new(answers))
    };
    let mut answers = nodes(2);
    cut(&mut answers, 1, 2);
    assert_eq!(Checker::new(&answers).health(), Health::Degraded);
    assert_eq!(problem(&answers).unwrap(), "does not reach node 2: refused");
    answers[1] = down(2);
    report(&mut answers, 1).answering = Some(vec![1]);
    assert_eq!(problem(&answers), None);
}
