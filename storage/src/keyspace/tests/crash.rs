//! Power loss and process kill at every sync of seeded writes to two logged keyspaces. Both must
//! recover to the same batch and keep every durability guarantee.

use std::collections::BTreeMap;
use std::time::Duration;

use kelp_seams::Rng;

use super::*;
use crate::crash_driver::{CrashDriver, Crashes, seed_count, with_seed};
use crate::keyspace::write::views;

const NAMES: [&str; 2] = ["left", "right"];

type Content = [BTreeMap<Bytes, Bytes>; 2];

struct Workload {
    rng: SeededRng,
    stage: Stage,
    database: Database,
    keyspaces: [Keyspace; 2],
    driver: CrashDriver<Content>,
}

fn content(database: &Database) -> Content {
    let keyspaces = NAMES.map(|name| database.keyspace(name).unwrap());
    let views = views(&[&keyspaces[0], &keyspaces[1]]);
    let [left, right] = views.try_into().unwrap();
    [left, right].map(|view| {
        let forward = scan(&view, Direction::Forward);
        let mut reverse = scan(&view, Direction::Reverse);
        reverse.reverse();
        assert!(forward == reverse, "both directions see the same");
        forward.into_iter().collect()
    })
}

impl Workload {
    fn new(seed: u64) -> Self {
        let disk = MemFs::new();
        let rng = SeededRng::new(seed);
        let driver = CrashDriver::new(Content::default());
        driver.watch(&disk, Crashes::POWER_CUT_AND_KILL, rng.next_u64());
        let stage = Stage::new(Arc::new(disk));
        let database = stage.open().unwrap();
        let keyspaces = NAMES.map(|name| database.keyspace(name).unwrap());
        Self {
            rng,
            stage,
            database,
            keyspaces,
            driver,
        }
    }

    fn below(&self, limit: u64) -> u64 {
        self.rng.next_u64() % limit
    }

    fn write(&self) {
        let mut state = self.driver.last();
        let mut batch = AtomicBatch::new();
        for _ in 0..=self.below(6) {
            let side = usize::from(self.below(2) == 0);
            let key = Bytes::from(vec![b'k'; usize::try_from(self.below(12)).unwrap()]);
            let keyspace = &self.keyspaces[side];
            if self.below(4) == 0 {
                batch.delete(keyspace, key.clone());
                state[side].remove(&key);
            } else {
                let length_max = if self.below(10) == 0 { 3_000 } else { 60 };
                let length = usize::try_from(self.below(length_max)).unwrap();
                let value = Bytes::from(vec![u8::try_from(self.below(256)).unwrap(); length]);
                batch.put(keyspace, key.clone(), value.clone());
                state[side].insert(key, value);
            }
        }
        let durability = [
            Durability::Buffered,
            Durability::Os,
            Durability::Always,
            Durability::Interval(Duration::from_millis(5)),
        ][usize::try_from(self.below(4)).unwrap()];
        self.driver.submit(state);
        let written = self.database.write(batch, WriteOptions::new(durability));
        written.unwrap();
        self.driver.acknowledge(durability);
    }

    fn step(&self) {
        match self.below(12) {
            0 => self.keyspaces[usize::from(self.below(2) == 0)].flush(),
            1 => self.stage.run(),
            2 => self.stage.idle(),
            3 => {
                for _ in 0..self.below(8) {
                    self.stage.executor.step_one();
                }
            }
            _ => self.write(),
        }
        if self.keyspaces.iter().any(|keyspace| !keyspace.has_room()) {
            self.stage.run();
        }
        self.check_images();
    }

    fn check_images(&self) {
        for image in self.driver.take_images() {
            let shown = check(&image.disk, &image.allowed);
            // Data visible after an open must survive the next crash.
            check(&image.disk.crash_clone(&self.rng), &image.allowed[shown..]);
        }
    }
}

/// Opens the disk and returns the index of the recovered state in `allowed`.
fn check(disk: &MemFs, allowed: &[Arc<Content>]) -> usize {
    let stage = Stage::on(disk);
    let found = content(&stage.open().unwrap());
    // The latest one that is equal: a batch may change nothing.
    let at = allowed.iter().rposition(|state| **state == found);
    at.expect("the content is that after an allowed batch")
}

/// Returns the number of images checked.
fn run(seed: u64) -> usize {
    let workload = Workload::new(seed);
    for _ in 0..60 {
        workload.step();
    }
    workload.database.close().unwrap();
    let found = content(&workload.stage.open().unwrap());
    assert!(found == workload.driver.last(), "a close keeps all batches");
    workload.driver.taken_count()
}

#[test]
fn a_crash_leaves_what_was_after_some_batch() {
    let seeds = seed_count();
    let images: usize = (0..seeds).map(|seed| with_seed(seed, run)).sum();
    assert!(images as u64 > 50 * seeds, "only {images} crashes");
}
