//! Logged keyspaces: recovery, and the errors that writers get.

use std::assert_matches;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use super::*;
use crate::database::tests::shorthand::{EIO, ENOSPC};
use crate::database::tests::stage::{Outcomes, directory, must, position};
use crate::disk::vfs::{Fault, FaultFs, FaultOperation, FaultRule, Vfs};
use crate::keyspace::write::views;

const ALWAYS: WriteOptions = WriteOptions::new(Durability::Always);

fn log_files(site: &Site) -> usize {
    site.disk.wal_names().len()
}

fn one(key: &str, value: &str) -> WriteBatch {
    WriteBatch::of_put(key.to_owned(), value.to_owned())
}

fn value(keyspace: &Keyspace, key: &str) -> Option<Bytes> {
    keyspace.view().get(key.as_bytes()).unwrap()
}

#[test]
fn what_was_written_is_there_after_an_open_without_any_flush() {
    let site = Site::new();
    let users = site.keyspace("users");
    users.write(one("a", "1")).unwrap();
    let mut batch = one("b", "2");
    batch.delete("a");
    let written = users.write(batch).unwrap();
    site.database.close().unwrap();
    let site = Site::on(site.disk);
    let users = site.keyspace("users");
    assert_eq!(users.view().sequence(), written.last);
    assert_eq!(
        scan(&users.view(), Direction::Forward),
        [("b".into(), "2".into())]
    );
    assert_eq!(
        users.write(one("c", "3")).unwrap().first,
        written.last.advanced_by(1)
    );
    assert_eq!(site.database.metrics().flushes, 0);
}

#[test]
fn each_durability_keeps_its_promise() {
    let durabilities = [
        // Killed at once, killed after 20 ms, power cut after the interval.
        (Durability::Buffered, [false, true, false]),
        (Durability::Os, [true, true, false]),
        (
            Durability::Interval(Duration::from_millis(500)),
            [true, true, true],
        ),
        (Durability::Always, [true, true, true]),
    ];
    for (durability, expected) in durabilities {
        let site = Site::new();
        let users = site.keyspace("users");
        users.write_with(one("first", ""), ALWAYS).unwrap();
        users
            .write_with(one("key", "value"), WriteOptions::new(durability))
            .unwrap();
        let killed = site.disk.kill_clone();
        site.stage.idle();
        let killed_later = site.disk.kill_clone();
        site.stage.pass(Duration::from_millis(480));
        let nothing_unsynced = SeededRng::new(1);
        let mut power_cuts = (0..40).map(|_| site.disk.crash_clone(&nothing_unsynced));
        let found = |disk: MemFs| value(&Site::on(disk).keyspace("users"), "key").is_some();
        let in_all = power_cuts.all(found);
        assert_eq!(
            [found(killed), found(killed_later), in_all],
            expected,
            "{durability:?}"
        );
    }
}

#[test]
fn a_batch_for_several_keyspaces_is_one_write() {
    let site = Site::new();
    let (users, mails) = (site.keyspace("users"), site.keyspace("mails"));
    users.write(one("before", "")).unwrap();
    let mut batch = AtomicBatch::new();
    batch.put(&users, "ann", "1");
    batch.put(&mails, "ann@example.org", "ann");
    batch.delete(&users, "before");
    let logged = site.database.write(batch, WriteOptions::default()).unwrap();
    logged.persist().unwrap();
    let site = Site::on(site.disk.crash_clone(&SeededRng::new(1)));
    let (users, mails) = (site.keyspace("users"), site.keyspace("mails"));
    let views = views(&[&mails, &users, &mails]);
    let numbers: Vec<_> = views.iter().map(|view| view.sequence().get()).collect();
    assert_eq!(numbers, [1, 3, 1]);
    assert_eq!(value(&users, "before"), None);
    assert_eq!(value(&mails, "ann@example.org"), Some("ann".into()));
}

#[test]
fn a_keyspace_is_logged_or_not_for_ever() {
    let site = Site::new();
    let logged = site.keyspace("logged");
    let own = site.database.unlogged_keyspace("own").unwrap();
    assert!(logged.is_logged() && !own.is_logged());
    assert!(own.write(one("key", "")).unwrap().logged().is_none());
    let mut batch = AtomicBatch::new();
    batch.put(&logged, "key", "");
    batch.put(&own, "key", "");
    let refused = site.database.write(batch, WriteOptions::default());
    assert_matches!(refused, Err(StorageError::WrongKind { is_logged: false }));
    assert_eq!(value(&logged, "key"), None);
    site.database.close().unwrap();
    let site = Site::on(site.disk);
    let refused = site.database.unlogged_keyspace("logged").unwrap_err();
    assert_eq!(
        refused.to_string(),
        "the keyspace is in the write-ahead log"
    );
    let refused = site.database.keyspace("own").unwrap_err();
    assert_eq!(
        refused.to_string(),
        "the keyspace is not in the write-ahead log"
    );
}

