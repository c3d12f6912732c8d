//! TTLs under a manual clock.

use std::assert_matches;
use std::time::Duration;

use kelp_storage::{Error, IndexedBatch, Result, WriteBatch};

use super::{Machine, keys};

const MINUTE: Duration = Duration::from_mins(1);

#[test]
fn a_ttl_counts_down_across_a_flush_and_a_restart() -> Result<()> {
    let machine = Machine::new();
    let open = || machine.builder().open()?.keyspace("sessions");
    let sessions = open()?;
    sessions.insert_with_ttl("flushed", "1", 3 * MINUTE)?;
    machine.flush(&sessions);
    sessions.insert_with_ttl("logged", "2", 4 * MINUTE)?;
    let before = sessions.snapshot();
    machine.clock.advance(MINUTE);
    assert_eq!(before.ttl("flushed")?, Some(3 * MINUTE));
    drop(sessions);
    let sessions = open()?;
    assert_eq!(sessions.ttl("flushed")?, Some(2 * MINUTE));
    assert_eq!(sessions.ttl("logged")?, Some(3 * MINUTE));
    machine.clock.advance(2 * MINUTE);
    assert_eq!(sessions.get_with_ttl("flushed")?, None);
    assert_eq!(keys(sessions.iter())?, ["logged"]);
    Ok(())
}

#[test]
fn the_ttl_of_a_batch_starts_when_it_is_written() -> Result<()> {
    let machine = Machine::new();
    let sessions = machine.builder().open()?.keyspace("sessions")?;
    let mut batch = IndexedBatch::new();
    batch.insert_with_ttl("kept", "1", MINUTE);
    batch.insert_with_ttl("undone", "2", MINUTE);
    assert_eq!(batch.get(b"undone"), Some(Some("2".into())));
    batch.truncate(1);
    batch.insert("plain", "3");
    machine.clock.advance(5 * MINUTE);
    sessions.write(batch.into_batch())?;
    assert_eq!(sessions.ttl("kept")?, Some(MINUTE));
    assert_eq!(sessions.get_with_ttl("plain")?, Some(("3".into(), None)));
    Ok(())
}

#[test]
fn extreme_ttls_are_rounded_up_and_do_not_overflow() -> Result<()> {
    let machine = Machine::new();
    let sessions = machine.builder().open()?.keyspace("sessions")?;
    sessions.insert_with_ttl("zero", "", Duration::ZERO)?;
    sessions.insert_with_ttl("short", "", Duration::from_nanos(1))?;
    sessions.insert_with_ttl("longest", "", Duration::MAX)?;
    assert_eq!(keys(sessions.iter())?, ["longest", "short"]);
    machine.flush(&sessions);
    machine.clock.advance(30 * MINUTE);
    machine.executor.run_until_idle();
    assert_eq!(keys(sessions.iter())?, ["longest"]);
    Ok(())
}

#[test]
fn an_unlogged_keyspace_refuses_a_ttl() -> Result<()> {
    let state = Machine::new()
        .builder()
        .open()?
        .unlogged_keyspace("state")?;
    let mut batch = WriteBatch::new();
    batch.insert("plain", "");
    batch.insert_with_ttl("key", "", MINUTE);
    let single = state.insert_with_ttl("key", "", MINUTE);
    for refused in [single, state.write(batch).map(drop), state.sync()] {
        assert_matches!(refused, Err(Error::WrongKind { is_logged: false }));
    }
    assert!(state.is_empty()?);
    Ok(())
}

#[test]
fn an_update_keeps_the_expiry_time() -> Result<()> {
    let machine = Machine::new();
    let counters = machine.builder().open()?.keyspace("counters")?;
    counters.insert_with_ttl("rate", "1", 3 * MINUTE)?;
    counters.update_fetch("rate", |_| {
        machine.clock.advance(MINUTE);
        Some("2")
    })?;
    let left = Some(2 * MINUTE);
    assert_eq!(counters.get_with_ttl("rate")?, Some(("2".into(), left)));
    machine.clock.advance(2 * MINUTE);
    counters.update_fetch("rate", |old| old.is_none().then_some("1"))?;
    assert_eq!(counters.get_with_ttl("rate")?, Some(("1".into(), None)));
    Ok(())
}
