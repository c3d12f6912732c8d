use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};

use kelp_seams::ManualClock;
use kelp_storage::seams::{Vfs, VfsFile};

use super::speed::IoTime;
use super::*;

mod damage;
mod fault;
mod time;

const DIRECTORY: &str = "/data";

struct Fixture {
    clock: Arc<ManualClock>,
    trace: Trace,
    disk: SimDisk,
}

impl Fixture {
    fn new(seed: u64) -> Self {
        let clock = Arc::new(ManualClock::new());
        let trace = Trace::hashed();
        let (rng, time) = (SimRng::new(seed), Arc::clone(&clock));
        let disk = SimDisk::new(NodeId::new(1), rng, trace.clone(), time);
        disk.create_dir_all(Path::new(DIRECTORY)).unwrap();
        Self { clock, trace, disk }
    }

    fn at(name: &str) -> std::path::PathBuf {
        Path::new(DIRECTORY).join(name)
    }

    /// A file whose bytes and name are durable.
    fn durable(&self, name: &str, bytes: &[u8]) -> Arc<dyn VfsFile> {
        let file = self.disk.create(&Self::at(name)).unwrap();
        file.write_at(bytes, 0).unwrap();
        file.sync_all().unwrap();
        self.disk.sync_dir(Path::new(DIRECTORY)).unwrap();
        file
    }

    fn fail_once(&self, kind: DiskFaultKind, files: &str) {
        self.disk.inject(DiskFault::once(kind, files));
    }

    fn advance(&self, millis: u64) {
        self.clock.advance(Duration::from_millis(millis));
    }
}

/// Overwrites the start of a file with `new`, and syncs it.
fn write_new(file: &dyn VfsFile) {
    file.write_at(b"new", 0).unwrap();
    file.sync_data().unwrap();
}

fn content(disk: &SimDisk, name: &str) -> Option<Vec<u8>> {
    let file = disk.open(&Fixture::at(name)).ok()?;
    let mut bytes = vec![0; usize::try_from(file.len().unwrap()).unwrap()];
    let count = file.read_at(&mut bytes, 0).unwrap();
    assert_eq!(count, bytes.len());
    Some(bytes)
}

fn errno<T>(result: io::Result<T>) -> Option<i32> {
    result.err().and_then(|error| error.raw_os_error())
}

#[test]
fn what_was_synced_survives_any_power_cut() {
    for seed in 0..200 {
        let fixture = Fixture::new(seed);
        let file = fixture.durable("one", &[1; 3_000]);
        file.write_at(&[2; 3_000], 3_000).unwrap();
        let next = fixture.disk.power_cut();
        let found = content(&next, "one").unwrap();
        assert_eq!(&found[..3_000], &[1; 3_000]);
        assert!(found.len() <= 6_000);
        // All that is left is durable: another cut changes nothing.
        assert_eq!(content(&next.power_cut(), "one").unwrap(), found);
    }
}

#[test]
fn un_synced_sectors_names_and_lengths_vanish_in_every_combination() {
    let mut seen = BTreeSet::new();
    let mut counters = DiskCounters::default();
    for seed in 0..1_500 {
        let fixture = Fixture::new(seed);
        let file = fixture.durable("old", &[b'a'; 8_192]);
        fixture.disk.create(&Fixture::at("made")).unwrap();
        fixture
            .disk
            .rename(&Fixture::at("old"), &Fixture::at("new"))
            .unwrap();
        file.write_at(&[b'b'; 8_192], 0).unwrap();
        file.write_at(b"cc", 8_192).unwrap();
        let next = fixture.disk.power_cut();
        let (old, new) = (content(&next, "old"), content(&next, "new"));
        assert_ne!(old.is_some(), new.is_some(), "a rename is atomic");
        let renamed = new.is_some();
        let bytes = old.or(new).unwrap();
        seen.insert((
            renamed,
            content(&next, "made").is_some(),
            bytes[0] == b'b',
            bytes[4_096] == b'b',
            bytes.len() > 8_192,
        ));
        let now = next.counters();
        counters.lossy_power_cuts += now.lossy_power_cuts;
        counters.torn_writes += now.torn_writes;
        counters.empty_growths += now.empty_growths;
        counters.lost_names += now.lost_names;
    }
    assert_eq!(seen.len(), 32, "{seen:?}");
    assert!(counters.lossy_power_cuts > 700);
    assert!(counters.torn_writes > 0 && counters.empty_growths > 0 && counters.lost_names > 0);
}

