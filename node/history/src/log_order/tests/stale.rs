//! Reads with bounded staleness.

use kelp_state::Revision;

use super::scenario::{Scenario, own, value, write};
use crate::{Anomaly, CallId, Operation, ProcessId, Reply};

/// The events of a scenario are 1 ms apart.
fn stale(age_millis: u64) -> Operation {
    let key = own("a");
    Operation::StaleRead { key, age_millis }
}

/// Reads from a process other than the writer.
fn asks(scenario: &mut Scenario, age_millis: u64, reply: Reply) -> CallId {
    let now = scenario.now();
    let reader = ProcessId::new(1);
    let call = scenario
        .history
        .invoke(now, reader, None, stale(age_millis));
    scenario.reported(call, reply);
    call
}

#[test]
fn a_stale_answer_is_as_old_as_it_may_be_and_no_older() {
    let mut scenario = Scenario::new();
    scenario.write("a", "1");
    scenario.write("a", "2");
    asks(&mut scenario, 10, value("1"));
    scenario.check().unwrap();
    let late = asks(&mut scenario, 1, value("1"));
    scenario.refused(Anomaly::StaleRead, Some(late), "holds \"2\"");
}

#[test]
fn a_process_sees_its_own_writes_however_stale_it_reads() {
    let mut scenario = Scenario::new();
    scenario.write("a", "1");
    scenario.write("a", "2");
    let late = scenario.exchange(stale(1_000), value("1"));
    scenario.refused(Anomaly::StaleRead, Some(late), "holds \"2\"");
}

#[test]
fn a_process_never_goes_back() {
    let mut scenario = Scenario::new();
    let first = scenario.write("a", "1");
    scenario.write("a", "2");
    asks(
        &mut scenario,
        1_000,
        value("2").at(Revision::new(first.get() + (1 << 16))),
    );
    let back = asks(&mut scenario, 1_000, value("1"));
    scenario.refused(Anomaly::StaleRead, Some(back), "holds \"2\"");
}

#[test]
fn a_write_after_a_stale_answer_is_not_before_it() {
    let mut scenario = Scenario::new();
    let open = scenario.ask(write("a", "1"));
    scenario.log(&write("a", "1"));
    asks(&mut scenario, 1_000, value("1"));
    scenario.reported(open, Reply::new(crate::Seen::Done));
    scenario.check().unwrap();
}
