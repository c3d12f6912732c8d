//! Renewal of a quarantined directory keeps its identity and votes, even if interrupted.

use super::*;
use crate::base::damage::DamageKind;
use crate::log::hard_state::Boot;

fn damage(kind: DamageKind) -> Damage {
    Damage {
        kind,
        path: PathBuf::from("state"),
        offset: 7,
        fault: "as reported".to_owned(),
    }
}

/// Quarantines the database as diverged from its peers.
fn diverge(stage: &Stage, database: &Database) {
    database.quarantine(&damage(DamageKind::Diverged));
    stage.run();
}

/// A directory with a log, a vote and a table, quarantined, on a disk that can fail.
fn quarantined() -> (Stage, FaultFs, DatabaseId) {
    let (faults, stage, database) = Stage::faulty();
    database.bind(b"owner").unwrap();
    for _ in 0..3 {
        database.raise_boot().unwrap();
    }
    let log = database.log_of(0);
    log.put_vote(b"first", must()).unwrap();
    log.append(vec![entry(0, "a"), entry(1, "b")], must())
        .unwrap();
    log.put_vote(b"second", must()).unwrap();
    let keyspace = database.unlogged_keyspace("state").unwrap();
    keyspace.put_one("key", "value");
    stage.flush(&keyspace);
    diverge(&stage, &database);
    let id = database.id();
    database.close().unwrap_err();
    (stage, faults, id)
}

fn renew(stage: &Stage) -> Result<(), OpenError> {
    Renewal::prepare(directory(), stage.seams.clone())?.finish()
}

/// Asserts that only the identity and the vote remain.
#[track_caller]
fn must_be_new(stage: &Stage, id: DatabaseId) {
    let database = stage.open().unwrap();
    assert_eq!(
        (database.id(), database.owner()),
        (id, Some("owner".into()))
    );
    assert!(
        database.boot().get() > 3,
        "what others remember is of boot 3"
    );
    let log = database.log_of(0);
    assert_eq!(log.vote().unwrap(), "second");
    assert_eq!(
        (log.last(), log.purged(), log.committed()),
        (None, None, None)
    );
    let keyspace = database.unlogged_keyspace("state").unwrap();
    assert_eq!(keyspace.view().get(b"key").unwrap(), None);
    log.put_vote(b"third", must()).unwrap();
    log.append_one(0, "other");
    stage.run();
    database.close().unwrap();
    drop((log, keyspace, database));
    let log = stage.open().unwrap().log_of(0);
    assert_eq!(log.vote().unwrap(), "third");
}

#[test]
fn a_renewed_directory_has_its_identity_and_its_votes_and_nothing_else() {
    let (stage, _, id) = quarantined();
    assert!(matches!(stage.open(), Err(OpenError::Quarantined { .. })));
    let renewal = Renewal::prepare(directory(), stage.seams.clone()).unwrap();
    assert_eq!((renewal.id(), renewal.owner()), (id, Some("owner".into())));
    let meanwhile = Renewal::prepare(directory(), stage.seams.clone());
    assert!(matches!(meanwhile.map(drop), Err(OpenError::Locked { .. })));
    renewal.finish().unwrap();
    must_be_new(&stage, id);
    let again = renew(&stage);
    assert!(matches!(again, Err(OpenError::NotQuarantined { .. })));
}

#[test]
fn a_renewal_that_is_interrupted_anywhere_is_begun_again() {
    for skip in 0.. {
        let (stage, faults, id) = quarantined();
        let before = faults.operation_count();
        faults.add(FaultRule::once(None, skip, Fault::Errno(EIO)));
        let interrupted = renew(&stage);
        let hit = faults.operation_count() - before > skip;
        faults.clear();
        if interrupted.is_err() {
            let marked = stage.open().map(drop);
            if matches!(marked, Err(OpenError::Quarantined { .. })) {
                renew(&stage).unwrap();
            }
        }
        must_be_new(&stage, id);
        if !hit {
            assert!(skip > 20, "only {skip} operations could fail");
            return;
        }
    }
}

#[test]
fn a_vote_that_only_the_log_had_is_kept_once_a_start_has_shown_it() {
    let disk = MemFs::new();
    let stage = Stage::on(&disk);
    let vote = |vote: &[u8]| {
        let database = stage.open().unwrap();
        let log = database.log_of(0);
        log.put_vote(vote, must()).unwrap();
        database.close().unwrap();
    };
    let hard_state = directory().join("HARDSTATE");
    vote(b"older");
    let before = disk.read_whole(&hard_state);
    vote(b"newer");
    // Simulate a crash with the vote in the log but not yet in HARDSTATE.
    disk.corrupt(&hard_state, |bytes| bytes.copy_from_slice(&before))
        .unwrap();
    let database = stage.open().unwrap();
    let shown = database.log_of(0).vote();
    assert_eq!(shown.unwrap(), "newer");
    database.quarantine(&damage(DamageKind::Corrupt));
    stage.run();
    database.close().unwrap_err();
    drop(database);
    renew(&stage).unwrap();
    let log = stage.open().unwrap().log_of(0);
    assert_eq!(log.vote().unwrap(), "newer");
}

#[test]
fn tables_of_a_renewed_directory_have_births_of_their_own() {
    let births = |database: &Database| {
        let keyspace = database.unlogged_keyspace("state").unwrap();
        let version = Arc::clone(keyspace.sources().version());
        let births = version.tables().map(|(_, table)| table.meta().birth);
        births
            .map(|birth| (birth.number, *birth.origin.as_bytes()))
            .collect::<Vec<_>>()
    };
    let (stage, faults, _) = quarantined();
    // Open the old directory separately to read the births of its tables.
    Quarantine::lift(&faults, directory()).unwrap();
    let database = stage.open().unwrap();
    let old = births(&database);
    diverge(&stage, &database);
    database.close().unwrap_err();
    drop(database);
    renew(&stage).unwrap();
    let database = stage.open().unwrap();
    let keyspace = database.unlogged_keyspace("state").unwrap();
    let mut numbers = Vec::new();
    for round in 0..20 {
        keyspace.put_one("key", vec![round]);
        stage.flush(&keyspace);
        numbers.extend(births(&database));
    }
    let same_number = |(number, _): &&(_, _)| old.iter().any(|(old, _)| old == number);
    assert!(
        numbers.iter().any(|birth| same_number(&birth)),
        "numbers are given again"
    );
    assert!(
        numbers.iter().all(|birth| !old.contains(birth)),
        "{old:?} {numbers:?}"
    );
}

#[test]
fn a_directory_that_went_back_counts_its_starts_on_from_what_others_know() {
    let (stage, database) = Stage::opened();
    database.bind(b"owner").unwrap();
    database.raise_boot().unwrap();
    let damage = damage(DamageKind::Diverged);
    database
        .quarantine_gone_back(&damage, Boot::new(9))
        .unwrap();
    assert!(database.damage().is_some(), "nothing is taken any more");
    stage.run();
    database.close().unwrap_err();
    assert!(matches!(stage.open(), Err(OpenError::Quarantined { .. })));
    renew(&stage).unwrap();
    assert_eq!(stage.open().unwrap().boot(), Boot::new(10));
}
