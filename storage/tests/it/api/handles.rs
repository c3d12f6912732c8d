//! The builder, the lifetime of handles, and their durability.

use kelp_storage::testing::EveryCrash;
use kelp_storage::{
    Database, DatabaseOptions, Durability, Error, Keyspace, OpenError, Result, WriteBatch,
    WriteOptions,
};

use super::Machine;
use crate::process::ran_isolated;

#[test]
fn a_keyspace_keeps_its_database_open_until_its_last_handle_is_dropped() -> Result<()> {
    if ran_isolated(
        "api::handles::a_keyspace_keeps_its_database_open_until_its_last_handle_is_dropped",
    ) {
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let open = || -> Result<Keyspace> { Database::builder(&directory).open()?.keyspace("a") };
    let first = open()?;
    let second = first.with_durability(Durability::Buffered);
    drop(first);
    second.insert("key", "value")?;
    let Err(Error::Open(locked)) = open() else {
        panic!("the directory is in use");
    };
    assert!(matches!(*locked, OpenError::Locked { .. }));
    let snapshot = second.snapshot();
    drop(second);
    assert_eq!(open()?.get("key")?, Some("value".into()));
    assert!(snapshot.contains_key("key")?);
    Ok(())
}

#[test]
fn close_does_not_wait_for_keyspace_handles() -> Result<()> {
    let machine = Machine::new();
    let database = machine.builder().open()?;
    let keyspace = database.keyspace("a")?;
    database.close()?;
    assert!(matches!(keyspace.insert("a", ""), Err(Error::Closed)));
    assert_eq!(keyspace.view().get(b"a")?, None);
    machine.builder().open()?;
    Ok(())
}

#[test]
fn without_the_builder_dropping_the_database_closes_it() -> Result<()> {
    let (machine, options) = (Machine::new(), DatabaseOptions::for_tests());
    let keyspace = Database::open("/data".as_ref(), options, machine.seams())?.keyspace("a")?;
    assert!(matches!(keyspace.insert("a", ""), Err(Error::Closed)));
    machine.builder().open()?;
    Ok(())
}

#[test]
fn a_size_that_is_set_wins_over_later_options() -> Result<()> {
    let machine = Machine::new();
    let builder = machine.builder().memtable_bytes(1);
    let database = builder.options(DatabaseOptions::for_tests()).open()?;
    let keyspace = database.keyspace("a")?;
    keyspace.insert("key", "value")?;
    assert_eq!(keyspace.frozen_memtables(), 1);
    Ok(())
}

type Write = fn(&Database, &Keyspace) -> Result<()>;

/// Whether the key that `write` sets survives a power failure.
fn survives(durability: Durability, write: Write) -> Result<bool> {
    let machine = Machine::new();
    let database = machine.builder().durability(durability).open()?;
    survives_in(&machine, &database, write)
}

fn survives_in(machine: &Machine, database: &Database, write: Write) -> Result<bool> {
    let keyspace = database.keyspace("a")?;
    keyspace.insert("the log has a file", "")?;
    database.sync()?;
    write(database, &keyspace)?;
    // The first outcome loses all that was not synced.
    let disk = machine.disk.crash_before(u64::MAX, &mut EveryCrash::new());
    let database = Machine::on(disk).builder().open()?;
    database.keyspace("a")?.contains_key("key")
}

#[test]
fn each_write_without_options_has_the_durability_of_the_builder() -> Result<()> {
    let writes: [Write; 3] = [
        |_, keyspace| keyspace.insert("key", ""),
        |database, keyspace| {
            let mut batch = database.batch();
            batch.insert(keyspace, "key", "");
            batch.insert(&keyspace.with_durability(Durability::Buffered), "other", "");
            batch.commit()
        },
        |database, keyspace| {
            database.transaction(&[keyspace], |attempt| attempt.insert(keyspace, "key", ""))
        },
    ];
    for write in writes {
        assert!(survives(Durability::Always, write)?);
        assert!(!survives(Durability::Buffered, write)?);
    }
    Ok(())
}

#[test]
fn by_default_each_kind_of_write_survives_a_power_failure() -> Result<()> {
    let writes: [Write; 6] = [
        |_, keyspace| keyspace.insert("key", ""),
        |_, keyspace| keyspace.update_fetch("key", |_| Some("")).map(drop),
        |_, keyspace| {
            let mut batch = WriteBatch::new();
            batch.insert("key", "");
            keyspace
                .write_with(batch, WriteOptions::default())
                .map(drop)
        },
        |database, keyspace| {
            let mut batch = database.batch();
            batch.insert(keyspace, "key", "");
            batch.commit()
        },
        |database, keyspace| {
            database.transaction(&[keyspace], |attempt| attempt.insert(keyspace, "key", ""))
        },
        |database, keyspace| {
            let mut transaction = database.write_transaction(&[keyspace])?;
            transaction.insert(keyspace, "key", "")?;
            transaction.commit()
        },
    ];
    for write in writes {
        let machine = Machine::new();
        assert!(survives_in(&machine, &machine.builder().open()?, write)?);
        let (machine, options) = (Machine::new(), DatabaseOptions::for_tests());
        let database = Database::open("/data".as_ref(), options, machine.seams())?;
        assert!(survives_in(&machine, &database, write)?);
    }
    Ok(())
}

#[test]
fn sync_makes_buffered_writes_durable() -> Result<()> {
    let writes: [Write; 3] = [
        |database, keyspace| keyspace.insert("key", "").and_then(|()| database.sync()),
        |_, keyspace| keyspace.insert("key", "").and_then(|()| keyspace.sync()),
        |database, keyspace| keyspace.insert("key", "").and_then(|()| database.close()),
    ];
    for write in writes {
        assert!(survives(Durability::Buffered, write)?);
    }
    Ok(())
}
