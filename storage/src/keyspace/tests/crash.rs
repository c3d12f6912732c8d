//! Power loss and process kill at every sync of seeded writes to two logged keyspaces. Both must
//! recover to the same batch and keep every durability guarantee.

use std::collections::BTreeMap;
use std::time::Duration;

use kelp_seams::Rng;

use super::*;
use crate::base::durability::Durability;

const NAMES: [&str; 2] = ["left", "right"];

type Content = [BTreeMap<Bytes, Bytes>; 2];

/// The content after each batch, and how many of them are safe.
#[derive(Clone, Default)]
struct History {
    states: Vec<Content>,
    /// How many must survive a kill.
    written: usize,
    /// How many must survive a power loss.
    synced: usize,
}

struct Image {
    disk: MemFs,
    written_at_least: usize,
    written_at_most: usize,
}

struct Workload {
    rng: SeededRng,
    stage: Stage,
    database: Database,
    keyspaces: [Keyspace; 2],
    history: Arc<Mutex<History>>,
    images: Arc<Mutex<Vec<Image>>>,
    seen: usize,
}

fn content(database: &Database) -> Content {
    let keyspaces = NAMES.map(|name| database.keyspace(name).unwrap());
    let views = database.views(&[&keyspaces[0], &keyspaces[1]]);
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
        let history = History {
            states: vec![Content::default()],
            ..History::default()
        };
        let history = Arc::new(Mutex::new(history));
        let images = Arc::<Mutex<Vec<Image>>>::default();
        let crashes = SeededRng::new(rng.next_u64());
        let (known, taken) = (Arc::clone(&history), Arc::clone(&images));
        disk.on_sync(Arc::new(move |_, disk: &MemFs| {
            let known = known.lock().unwrap();
            let mut taken = taken.lock().unwrap();
            let disks = [
                (disk.crash_clone(&crashes), known.synced),
                (disk.kill_clone(), known.written),
            ];
            taken.extend(disks.map(|(disk, written_at_least)| Image {
                disk,
                written_at_least,
                // The batch in flight is not in the history yet.
                written_at_most: known.states.len(),
            }));
        }));
        let stage = Stage::new(Arc::new(disk));
        let database = stage.open().unwrap();
        let keyspaces = NAMES.map(|name| database.keyspace(name).unwrap());
        Self {
            rng,
            stage,
            database,
            keyspaces,
            history,
            images,
            seen: 0,
        }
    }

    fn below(&self, limit: u64) -> u64 {
        self.rng.next_u64() % limit
    }

    fn write(&self) {
        let mut state = self.history.lock().unwrap().states.last().unwrap().clone();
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
        // An image that is taken during the write may have it.
        self.history.lock().unwrap().states.push(state);
        let written = self.database.write(batch, WriteOptions::new(durability));
        written.unwrap();
        let mut history = self.history.lock().unwrap();
        let count = history.states.len() - 1;
        match durability {
            Durability::Buffered => {}
            Durability::Os | Durability::Interval(_) => history.written = count,
            Durability::Always => (history.written, history.synced) = (count, count),
        }
    }

    fn step(&mut self) {
        match self.below(12) {
            0 => self.keyspaces[usize::from(self.below(2) == 0)].flush(),
            1 => drop(self.stage.executor.run_until_idle()),
            2 => self.stage.idle(),
            3 => {
                for _ in 0..self.below(8) {
                    self.stage.executor.step_one();
                }
            }
            _ => self.write(),
        }
        if self.keyspaces.iter().any(|keyspace| !keyspace.has_room()) {
            self.stage.executor.run_until_idle();
        }
        self.check_images();
    }

    fn check_images(&mut self) {
        let images = std::mem::take(&mut *self.images.lock().unwrap());
        for image in images {
            self.seen += 1;
            let states = &self.history.lock().unwrap().states;
            let first = check(&image, states, image.written_at_least);
            // Data visible after an open must survive the next crash.
            let next = Image {
                disk: image.disk.crash_clone(&self.rng),
                ..image
            };
            check(&next, states, first);
        }
    }
}

/// Opens the disk and returns the index of the recovered state.
fn check(image: &Image, states: &[Content], at_least: usize) -> usize {
    let stage = Stage::new(Arc::new(image.disk.clone()));
    let found = content(&stage.open().unwrap());
    let possible = at_least..states.len().min(image.written_at_most);
    // The latest one that is equal: a batch may change nothing.
    let at = possible.clone().rev().find(|at| states[*at] == found);
    at.unwrap_or_else(|| {
        let elsewhere = states.iter().rposition(|state| *state == found);
        panic!("the content is that after batch {elsewhere:?}, not one of {possible:?}")
    })
}

#[test]
fn a_crash_leaves_what_was_after_some_batch() {
    let mut images = 0;
    for seed in 0..40 {
        let mut workload = Workload::new(seed);
        for _ in 0..60 {
            workload.step();
        }
        images += workload.seen;
        workload.database.close();
        let expected = workload
            .history
            .lock()
            .unwrap()
            .states
            .last()
            .unwrap()
            .clone();
        assert!(
            content(&workload.stage.open().unwrap()) == expected,
            "seed {seed}"
        );
    }
    assert!(images > 2_000, "only {images} crashes");
}
