use std::time::Duration;

use kelp_seams::ManualClock;

use super::*;

fn voters(ids: &[u16]) -> BTreeSet<NodeId> {
    ids.iter().copied().map(NodeId::new).collect()
}

fn clocks(observed: &[(u16, u64)]) -> MemberClocks {
    let clocks = MemberClocks::new(Arc::new(ManualClock::new()));
    for (member, wall) in observed {
        clocks.observe(NodeId::new(*member), WallMillis::new(*wall));
    }
    clocks
}

fn check(observed: &[(u16, u64)], ids: &[u16], expected: Option<u64>) {
    let majority = clocks(observed).majority(&[voters(ids)]);
    assert_eq!(
        majority,
        expected.map(WallMillis::new),
        "{observed:?} among {ids:?}"
    );
}

#[test]
fn the_majority_time_is_the_one_that_most_clocks_have_passed() {
    check(&[(1, 100)], &[1], Some(100));
    check(&[(1, 100), (2, 90)], &[1, 2], Some(90));
    check(&[(1, 100), (2, 90), (3, 80)], &[1, 2, 3], Some(90));
    check(&[(1, 70), (2, 90), (3, 80)], &[1, 2, 3], Some(80));
    check(&[(1, 100), (2, 9_000), (3, 80)], &[1, 2, 3], Some(100));
    check(
        &[(1, 100), (2, 5), (3, 80), (4, 60)],
        &[1, 2, 3, 4],
        Some(60),
    );
}

#[test]
fn a_learner_and_a_silent_voter_do_not_count() {
    check(&[(1, 100), (4, 9_000)], &[1, 2, 3], None);
    check(&[(1, 100), (2, 90), (4, 9_000)], &[1, 2, 3], Some(90));
    check(&[(1, 100)], &[], None);
}

#[test]
fn identifying_a_wrong_clock_needs_a_third_one() {
    let agreed = |observed: &[(u16, u64)], ids: &[u16]| {
        let agreed = clocks(observed).agreed(&[voters(ids)]);
        agreed.map(WallMillis::get)
    };
    for wrong in [5, 900_000] {
        assert_eq!(agreed(&[(1, 10_100), (2, wrong)], &[1, 2, 3]), None);
        let all = [(1, 10_100), (2, wrong), (3, 10_090)];
        assert!((10_090..=10_100).contains(&agreed(&all, &[1, 2, 3]).unwrap()));
        assert_eq!(agreed(&all, &[1, 2, 3, 4, 5]), None);
        let most = [(1, 10_100), (2, wrong), (3, 10_090), (4, 10_900)];
        assert_eq!(agreed(&most, &[1, 2, 3, 4, 5]), Some(10_090));
    }
    assert_eq!(
        agreed(&[(1, 10_100), (2, 10_090)], &[1, 2, 3]),
        Some(10_090)
    );
    assert_eq!(agreed(&[(1, 7)], &[1]), Some(7));
    assert_eq!(agreed(&[(1, 7)], &[1, 2]), None);
    assert_eq!(agreed(&[(1, 7)], &[]), None);
}

#[test]
fn a_joint_membership_needs_both_majorities() {
    let configs = [voters(&[1, 2, 3]), voters(&[1, 4, 5])];
    let observed = clocks(&[(1, 100), (2, 90), (4, 50)]);
    assert_eq!(observed.majority(&configs), Some(WallMillis::new(50)));
    let observed = clocks(&[(1, 100), (2, 90)]);
    assert_eq!(observed.majority(&configs), None);
}

#[test]
fn clocks_advance_between_replies_even_during_suspend() {
    let time = Arc::new(ManualClock::new());
    let clocks = MemberClocks::new(Arc::clone(&time) as Arc<dyn Clock>);
    clocks.observe(NodeId::new(1), WallMillis::new(1_000));
    time.advance(Duration::from_millis(20));
    time.suspend(Duration::from_millis(300));
    let majority = || clocks.majority(&[voters(&[1])]);
    assert_eq!(majority(), Some(WallMillis::new(1_320)));
    // A clock change is accepted, even backwards: only dates depend on it.
    clocks.observe(NodeId::new(1), WallMillis::new(5));
    assert_eq!(majority(), Some(WallMillis::new(5)));
}
