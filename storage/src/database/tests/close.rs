//! Submissions that race with `close`, and the order of callbacks.

use std::assert_matches;

use super::*;
use crate::crash_driver::stop_watching;
use crate::log::hard_state::Boot;

/// A log whose file already exists, so that the next sync is a data sync.
fn begun_log(stage: &Stage, database: &Database) -> Log {
    let log = database.log_of(0);
    log.put_vote(b"first", must()).unwrap();
    stage.run();
    log
}

/// Submits at every sync during `close`, and returns the log's state after a reopen.
fn submit_while_closing(submit: impl Fn(&Log, u64, Durable) + Send + Sync + 'static) -> Snapshot {
    let disk = MemFs::new();
    let (stage, database) = Stage::opened_on(&disk);
    let log = begun_log(&stage, &database);
    log.append_one(0, "before");
    let outcomes = Outcomes::default();
    let submitted = Arc::new(Mutex::new(0));
    let (racing, inside, counted) = (log.clone(), outcomes.clone(), Arc::clone(&submitted));
    disk.on_sync(Arc::new(move |_, _: &MemFs| {
        let mut count = lock(&counted);
        *count += 1;
        submit(&racing, *count, inside.callback());
    }));
    database.close().unwrap();
    stop_watching(&disk);
    let (durable, failed) = outcomes.counts();
    assert_eq!(
        durable + failed,
        usize::try_from(*lock(&submitted)).unwrap(),
        "every callback runs once"
    );
    assert!(durable > 0, "the first one comes in time");
    let before = Snapshot::of(&log);
    let votes = database.shared.hard_state.votes();
    assert_eq!(
        votes.last().map(|(_, stored)| stored.vote.clone()),
        before.vote,
        "HARDSTATE has the vote too"
    );
    let found = Snapshot::of(&stage.open().unwrap().log_of(0));
    assert_eq!(found, before, "what was taken is written");
    found
}

#[test]
fn an_append_that_races_the_end_is_durable_or_refused() {
    let found = submit_while_closing(|log, count, callback| {
        let _ = log.append(vec![entry(count, "racing")], callback);
    });
    assert_eq!(found.entries.last(), Some(&entry(1, "racing")));
}

#[test]
fn a_vote_that_races_the_end_is_durable_or_refused() {
    let found = submit_while_closing(|log, count, callback| {
        let _ = log.put_vote(&count.to_le_bytes(), callback);
    });
    assert_eq!(found.vote.unwrap(), &1_u64.to_le_bytes()[..]);
}

#[test]
fn a_failed_seal_is_reported_to_the_submission() {
    let site = Site::new();
    let (faults, log) = (site.faults, begun_log(&site.stage, &site.database));
    let outcomes = Outcomes::default();
    outcomes.append(&log, 0, "before");
    let (racing, inside) = (log.clone(), outcomes.clone());
    site.disk.on_sync(Arc::new(move |_, _: &MemFs| {
        faults.fail_once(FaultOperation::Sync, "*", EIO);
        inside.append(&racing, 1, "racing");
    }));
    assert!(site.database.close().is_err());
    assert_eq!(outcomes.counts(), (1, 1));
}

#[test]
fn close_reports_writes_that_it_could_not_make_durable() {
    let failures = [
        (Durability::Os, FaultOperation::Sync, EIO),
        (Durability::Buffered, FaultOperation::Sync, EIO),
        (Durability::Buffered, FaultOperation::Write, EIO),
        (Durability::Buffered, FaultOperation::Write, ENOSPC),
    ];
    for (durability, operation, error) in failures {
        let (faults, stage, database) = Stage::faulty();
        let keyspace = database.keyspace("test").unwrap();
        keyspace.insert("synced", "").unwrap();
        database.sync().unwrap();
        let keyspace = keyspace.with_durability(durability);
        keyspace.insert("unsynced", "").unwrap();
        faults.fail_always(operation, "*", error);
        for _ in 0..2 {
            let closed = database.close();
            assert_matches!(closed, Err(StorageError::Poisoned(_)));
        }
        faults.clear();
        let keyspace = stage.open().unwrap().keyspace("test").unwrap();
        assert!(keyspace.contains_key("synced").unwrap());
    }
}

/// A callback that records its number and outcome.
fn noting(order: &Arc<Mutex<Vec<(u64, bool)>>>, number: u64) -> Durable {
    let order = Arc::clone(order);
    Box::new(move |result| lock(&order).push((number, result.is_ok())))
}

#[test]
fn callbacks_end_in_the_order_of_submission() {
    let (faults, stage, database) = Stage::faulty();
    let log = database.log_of(0);
    let order = Arc::default();
    for number in 0..3 {
        log.append(vec![entry(number, "together")], noting(&order, number))
            .unwrap();
    }
    stage.run();
    assert_eq!(*lock(&order), [(0, true), (1, true), (2, true)]);
    // First the group that waits for disk space, then the submissions queued behind it.
    faults.fail_always(FaultOperation::Write, "*", ENOSPC);
    lock(&order).clear();
    for number in 3..6 {
        log.append(vec![entry(number, "later")], noting(&order, number))
            .unwrap();
        stage.run();
    }
    log.put_vote(b"vote", noting(&order, 6)).unwrap();
    assert!(database.close().is_err());
    let expected = [(3, false), (4, false), (5, false), (6, false)];
    assert_eq!(*lock(&order), expected);
}

#[test]
fn a_discarded_prefix_stays_discarded() {
    let (stage, database) = Stage::opened();
    let log = database.log_of(0);
    let added = (0..4).map(|index| entry(index, "entry")).collect();
    log.append(added, must()).unwrap();
    log.discard_prefix(position(1)).unwrap();
    let expected = Snapshot::of(&log);
    assert_eq!(expected.entries.len(), 2);
    drop((log, database));
    let database = stage.open().unwrap();
    let log = database.log_of(0);
    assert_eq!(Snapshot::of(&log), expected);
    log.discard_prefix(position(9)).unwrap();
    drop((log, database));
    let log = stage.open().unwrap().log_of(0);
    assert_eq!(log.purged(), Some(position(9)));
    assert_eq!(log.first(), None);
}

#[test]
fn a_closed_database_leaves_the_directory_to_the_next_one() {
    let (stage, closed) = Stage::opened();
    let write = |keyspace: &Keyspace, value: &'static str| {
        keyspace.put_one("key", value);
        stage.flush(keyspace);
    };
    let keyspace = closed.unlogged_keyspace("state").unwrap();
    write(&keyspace, "first");
    let description = keyspace.pin().description();
    let mut staging = closed.stage(&keyspace, &description).unwrap();
    closed.close().unwrap();

    let next = stage.open().unwrap();
    write(&next.unlogged_keyspace("state").unwrap(), "second");
    let is_closed = |result| matches!(result, Err(StorageError::Closed));
    assert!(is_closed(closed.unlogged_keyspace("other").map(|_| ())));
    assert!(is_closed(closed.bind(b"owner")));
    assert!(is_closed(closed.raise_boot().map(|_| ())));
    assert!(is_closed(staging.write(0, 0, b"piece")));
    write(&keyspace, "lost");
    drop((staging, keyspace, closed));
    write(&next.unlogged_keyspace("state").unwrap(), "third");
    drop(next);

    let found = stage.open().unwrap();
    assert_eq!((found.owner(), found.boot()), (None, Boot::default()));
    let keyspace = found.unlogged_keyspace("state").unwrap();
    assert_eq!(keyspace.get("key").unwrap().unwrap(), "third");
}
