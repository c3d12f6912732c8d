//! Damage to the last acknowledged entry is detected after a kill at any point.

use super::corruption::wal_paths;
use super::*;
use crate::disk::vfs::EveryCrash;

const LOG: LogNumber = LogNumber::new(3);
const SECTOR_BYTES: usize = 4096;

/// Pairs of a disk change number and the last acknowledged entry from then on, if any.
type Promises = Arc<Mutex<Vec<(u64, Option<u64>)>>>;

/// A log under test, on a disk that records each change separately.
struct Writing {
    disk: MemFs,
    stage: Stage,
    options: DatabaseOptions,
    database: Database,
    log: Log,
    promises: Promises,
    next: u64,
}

/// A byte pattern that is unique on the disk.
fn payload(index: u64, length: usize) -> Vec<u8> {
    let word = (index + 1)
        .wrapping_mul(0x9E37_79B9_7F4A_7C15)
        .to_le_bytes();
    word.into_iter().cycle().take(length).collect()
}

impl Writing {
    fn new(options: DatabaseOptions) -> Self {
        let disk = MemFs::new();
        disk.hold_syncs(true);
        let stage = Stage::on(&disk);
        let database = stage.open_with(options.clone()).unwrap();
        let log = database.log(LOG).unwrap();
        Self {
            disk,
            stage,
            options,
            database,
            log,
            promises: Promises::default(),
            next: 0,
        }
    }

    fn promise(&self, index: Option<u64>) {
        let from = self.disk.position();
        self.promises.lock().unwrap().push((from, index));
    }

    fn append(&mut self, length: usize) {
        let index = self.next;
        self.next += 1;
        let (disk, promises) = (self.disk.clone(), Arc::clone(&self.promises));
        let durable = Box::new(move |result: Result<(), StorageError>| {
            result.unwrap();
            let from = disk.position();
            promises.lock().unwrap().push((from, Some(index)));
        });
        let appended = vec![entry(index, payload(index, length))];
        self.log.append(appended, durable).unwrap();
        self.stage.run();
    }

    /// Writes a record that has no callback.
    fn commit(&mut self) {
        if self.next > 0 {
            self.log.put_committed(position(self.next - 1)).unwrap();
            self.stage.idle();
        }
    }

    /// Discards all entries and their files.
    fn discard(&mut self) {
        self.promise(None);
        self.log.discard_prefix(position(self.next - 1)).unwrap();
        self.database.shared.wal.release_files();
        self.stage.run();
    }

    fn restart(&mut self, is_killed: bool) {
        let shared = &self.database.shared;
        if is_killed {
            shared.wal.stop_jobs();
            drop(lock(&shared.lock).take());
        } else {
            self.database.close().unwrap();
        }
        let stage = Stage::on(&self.disk);
        let database = stage.open_with(self.options.clone()).unwrap();
        let log = database.log(LOG).unwrap();
        std::mem::forget(std::mem::replace(&mut self.database, database));
        self.log = log;
        self.stage = stage;
        // Entries visible after an open count as acknowledged.
        self.promise(self.log.last().map(|last| last.index.get()));
    }

    /// Kills before each disk change and damages the last acknowledged entry. Returns the count.
    fn check(&self) -> usize {
        let promises = self.promises.lock().unwrap();
        let mut damaged = 0;
        for before in 0..=self.disk.position() {
            let reached = promises.iter().take_while(|(from, _)| *from <= before);
            let Some((_, Some(index))) = reached.last() else {
                continue;
            };
            let found = self.open(self.disk.kill_before(before)).unwrap();
            assert!(
                found
                    .entries
                    .iter()
                    .any(|entry| entry.index == LogIndex::new(*index)),
                "entry {index} is gone without damage, killed before change {before}"
            );
            for loses_sector in [false, true] {
                let killed = self.disk.kill_before(before);
                damage(&killed, *index, loses_sector);
                let found = self.open(killed);
                assert!(
                    matches!(found, Err(OpenError::Corruption(_))),
                    "damage to entry {index} passes, killed before change {before}, sector: {loses_sector}: {found:?}"
                );
                damaged += 1;
            }
        }
        damaged
    }

