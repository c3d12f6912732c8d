//! Reads with bounded staleness.

use kelp_raft::Revision;

use super::story::{Story, own, value, write};
use crate::{Anomaly, CallId, Operation, ProcessId, Reply};

/// The events of a scenario are 1 ms apart.
fn stale(age_millis: u64) -> Operation {
    let key = own("a");
    Operation::StaleRead { key, age_millis }
}

/// Reads from a process other than the writer.
fn asks(story: &mut Story, age_millis: u64, reply: Reply) -> CallId {
    let now = story.now();
    let reader = ProcessId::new(1);
    let call = story.history.invoke(now, reader, None, stale(age_millis));
    story.told(call, reply);
    call
}

#[test]
fn a_stale_answer_is_as_old_as_it_may_be_and_no_older() {
    let mut story = Story::new();
    story.write("a", "1");
    story.write("a", "2");
    asks(&mut story, 10, value("1"));
    story.check().unwrap();
    let late = asks(&mut story, 1, value("1"));
    story.refused(Anomaly::StaleRead, Some(late), "holds \"2\"");
}

#[test]
fn a_process_sees_its_own_writes_however_stale_it_reads() {
    let mut story = Story::new();
    story.write("a", "1");
    story.write("a", "2");
    let late = story.exchange(stale(1_000), value("1"));
    story.refused(Anomaly::StaleRead, Some(late), "holds \"2\"");
}

#[test]
fn a_process_never_goes_back() {
    let mut story = Story::new();
    let first = story.write("a", "1");
    story.write("a", "2");
    asks(
        &mut story,
        1_000,
        value("2").at(Revision::new(first.get() + (1 << 16))),
    );
    let back = asks(&mut story, 1_000, value("1"));
    story.refused(Anomaly::StaleRead, Some(back), "holds \"2\"");
}

#[test]
fn a_write_after_a_stale_answer_is_not_before_it() {
    let mut story = Story::new();
    let open = story.ask(write("a", "1"));
    story.log(&write("a", "1"));
    asks(&mut story, 1_000, value("1"));
    story.told(open, Reply::new(crate::Seen::Done));
    story.check().unwrap();
}
