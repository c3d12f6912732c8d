//! Tests of the liveness state machine.

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn liveness(now: Instant) -> Liveness {
    Liveness::new(now, SECOND, SECOND * 5)
}

#[test]
fn silent_node_is_pinged_then_declared_dead() {
    let start = Instant::now();
    let mut liveness = liveness(start);
    assert_eq!(liveness.next_check(start), start + SECOND);
    assert_eq!(liveness.check(start, start), NodeHealth::Healthy);
    assert_eq!(liveness.check(start + SECOND, start), NodeHealth::Suspect);
    assert_eq!(liveness.next_check(start), start + SECOND * 5);
    assert_eq!(
        liveness.check(start + SECOND * 4, start),
        NodeHealth::Healthy
    );
    assert_eq!(liveness.check(start + SECOND * 5, start), NodeHealth::Dead);
}

#[test]
fn any_activity_resets_the_timer() {
    let start = Instant::now();
    let mut liveness = liveness(start);
    assert_eq!(liveness.check(start + SECOND, start), NodeHealth::Suspect);
    liveness.note_activity(start + SECOND * 2);
    assert_eq!(liveness.next_check(start), start + SECOND * 3);
    assert_eq!(
        liveness.check(start + SECOND * 3, start),
        NodeHealth::Suspect
    );
}

#[test]
fn idle_time_is_not_silence() {
    let start = Instant::now();
    let mut liveness = liveness(start);
    let pending_since = start + SECOND * 100;
    assert_eq!(
        liveness.check(pending_since, pending_since),
        NodeHealth::Healthy
    );
    assert_eq!(liveness.next_check(pending_since), pending_since + SECOND);
}

#[test]
fn node_is_never_dead_before_a_ping() {
    let start = Instant::now();
    let mut liveness = Liveness::new(start, SECOND, Duration::ZERO);
    assert_eq!(
        liveness.check(start + SECOND * 9, start),
        NodeHealth::Suspect
    );
    assert_eq!(liveness.check(start + SECOND * 9, start), NodeHealth::Dead);
}
