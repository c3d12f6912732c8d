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
    assert_eq!(liveness.check(start, start), Finding::Healthy);
    assert_eq!(liveness.check(start + SECOND, start), Finding::Suspect);
    assert_eq!(liveness.next_check(start), start + SECOND * 5);
    assert_eq!(liveness.check(start + SECOND * 4, start), Finding::Healthy);
    assert_eq!(liveness.check(start + SECOND * 5, start), Finding::Dead);
}

#[test]
fn any_activity_resets_the_timer() {
    let start = Instant::now();
    let mut liveness = liveness(start);
    assert_eq!(liveness.check(start + SECOND, start), Finding::Suspect);
    liveness.note_activity(start + SECOND * 2);
    assert_eq!(liveness.next_check(start), start + SECOND * 3);
    assert_eq!(liveness.check(start + SECOND * 3, start), Finding::Suspect);
}

#[test]
fn idle_time_is_not_silence() {
    let start = Instant::now();
    let mut liveness = liveness(start);
    let pending_since = start + SECOND * 100;
    assert_eq!(
        liveness.check(pending_since, pending_since),
        Finding::Healthy
    );
    assert_eq!(liveness.next_check(pending_since), pending_since + SECOND);
}

#[test]
fn node_is_never_dead_before_a_ping() {
    let start = Instant::now();
    let mut liveness = Liveness::new(start, SECOND, Duration::ZERO);
    assert_eq!(liveness.check(start + SECOND * 9, start), Finding::Suspect);
    assert_eq!(liveness.check(start + SECOND * 9, start), Finding::Dead);
}
