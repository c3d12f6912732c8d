//! Real threads and files: readers see complete batches during flushes and compactions.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};

use bytes::Bytes;
use kelp_seams::{BlockingWork, Executor, Job, JobHandle, Rng, SeededRng, blocking};

use super::database::{MANY_CORES, options};
use crate::base::direction::Direction;
use crate::database::Database;
use crate::database::tests::stage::real_seams;
use crate::entries::batch::WriteBatch;
use crate::keyspace::Keyspace;

const ACCOUNTS: u64 = 300;
const START: u64 = 1_000;
const TRANSFERS: u64 = 3_000;

fn name(account: u64) -> Bytes {
    Bytes::from(format!("account {account:04}"))
}

fn amount(value: &[u8]) -> u64 {
    u64::from_le_bytes(value[..8].try_into().unwrap())
}

fn set(batch: &mut WriteBatch, account: u64, amount: u64) {
    // Empty accounts are deleted.
    if amount == 0 {
        batch.delete(name(account));
    } else {
        batch.put(name(account), [amount.to_le_bytes(), [7; 8]].concat());
    }
}

/// Runs all transfers between accounts.
fn transfer(keyspace: &Keyspace) {
    let rng = SeededRng::new(5);
    let (wake, woken) = mpsc::channel();
    for _ in 0..TRANSFERS {
        let (from, to) = (rng.next_u64() % ACCOUNTS, rng.next_u64() % ACCOUNTS);
        let view = keyspace.view();
        let held = |account| {
            view.get(&name(account))
                .unwrap()
                .map_or(0, |value| amount(&value))
        };
        let (left, right) = (held(from), held(to));
        let moved = left.min(rng.next_u64() % 2_000);
        if from != to {
            let mut batch = WriteBatch::new();
            set(&mut batch, from, left - moved);
            set(&mut batch, to, right + moved);
            keyspace.write(batch).unwrap();
        }
        let wake = wake.clone();
        keyspace.on_room(Box::new(move || wake.send(()).unwrap()));
        woken.recv().unwrap();
    }
}

/// Sums all accounts in alternating directions until stopped. Returns the number of scans.
fn audit(keyspace: &Keyspace, stop: &AtomicBool) -> u64 {
    let mut audits = 0;
    while !stop.load(Ordering::Relaxed) {
        let direction = [Direction::Forward, Direction::Reverse][usize::from(audits % 2 == 1)];
        let range = keyspace.view().scan_all(direction);
        let sum: u64 = range.map(|entry| amount(&entry.unwrap().1)).sum();
        assert_eq!(sum, ACCOUNTS * START);
        audits += 1;
    }
    audits
}

/// Real threads, and the given count of cores on any machine.
struct WithCores(Arc<dyn Executor>, usize);

impl Executor for WithCores {
    fn spawn(&self, name: &str, job: Box<dyn Job>) -> JobHandle {
        self.0.spawn(name, job)
    }

    fn core_count(&self) -> usize {
        self.1
    }

    fn run_blocking(&self, work: BlockingWork) {
        self.0.run_blocking(work);
    }
}

#[test]
fn scans_see_whole_batches_while_tables_are_flushed_and_compacted() {
    transfer_and_audit(1);
}

#[test]
fn scans_see_whole_batches_while_key_ranges_are_merged_side_by_side() {
    transfer_and_audit(MANY_CORES);
}

fn transfer_and_audit(core_count: usize) {
    let directory = tempfile::tempdir().unwrap();
    let mut seams = real_seams();
    seams.executor = Arc::new(WithCores(seams.executor, core_count));
    let executor = Arc::clone(&seams.executor);
    let database = Database::open(directory.path(), options(), seams)
        .unwrap()
        .unsynced();
    let keyspace = database.unlogged_keyspace("bank").unwrap();
    let mut batch = WriteBatch::new();
    for account in 0..ACCOUNTS {
        set(&mut batch, account, START);
    }
    keyspace.write(batch).unwrap();
    let stop = Arc::new(AtomicBool::new(false));
    let (sender, audits) = mpsc::channel();
    for _ in 0..2 {
        let (sender, keyspace, stop) = (sender.clone(), keyspace.clone(), Arc::clone(&stop));
        drop(blocking(&*executor, move || {
            sender.send(audit(&keyspace, &stop)).unwrap();
        }));
    }
    transfer(&keyspace);
    stop.store(true, Ordering::Relaxed);
    assert!(audits.recv().unwrap() + audits.recv().unwrap() > 0);
    assert!(database.metrics().compactions > 10);
    assert_eq!(database.metrics().compaction_failures, 0);
}
