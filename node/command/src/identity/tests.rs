//! A process is identified by pid and start time together.

use super::*;

#[test]
fn this_process_is_alive_and_another_start_time_is_not() {
    let own = ProcessIdentity::own().unwrap();
    assert!(own.is_alive());
    let unrelated = ProcessIdentity {
        started: own.started + 1,
        ..own
    };
    assert!(!unrelated.is_alive());
    assert!(!unrelated.signal(Signal::KILL).unwrap());
}

#[test]
fn an_unused_pid_has_no_identity() {
    assert_eq!(ProcessIdentity::of(u32::MAX).unwrap(), None);
}