#[test]
fn the_log_keeps_what_is_in_no_table_and_no_more() {
    let site = Site::new();
    let (idle, busy) = (site.keyspace("idle"), site.keyspace("busy"));
    idle.write(one("key", "value")).unwrap();
    for number in 0..60 {
        busy.put_one(format!("key {number:02}"), "v".repeat(300));
        site.run();
    }
    let kept = log_files(&site);
    assert!(
        kept > 8,
        "{kept} files hold 60 values and one that is only there"
    );
    idle.flush();
    site.stage.flush(&busy);
    for _ in 0..2 {
        // An obsolete file is removed at the next sync.
        busy.write_with(one("last", ""), ALWAYS).unwrap();
        site.run();
    }
    assert!(log_files(&site) <= 2, "{} files are left", log_files(&site));
    site.database.close().unwrap();
    let site = Site::on(site.disk);
    assert_eq!(value(&site.keyspace("idle"), "key"), Some("value".into()));
    assert_eq!(
        scan(&site.keyspace("busy").view(), Direction::Forward).len(),
        61
    );
}

#[test]
fn a_keyspace_that_holds_up_the_log_is_flushed() {
    let site = Site::new();
    let (idle, busy) = (site.keyspace("idle"), site.keyspace("busy"));
    idle.write(one("key", "value")).unwrap();
    let options = DatabaseOptions::for_tests();
    for number in 0..options.wal_bytes_max / 300 + 40 {
        busy.put_one(format!("key {number:04}"), "v".repeat(300));
        site.run();
    }
    assert_eq!(idle.memtable_usage(), MemtableUsage::default());
    let bytes = u64::try_from(log_files(&site)).unwrap() * options.wal_file_bytes;
    assert!(
        bytes < 2 * options.wal_bytes_max,
        "{bytes} bytes of log are kept"
    );
}

#[test]
fn a_log_file_goes_once_a_slow_follower_has_its_entries() {
    const BEHIND: u64 = 40;
    let site = Site::new();
    let logged = site.keyspace("logged");
    let own = site.database.unlogged_keyspace("own").unwrap();
    let log = site.database.log_of(1);
    let write = |index: u64| {
        log.append_one(index, vec![7; 300]);
        for keyspace in [&logged, &own] {
            keyspace.put_one(format!("key {index:04}"), "v".repeat(300));
            if index % 10 == 9 {
                keyspace.flush();
            }
        }
        site.run();
    };
    (0..BEHIND).for_each(write);
    let needed = log_files(&site);
    assert!(needed > 8, "{needed} files hold {BEHIND} entries");
    for index in BEHIND..20 * BEHIND {
        write(index);
        log.discard_prefix(position(index - BEHIND)).unwrap();
        let files = log_files(&site);
        assert!(files <= needed + 3, "{files} files instead of {needed}");
    }
    log.discard_prefix(position(20 * BEHIND - 1)).unwrap();
    log.append(Vec::new(), must()).unwrap();
    site.run();
    assert!(log_files(&site) <= 2, "{} files are left", log_files(&site));
}

/// Logged writes do add files, flushed or not: all files after the first needed one are kept.
#[test]
fn unlogged_writes_add_no_files_to_a_log_that_a_follower_needs() {
    let site = Site::new();
    let own = site.database.unlogged_keyspace("own").unwrap();
    let log = site.database.log_of(1);
    for index in 0..40 {
        log.append_one(index, vec![7; 300]);
        site.run();
    }
    let needed = log_files(&site);
    for number in 0..400 {
        own.put_one(format!("key {number:03}"), "v".repeat(300));
        site.run();
    }
    log.append(Vec::new(), must()).unwrap();
    site.run();
    assert!(site.database.metrics().flushes > 3);
    assert_eq!(log_files(&site), needed);
}

#[test]
fn the_loss_of_a_log_file_that_a_keyspace_needs_is_corruption() {
    let site = Site::new();
    let (idle, busy) = (site.keyspace("idle"), site.keyspace("busy"));
    idle.write(one("key", "value")).unwrap();
    for number in 0..20 {
        busy.put_one(format!("key {number:02}"), "v".repeat(300));
    }
    site.stage.flush(&busy);
    site.database.close().unwrap();
    let oldest = site.disk.wal_names().into_iter().min().unwrap();
    site.disk.remove(&directory().join(oldest)).unwrap();
    let refused = site.stage.open().unwrap_err().to_string();
    let expected = "keyspace idle had 1 operations when the file began, 0 are there";
    assert!(refused.contains(expected), "{refused}");
}