#[test]
fn a_power_cut_may_leave_zeros_rubbish_or_old_blocks_where_a_file_grew() {
    let mut seen = BTreeSet::new();
    for seed in 0..1_500 {
        let fixture = Fixture::new(seed);
        fixture.durable("gone", &[b'g'; 4_096]);
        fixture.disk.remove(&Fixture::at("gone")).unwrap();
        fixture.disk.sync_dir(Path::new(DIRECTORY)).unwrap();
        let file = fixture.durable("one", b"");
        file.write_at(&[b'w'; 512], 0).unwrap();
        let found = content(&fixture.disk.power_cut(), "one").unwrap();
        let uniform = found.iter().all(|byte| *byte == found[0]);
        seen.insert(match found.first() {
            None => "nothing",
            Some(b'w') if uniform => "written",
            Some(b'g') if uniform => "recycled",
            Some(0) if uniform => "zeros",
            Some(_) => "rubbish",
        });
    }
    assert_eq!(seen.len(), 5, "{seen:?}");
}

#[test]
fn a_killed_process_leaves_what_is_visible_as_little_durable_as_it_was() {
    let fixture = Fixture::new(1);
    let file = fixture.durable("one", b"durable");
    file.write_at(b"visible", 0).unwrap();
    let next = fixture.disk.killed();
    assert_eq!(content(&next, "one").unwrap(), b"visible");
    let cuts = (0..50).map(|_| content(&next.power_cut(), "one").unwrap());
    assert_eq!(cuts.collect::<BTreeSet<_>>().len(), 2);
}

#[test]
fn a_frozen_disk_changes_nothing_and_answers_nothing() {
    let fixture = Fixture::new(1);
    let file = fixture.durable("one", b"before");
    let disk = &fixture.disk;
    let io = disk.begin();
    file.write_at(b"during", 0).unwrap();
    file.sync_data().unwrap();
    let next = disk.killed();
    io.finish();
    let (one, two) = (Fixture::at("one"), Fixture::at("two"));
    assert_eq!(errno(file.write_at(b"after!", 0)), Some(5));
    assert_eq!(errno(file.sync_data()), Some(5));
    assert_eq!(errno(file.sync_all()), Some(5));
    assert_eq!(errno(file.set_len(1)), Some(5));
    assert_eq!(errno(file.allocate(100)), Some(5));
    assert_eq!(errno(file.read_at(&mut [0], 0)), Some(5));
    assert_eq!(errno(file.len()), Some(5));
    assert_eq!(errno(disk.create(&two)), Some(5));
    assert_eq!(errno(disk.open(&one)), Some(5));
    assert_eq!(errno(disk.rename(&one, &two)), Some(5));
    assert_eq!(errno(disk.remove(&one)), Some(5));
    assert_eq!(errno(disk.exists(&one)), Some(5));
    assert_eq!(errno(disk.list(Path::new(DIRECTORY))), Some(5));
    assert_eq!(errno(disk.sync_dir(Path::new(DIRECTORY))), Some(5));
    assert_eq!(errno(disk.lock(&two)), Some(5));
    assert_eq!(errno(disk.free_space(Path::new(DIRECTORY))), Some(5));
    assert_eq!(
        disk.damage(Damage::BitFlip, DamageTarget::Any),
        None,
        "the next boot has the drive"
    );
    assert_eq!(content(&next, "one").unwrap(), b"during");
    assert_eq!(next.list(Path::new(DIRECTORY)).unwrap(), ["one"]);
}

#[test]
fn equal_seeds_give_equal_disks_and_traces() {
    let run = |seed| {
        let fixture = Fixture::new(seed);
        fixture.disk.set_speed(DiskSpeed::FAST);
        fixture.durable("0001.sst", &[7; 16_000]);
        let file = fixture.durable("0002.wal", &[8; 16_000]);
        fixture.fail_once(DiskFaultKind::LostSync, "*.wal");
        file.write_at(&[9; 2_000], 100).unwrap();
        file.sync_data().unwrap_err();
        let io = fixture.disk.begin();
        file.write_at(&[6; 9_000], 15_000).unwrap();
        file.sync_data().unwrap();
        fixture.advance(1);
        drop(io);
        let next = fixture.disk.power_cut();
        next.damage(Damage::BitFlip, DamageTarget::Any);
        next.damage(Damage::Misdirected, DamageTarget::Any);
        let files = ["0001.sst", "0002.wal"].map(|name| content(&next, name));
        (files, fixture.trace.digest(), next.counters())
    };
    assert_eq!(run(3), run(3));
    assert_ne!(run(3).1, run(4).1);
}
