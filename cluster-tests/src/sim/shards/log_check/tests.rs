use kelp_history::{Anomaly, ProcessId, Reply, Seen};
use kelp_seams::Monotonic;
use kelp_state::{Command, LogIndex, StampMillis, Term};

use super::*;
use crate::sim::shards::groups::ALL_SLOTS;
use crate::sim::shards::repeats::entry_of;

const KEY: Bytes = Bytes::from_static(b"counter/{tag-1}");
const CHILD: GroupId = GroupId::new(1);

fn command(word: &str) -> Command {
    let (child, cause) = (CHILD, String::new());
    let operation = match word {
        "suspend" => ShardCommand::Suspend { child }.operation(),
        "abort" => ShardCommand::ChangeMap(MapChange::Abort { child, cause }).operation(),
        "cancel" => Operation::Cancel { slot: slot(KEY) },
        _ => increment(&KEY, 5).1,
    };
    let mut command = operation.command(0);
    command.identity = matches!(word, "in-session" | "cancel").then_some(CommandIdentity {
        session: SessionId::new(7),
        sequence: 1,
        floor: 1,
    });
    command
}

/// Checks one acknowledged increment against a log with an entry for each word.
fn anomaly(words: &str) -> Option<Anomaly> {
    let (history, now) = (History::new(), Monotonic::default());
    let operation = kelp_history::Operation::Increment { key: KEY, delta: 5 };
    let call = history.invoke(now, ProcessId::new(1), None, operation);
    history.ok(call, now, Reply::new(Seen::Number(5)));
    let log = words.split(' ').zip(1_u16..).map(|(word, at)| LoggedEntry {
        index: LogIndex::new(at.into()),
        term: Term::new(1),
        payload: entry_of(at, &[command(word)]).finish(StampMillis::new(1)),
    });
    let mut groups = Groups::default();
    groups.first_slots.insert(CHILD, slot(KEY));
    let checked = check(&history, &groups, FIRST_SHARD, &ALL_SLOTS, log.collect());
    checked.err().map(|refused| refused.anomaly)
}

#[test]
fn a_write_that_is_logged_only_during_a_suspension_is_lost() {
    assert_eq!(anomaly("add suspend abort"), None);
    assert_eq!(anomaly("suspend add abort add"), None);
    assert_eq!(anomaly("suspend add abort"), Some(Anomaly::LostWrite));
}

#[test]
fn only_a_session_may_log_a_served_write_twice() {
    assert_eq!(anomaly("in-session suspend abort in-session"), None);
    assert_eq!(anomaly("suspend in-session abort in-session"), None);
    assert_eq!(
        anomaly("add suspend abort add"),
        Some(Anomaly::AppliedTwice)
    );
}

#[test]
fn only_a_cancel_of_a_served_slot_stops_a_late_copy() {
    assert_eq!(anomaly("cancel add in-session"), None);
    assert_eq!(
        anomaly("suspend cancel abort add in-session"),
        Some(Anomaly::AppliedTwice)
    );
}
