//! Golden directories of version 1: the same bytes are still written, and they still open.

use super::copies::assert_has_line;
use super::corruption::{disk_with, wal_paths};
use super::*;
use crate::golden;

const FILES: [&str; 4] = ["IDENTITY", "HARDSTATE", "000001.wal", "000002.wal"];

/// Compares files of `disk` with the golden ones in `folder`, which is empty or ends with a slash.
pub(super) fn check_golden(disk: &MemFs, folder: &str, names: &[&str]) {
    for name in names {
        let bytes = disk.read_whole(&directory().join(name));
        golden::check(&format!("{folder}{name}"), &bytes);
    }
}

pub(super) fn golden_disk(folder: &str, names: &[&str]) -> MemFs {
    disk_with(names, &|name| golden::load(&format!("{folder}{name}")))
}

/// What an inspection shows of the write-ahead log.
fn wal_lines(disk: &MemFs) -> Vec<String> {
    let mut lines = Vec::new();
    let inspection = crate::Inspection::new(directory(), Arc::new(disk.clone())).unwrap();
    let emit = |line: String| {
        lines.push(line);
        Ok::<_, OpenError>(())
    };
    inspection.wal(emit).unwrap();
    lines
}

/// Writes every kind of record, a witness, a rotation and a clean end.
fn write() -> (MemFs, Snapshot) {
    let disk = MemFs::new();
    let (stage, database) = Stage::opened_on(&disk);
    database.raise_boot().unwrap();
    database.bind(b"owner of the golden directory").unwrap();
    let log = database.log_of(5);
    for index in 0..8 {
        let payload = vec![b'a' + u8::try_from(index).unwrap(); 180];
        log.append_one(index, payload);
        stage.run();
    }
    stage.idle();
    log.put_vote(b"golden vote", must()).unwrap();
    log.truncate_suffix(LogIndex::new(6)).unwrap();
    log.append_one(6, vec![b'z'; 300]);
    log.put_committed(position(5)).unwrap();
    stage.run();
    log.discard_prefix(position(1)).unwrap();
    log.append(vec![entry(7, "eight"), entry(8, "")], must())
        .unwrap();
    stage.run();
    let expected = Snapshot::of(&log);
    database.close().unwrap();
    (disk, expected)
}

#[test]
fn the_bytes_of_version_1_are_written() {
    let (disk, _) = write();
    let wal: Vec<_> = wal_paths(&disk);
    assert_eq!(wal, [FILES[2], FILES[3]].map(|name| directory().join(name)));
    check_golden(&disk, "", &FILES);
}

#[test]
fn a_directory_of_version_1_opens() {
    let (_, expected) = write();
    let database = Stage::on(&golden_disk("", &FILES)).open().unwrap();
    assert_eq!(database.boot().get(), 1);
    assert_eq!(database.owner().unwrap(), "owner of the golden directory");
    let log = database.log_of(5);
    assert_eq!(Snapshot::of(&log), expected);
    assert_eq!(log.vote().unwrap(), "golden vote");
}

/// Another directory, in a folder of its own: keyspaces whose writes are in the log alone.
const KEYSPACES: [&str; 6] = [
    "IDENTITY",
    "HARDSTATE",
    "CURRENT",
    "MANIFEST-000001",
    "000001.wal",
    "000002.wal",
];

const START: WallMillis = WallMillis::new(1_700_000_000_000);

fn after_start(millis: u64) -> WallMillis {
    WallMillis::new(START.get() + millis)
}

fn open_keyspaces(stage: &Stage) -> (Database, [Keyspace; 2]) {
    let runs = KeyspaceOptions::default().with_style(CompactionStyle::SizeTiered);
    let database = stage.open().unwrap();
    let keyspaces = [
        database.keyspace("users").unwrap(),
        database.keyspace_with("events", runs).unwrap(),
    ];
    (database, keyspaces)
}