#[test]
fn a_no_stall_write_is_refused_during_a_stall() {
    let site = Site::new();
    let users = site.keyspace("users");
    let mut written = 0;
    let options = WriteOptions {
        no_stall: true,
        ..WriteOptions::default()
    };
    let refused = loop {
        match users.write_with(one(&format!("{written}"), &"v".repeat(1_000)), options) {
            Ok(_) => written += 1,
            Err(error) => break error,
        }
    };
    assert_matches!(refused, StorageError::Stalled);
    assert!(written > 10, "{written} memtables of 8 KiB had room");
    assert_eq!(site.database.metrics().stalls, 1);
    site.run();
    users.write_with(one("later", ""), options).unwrap();
    assert_eq!(value(&users, "0"), Some("v".repeat(1_000).into()));
}

#[test]
fn a_full_disk_refuses_writes_until_there_is_space() {
    let site = Site::new();
    let users = site.keyspace("users");
    users.write(one("before", "")).unwrap();
    site.faults.fail_always(FaultOperation::Write, "*", ENOSPC);
    let caught = users.write(one("caught", "")).unwrap_err();
    assert_matches!(caught, StorageError::DiskFull { is_visible: true });
    let refused = users.write(one("refused", "")).unwrap_err();
    assert_matches!(refused, StorageError::DiskFull { is_visible: false });
    assert!(value(&users, "caught").is_some() && value(&users, "refused").is_none());
    site.faults.clear();
    site.stage.pass(Duration::from_millis(100));
    users.write_with(one("after", ""), ALWAYS).unwrap();
    let site = Site::on(site.disk.crash_clone(&SeededRng::new(1)));
    let keys = scan(&site.keyspace("users").view(), Direction::Forward);
    let keys: Vec<_> = keys.into_iter().map(|(key, _)| key).collect();
    assert_eq!(keys, ["after", "before", "caught"]);
}

#[test]
fn a_failed_sync_ends_writing_and_reads_go_on() {
    let site = Site::new();
    let users = site.keyspace("users");
    users.write(one("key", "value")).unwrap();
    let lost = Fault::LostSync { errno: EIO };
    site.faults
        .add(FaultRule::once(Some(FaultOperation::Sync), 0, lost));
    for key in ["caught", "later"] {
        let refused = users.write_with(one(key, ""), ALWAYS);
        assert_matches!(refused, Err(StorageError::Poisoned(_)), "{key}");
    }
    assert_eq!(value(&users, "key"), Some("value".into()));
}

#[test]
fn callbacks_run_in_order_whichever_thread_writes() {
    let site = Site::new();
    let users = site.keyspace("users");
    let outcomes = Outcomes::default();
    let next = Arc::new(AtomicUsize::new(0));
    for number in 0..20 {
        let buffered = WriteOptions::new(Durability::Buffered);
        let written = users
            .write_with(one(&format!("{number}"), ""), buffered)
            .unwrap();
        let (next, report) = (Arc::clone(&next), outcomes.callback());
        written
            .logged()
            .unwrap()
            .on_persisted(Box::new(move |result| {
                assert_eq!(next.fetch_add(1, Ordering::SeqCst), number);
                report(result);
            }));
        if number % 3 == 0 {
            // This thread writes the whole group, but the flusher still runs the callbacks.
            let before = outcomes.counts();
            written.logged().unwrap().persist().unwrap();
            assert_eq!(outcomes.counts(), before);
        }
        if number % 7 == 0 {
            site.run();
        }
    }
    site.run();
    assert_eq!(outcomes.counts(), (20, 0));
}

#[test]
fn a_writer_does_not_wait_for_space_on_a_full_disk() {
    let faults = FaultFs::over(MemFs::new());
    // The writer waits for the flush job.
    let stage = Stage::threaded(Arc::new(faults.clone()));
    let database = stage.open().unwrap();
    let users = database.keyspace("users").unwrap();
    let rule = FaultRule::once(None, 0, Fault::Errno(ENOSPC));
    faults.add(rule.for_files("*.sst").times(u64::MAX));
    let write = |number: u32| users.write(one(&format!("{number}"), &"v".repeat(1_000)));
    let refused = (0..100_000).find_map(|number| write(number).err());
    let Some(StorageError::DiskFull { is_visible: false }) = refused else {
        panic!("{refused:?}");
    };
    faults.clear();
    stage.clock.advance(Duration::from_secs(5));
    let (wake, woken) = std::sync::mpsc::channel();
    users.on_room(Box::new(move || wake.send(()).unwrap()));
    woken.recv().unwrap();
    write(1).unwrap();
}
