//! Three programs that guess the API from `BTreeMap` and from other embedded engines.

use std::collections::BTreeMap;
use std::ops::RangeBounds;
use std::time::Duration;

use kelp_storage::{Database, Durability, Keyspace};

type Outcome = Result<(), Box<dyn std::error::Error + Send + Sync>>;

#[test]
fn an_address_book() -> kelp_storage::Result<()> {
    let folder = tempfile::tempdir()?;
    let db = Database::builder(folder.path().join("book")).open()?;
    let people = db.keyspace("people")?;
    let known = BTreeMap::from([
        ("ada", "London"),
        ("alan", "Wilmslow"),
        ("grace", "Arlington"),
    ]);
    for (name, city) in &known {
        people.insert(name, city)?;
    }
    assert_eq!(people.len()?, 3);
    assert_eq!(people.get("ada")?.as_deref(), Some("London".as_bytes()));
    let names: Vec<_> = people.keys().collect::<Result<_, _>>()?;
    assert_eq!(names, ["ada", "alan", "grace"]);
    assert_eq!(people.values().count(), 3);
    let snapshot = people.snapshot();
    for entry in &people {
        let (name, city) = entry?;
        people.insert(name, city.to_ascii_uppercase())?;
    }
    assert!(snapshot.get("ada")?.is_some_and(|city| city == "London"));
    assert_eq!(snapshot.range("a"..="b").rev().count(), 2);
    assert_eq!(people.take("alan")?, Some("WILMSLOW".into()));
    assert_eq!(snapshot.len()?, 3);
    assert!(db.keyspace_exists("people") && !db.keyspace_exists("places"));
    people.clear()?;
    assert!(people.is_empty()?);
    db.sync()
}

fn count(events: &Keyspace, range: impl RangeBounds<[u8; 8]>) -> usize {
    events
        .range((range.start_bound(), range.end_bound()))
        .count()
}

#[test]
fn an_event_log() -> Outcome {
    let folder = tempfile::tempdir()?;
    let db = Database::builder(&folder)
        .durability(Durability::Buffered)
        .open()?;
    let (events, counts) = (db.keyspace("events")?, db.keyspace("counts")?);
    let mut batch = db.batch();
    for id in 0..100_u64 {
        batch.insert(&events, id.to_be_bytes(), format!("event {id}"));
    }
    batch.insert_with_ttl(&counts, "hint", b"", Duration::from_hours(1));
    batch.commit()?;
    let (newest, _) = events.last_key_value()?.ok_or("no event")?;
    assert_eq!(u64::from_be_bytes(newest.as_ref().try_into()?), 99);
    assert_eq!(count(&events, 90_u64.to_be_bytes()..), 10);
    for _ in 0..3 {
        counts.fetch_update("reads", |old| Some(vec![old.map_or(0, |old| old[0]) + 1]))?;
    }
    assert_eq!(
        counts.update_fetch("reads", |old| old.map(|old| [old[0] * 2]))?,
        Some(vec![6].into())
    );
    db.checkpoint_to(folder.path().join("copy"))?;
    let copy = Database::builder(folder.path().join("copy")).open_read_only()?;
    let events = copy.snapshot("events").ok_or("no such keyspace")?;
    assert_eq!(events.prefix([0]).count(), 100);
    Ok(())
}

#[test]
fn a_bank() -> Outcome {
    let folder = tempfile::tempdir()?;
    let db = Database::builder(&folder).open()?;
    let accounts = db.keyspace("accounts")?;
    accounts.insert("ada", "100")?;
    let left = db.transaction(&[&accounts], |tx| {
        let balance = tx.get(&accounts, "ada")?.unwrap_or_default();
        let balance: u64 = std::str::from_utf8(&balance).unwrap().parse().unwrap();
        tx.insert(&accounts, "ada", (balance - 30).to_string())?;
        tx.insert(&accounts, "alan", "30")?;
        assert_eq!(tx.len(&accounts)?, 2);
        Ok(balance - 30)
    })?;
    assert_eq!(left, 70);
    let mut tx = db.write_transaction(&[&accounts])?;
    let closed = tx.get(&accounts, "alan")?.ok_or("no account")?;
    tx.remove(&accounts, "alan")?;
    tx.insert(&accounts, "bank", closed)?;
    assert_eq!(tx.range(&accounts, "a"..)?.count(), 2);
    tx.commit()?;
    assert!(accounts.contains_key("bank")?);
    Ok(())
}