    fn open(&self, disk: MemFs) -> Result<Snapshot, OpenError> {
        let database = Stage::new(Arc::new(disk)).open_with(self.options.clone())?;
        Ok(Snapshot::of(&database.log(LOG).unwrap()))
    }
}

/// Flips a bit of an entry, or loses the sector with its end.
fn damage(disk: &MemFs, index: u64, loses_sector: bool) {
    let needle = payload(index, 24);
    for path in wal_paths(disk) {
        let bytes = disk.read_whole(&path);
        let mut starts = (0..bytes.len()).step_by(8).rev();
        let Some(start) = starts.find(|start| bytes[*start..].starts_with(&needle)) else {
            continue;
        };
        let change = |bytes: &mut Vec<u8>| {
            if loses_sector {
                let sector = start / SECTOR_BYTES * SECTOR_BYTES;
                let end = bytes.len().min(sector + SECTOR_BYTES);
                bytes[sector..end].fill(0);
            } else {
                bytes[start] ^= 1;
            }
        };
        disk.corrupt(&path, change).unwrap();
        return;
    }
    panic!("entry {index} is in no file");
}

#[test]
fn damage_to_the_last_promised_entry_is_found_after_a_kill_at_any_moment() {
    let mut writing = Writing::new(DatabaseOptions {
        wal_file_bytes: 24 << 10,
        ..DatabaseOptions::for_tests()
    });
    for round in 0..60_usize {
        match round % 15 {
            4 | 9 => writing.commit(),
            7 => writing.log.put_vote(&round.to_le_bytes(), must()).unwrap(),
            11 => writing.restart(true),
            13 if round > 30 => writing.discard(),
            14 => writing.restart(false),
            _ => writing.append(24 + 8 * (round * 97 % 500)),
        }
    }
    let damaged = writing.check();
    assert!(damaged > 300, "only {damaged} moments were tried");
}

#[test]
fn damage_is_found_at_any_moment_while_a_long_file_gives_way_to_a_short_one() {
    let mut writing = Writing::new(DatabaseOptions {
        wal_file_bytes: 8 << 20,
        ..DatabaseOptions::for_tests()
    });
    writing.append(1 << 20);
    writing.append(1_000);
    writing.append(3_000);
    let long = writing.database.metrics().wal_files;
    assert_eq!(long, 2, "the first file is short, the second is not");
    writing.discard();
    for length in [100, 5_000, 200] {
        writing.append(length);
    }
    let damaged = writing.check();
    assert!(damaged > 20, "only {damaged} moments were tried");
}

#[test]
fn on_a_full_disk_the_last_sync_is_proved_without_more_space() {
    let disk = MemFs::with_capacity(64 << 10);
    let stage = Stage::on(&disk);
    let options = DatabaseOptions {
        wal_file_bytes: 8 << 10,
        ..DatabaseOptions::for_tests()
    };
    let database = stage.open_with(options.clone()).unwrap();
    let log = database.log(LOG).unwrap();
    log.append_one(0, payload(0, 100));
    stage.run();
    let ballast = disk.create(&directory().join("ballast")).unwrap();
    let left = disk.free_space(directory()).unwrap();
    ballast.allocate(left).unwrap();
    // The entry ends in the file's last sector, so the witness would lie past the end.
    log.append_one(1, payload(1, 5_000));
    stage.run();
    assert_eq!(log.marks().durable.map(|last| last.index.get()), Some(1));
    // Drop all other unsynced data too.
    let cut = disk.crash_before(u64::MAX, &mut EveryCrash::new());
    damage(&cut, 1, false);
    let found = Stage::new(Arc::new(cut)).open_with(options);
    assert!(matches!(found, Err(OpenError::Corruption(_))), "{found:?}");
}