/// Writes batches with every kind of operation, for one keyspace and for two, and a file that begins after them.
fn write_keyspaces() -> MemFs {
    let disk = MemFs::new();
    let stage = Stage::on(&disk);
    stage.clock.set_wall(START);
    let (database, [users, events]) = open_keyspaces(&stage);
    let mut batch = WriteBatch::new();
    for key in ["ann", "bob", "cleo", "dan", "eve"] {
        batch.put(key, vec![b'1'; 20]);
    }
    batch.delete("bob");
    batch.delete_range("c", "e");
    batch.put_until("short", b"expires soon", after_start(10));
    batch.put_until("long", b"expires late", after_start(10_000));
    users.write(batch).unwrap();
    let mut batch = AtomicBatch::new();
    batch.put(&users, "zoe", "in both");
    batch.put(&events, "1", "zoe");
    batch.delete(&users, "eve");
    database
        .write(batch, WriteOptions::new(Durability::Os))
        .unwrap();
    // A full file ends once the next one is prepared.
    let wal = &database.shared.wal;
    wal.files.want(wal.files.newest().next());
    wal.notify_file_job();
    for (number, bytes) in [("2", 1_700), ("3", 20)] {
        stage.run();
        events.put_one(number, vec![b'e'; bytes]);
    }
    database.close().unwrap();
    disk
}

#[test]
fn the_bytes_of_logged_keyspaces_are_written() {
    let disk = write_keyspaces();
    let mut names: Vec<_> = disk.files().into_iter().map(|(path, _)| path).collect();
    names.retain(|path| !path.ends_with("LOCK"));
    let mut expected = KEYSPACES.map(|name| directory().join(name));
    expected.sort();
    assert_eq!(names, expected);
    check_golden(&disk, "keyspaces/", &KEYSPACES);
}

#[test]
fn a_directory_of_logged_keyspaces_opens() {
    let disk = golden_disk("keyspaces/", &KEYSPACES);
    let lines = wal_lines(&disk);
    for expected in [
        "keyspace 1 from 1: put ann (20 bytes)",
        "delete bob, delete c to e, put short (20 bytes, expires)",
        "keyspace 2 from 1: put 1 (3 bytes); keyspace 1 from 10: put zoe (7 bytes), delete eve",
        "2 keyspaces go on",
    ] {
        assert_has_line(&lines, expected);
    }
    let stage = Stage::new(Arc::new(disk));
    stage.clock.set_wall(after_start(10));
    let (_database, keyspaces) = open_keyspaces(&stage);
    let found = keyspaces.map(|keyspace| {
        let rows = keyspace.view().scan_all(Direction::Forward);
        let rows = rows.map(|row| row.map(|(key, value)| (key, value.slice(..3))));
        rows.collect::<Result<Vec<_>, _>>().unwrap()
    });
    let rows = |rows: &[(&'static str, &'static str)]| {
        let rows = rows
            .iter()
            .map(|(key, value)| ((*key).into(), (*value).into()));
        rows.collect::<Vec<(Bytes, Bytes)>>()
    };
    let users = rows(&[("ann", "111"), ("long", "exp"), ("zoe", "in ")]);
    let events = rows(&[("1", "zoe"), ("2", "eee"), ("3", "eee")]);
    assert_eq!(found, [users, events]);
}

/// The files are too large to check in, so the golden file holds their checksum.
#[test]
fn a_batch_in_pieces_is_written_as_ever_and_read() {
    let disk = MemFs::new();
    let (stage, database) = Stage::opened_on(&disk);
    let keyspace = database.keyspace("users").unwrap();
    keyspace.put_one("small", "first");
    stage.idle();
    let mut batch = WriteBatch::new();
    batch.put("large", vec![b'l'; 33 << 20]);
    batch.put("small", "second");
    keyspace.write(batch).unwrap();
    // Without these, the close cannot flush the batch.
    lock(&database.shared.closing).take();
    database.close().unwrap();
    let mut check = crc32fast::Hasher::new();
    for path in wal_paths(&disk) {
        check.update(&disk.read_whole(&path));
    }
    golden::check("pieces.crc", &check.finalize().to_le_bytes());

    let expected = "put large (34603008 bytes), put small (6 bytes)";
    assert_has_line(&wal_lines(&disk), expected);
    let view = stage.open().unwrap().keyspace("users").unwrap().view();
    assert_eq!(view.get(b"small").unwrap().unwrap(), "second");
    assert_eq!(view.get(b"large").unwrap().unwrap().len(), 33 << 20);
}
