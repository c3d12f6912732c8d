//! A program that was written against the first release: it compiles and does the same. Lines may be added for what that
//! release had; what stands here is never changed.

use std::error::Error;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::mpsc::channel;

use kelp_storage::{
    AtomicBatch, BATCH_BYTES_MAX, Cached, Database, DatabaseOptions, Direction, Durability,
    ENTRY_BYTES_MAX, EntryTerm, Event, Isolation, KEY_BYTES_MAX, Keyspace, KeyspaceOptions, Log,
    LogEntry, LogIndex, LogNumber, OWNER_BYTES_MAX, ReadOnlyDatabase, SYNC_BUCKETS, Seams,
    StorageError, Swap, WallMillis, WriteBatch, WriteOptions,
};
#[expect(unused_imports, reason = "each of these names is there")]
use kelp_storage::{
    Backup, BackupError, BackupFile, BackupFolder, Boot, CompactionStyle, CopyingFile, Corruption,
    Crash, CrashPart, Damage, DamageKind, DatabaseId, Durable, EventListener, EveryCrash, Fault,
    FaultFs, FaultOperation, FaultRule, IndexedBatch, Ingest, Inspection, KeyspaceFault, LogMarks,
    LogPosition, Logged, MemFs, MemtableUsage, OpenError, PinnedVersion, Quarantine, RangeIterator,
    ReadView, RealFs, Renewal, RepairError, Reserve, SequenceNumber, SstableFormat, StagedVersion,
    Staging, StorageMetrics, SyncHook, Transaction, TransactionRange, Verified, Vfs, VfsFile,
    VfsLock, Written,
};

const DURABLE: WriteOptions = WriteOptions::new(Durability::Always);

fn use_keyspaces(database: &Database, users: &Keyspace) -> Result<(), Box<dyn Error>> {
    let mut batch = WriteBatch::new();
    batch.put("ada", "1815");
    batch.put("grace", "1906");
    batch.put("left", "x");
    batch.delete("left");
    batch.delete_range("x", "y");
    assert!(!batch.is_empty() && batch.len() == 5 && batch.bytes() > 0);
    users.write_with(batch, DURABLE)?;

    let view = users.view();
    assert_eq!(view.get(b"ada")?.as_deref(), Some(&b"1815"[..]));
    assert!(matches!(view.get_cached(b"ada"), Cached::Hit(_)));
    let names = |direction| -> Result<Vec<_>, StorageError> {
        let all = (Bound::Unbounded, Bound::Unbounded);
        let range = view.range(all, direction);
        range.map(|entry| entry.map(|(name, _)| name)).collect()
    };
    assert_eq!(names(Direction::Forward)?, ["ada", "grace"]);
    assert_eq!(names(Direction::Reverse)?, ["grace", "ada"]);
    assert_eq!(view.prefix(b"g", Direction::Forward).count(), 1);

    let swapped = users.compare_and_set(b"ada", Some(b"1815"), Some(b"1852"), DURABLE)?;
    assert!(matches!(swapped, Swap::Done(_)));
    let mut transaction = database.begin(Isolation::Serializable, &[users])?;
    assert!(transaction.get(users, b"grace")?.is_some());
    transaction.put(users, "alan", "1912")?;
    transaction.delete(users, "grace")?;
    transaction.commit(DURABLE)?;

    let other = database.keyspace_with("other", KeyspaceOptions::default())?;
    let mut batch = AtomicBatch::new();
    batch.put(users, "both", "1");
    batch.put(&other, "both", "2");
    database.write(batch, DURABLE)?;
    let views = database.views(&[users, &other]);
    assert!(
        views
            .iter()
            .all(|view| view.get(b"both").is_ok_and(|found| found.is_some()))
    );

    let loaded = database.keyspace("loaded")?;
    let mut ingest = database.ingest(&loaded)?;
    ingest.add(b"a", b"1")?;
    ingest.add(b"b", b"2")?;
    ingest.finish()?;
    assert_eq!(loaded.view().get(b"b")?.as_deref(), Some(&b"2"[..]));
    Ok(())
}

fn use_log(log: &Log) -> Result<(), Box<dyn Error>> {
    let (tell, told) = channel();
    let entry = |index| LogEntry {
        index: LogIndex::new(index),
        term: EntryTerm { term: 1, leader: 1 },
        payload: vec![7; 100].into(),
    };
    log.append(
        vec![entry(1), entry(2), entry(3)],
        Box::new(move |result| tell.send(result.is_ok()).expect("the caller waits")),
    )?;
    assert!(told.recv()?);
    log.truncate_suffix(LogIndex::new(3))?;
    assert_eq!(log.last().map(|last| last.index), Some(LogIndex::new(2)));
    let entries = log.read(LogIndex::new(1)..LogIndex::new(3), 1 << 20)?;
    assert_eq!(entries.len(), 2);
    Ok(())
}

#[test]
fn a_program_for_the_first_release_does_the_same() -> Result<(), Box<dyn Error>> {
    let folder = tempfile::tempdir()?;
    let (path, copy) = (folder.path().join("data"), folder.path().join("copy"));
    let seams = Seams::system()?;
    let database = Database::open(&path, DatabaseOptions::default(), seams.clone())?;
    database.on_event(Arc::new(|_event: &Event| {}));
    let users = database.keyspace("users")?;
    use_keyspaces(&database, &users)?;
    use_log(&database.log(LogNumber::new(0))?)?;
    assert!(database.now() > WallMillis::new(0) && database.admission_open());
    database.checkpoint(&copy)?;
    database.close();

    let copied = ReadOnlyDatabase::open(&copy, &DatabaseOptions::default(), &seams)?;
    let users = copied.view("users").expect("it was copied");
    assert_eq!(users.get(b"alan")?.as_deref(), Some(&b"1912"[..]));
    let limits = [
        KEY_BYTES_MAX,
        BATCH_BYTES_MAX,
        ENTRY_BYTES_MAX,
        OWNER_BYTES_MAX,
    ];
    assert!(limits.iter().all(|limit| *limit > 0) && SYNC_BUCKETS > 0);
    Ok(())
}
