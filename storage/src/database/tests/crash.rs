//! Power loss and process kill at every sync of seeded workloads. Recovery must yield a prefix of
//! the submissions that includes all that were reported durable or visible after an earlier open.

use kelp_seams::Rng;

use super::stage::term;
use super::*;
use crate::crash_driver::{CrashDriver, Crashes, scaled_count, stop_watching, with_seed};
use crate::log::{LogEntry, LogPosition};

const LOGS: usize = 2;
const OWNER: &[u8] = b"owner";
type State = [Snapshot; LOGS];

type Image = crate::crash_driver::Image<State, Facts>;

/// What an open has made durable.
#[derive(Clone, Copy, Default)]
struct Facts {
    boot: u64,
    bound: bool,
}

struct Workload {
    rng: SeededRng,
    disk: MemFs,
    stage: Stage,
    database: Option<Database>,
    driver: CrashDriver<State, Facts>,
    current: State,
    checked: usize,
}

impl Workload {
    /// Continues from a disk that holds `current`.
    fn on(disk: MemFs, current: State, rng: SeededRng) -> Self {
        let driver = CrashDriver::new(current.clone());
        driver.watch(&disk, Crashes::POWER_CUT_AND_KILL, rng.next_u64());
        Self {
            rng,
            stage: Stage::on(&disk),
            disk,
            database: None,
            driver,
            current,
            checked: 0,
        }
    }

    fn below(&self, limit: u64) -> u64 {
        self.rng.next_u64() % limit
    }

    fn log(&mut self, number: usize) -> Log {
        let database = self.database.get_or_insert_with(|| {
            let database = self.stage.open().unwrap();
            let boot = database.raise_boot().unwrap();
            self.driver.with_facts(|facts| facts.boot = boot.get());
            database.bind(OWNER).unwrap();
            self.driver.with_facts(|facts| facts.bound = true);
            database
        });
        database.log_of(u32::try_from(number).unwrap())
    }

    fn submit(&self) {
        self.driver.submit(self.current.clone());
    }

    fn append(&mut self, number: usize) {
        let log = self.log(number);
        let mut index = next_index(&log);
        let mut added = Vec::new();
        for _ in 0..=self.below(3) {
            let bytes_max = if self.below(8) == 0 { 3_000 } else { 200 };
            let mut payload = vec![0; usize::try_from(self.below(bytes_max)).unwrap()];
            self.rng.fill(&mut payload);
            let entry = LogEntry {
                index,
                term: term(self.below(3)),
                payload: payload.into(),
            };
            added.push(entry);
            index = index.next();
        }
        // Each entry is a record of its own; only the last one is known to be durable.
        for entry in &added {
            self.current[number].entries.push(entry.clone());
            self.submit();
        }
        log.append(added, self.driver.callback()).unwrap();
    }

    fn vote(&mut self, number: usize) {
        let log = self.log(number);
        let vote = self.rng.next_u64().to_le_bytes();
        self.current[number].vote = Some(Bytes::copy_from_slice(&vote));
        self.submit();
        log.put_vote(&vote, self.driver.callback()).unwrap();
    }

    fn truncate(&mut self, number: usize) {
        let log = self.log(number);
        let Some(last) = log.last() else { return };
        let from = LogIndex::new(last.index.get().saturating_sub(self.below(3)));
        let entries = &mut self.current[number].entries;
        entries.retain(|entry| entry.index < from);
        self.submit();
        log.truncate_suffix(from).unwrap();
    }

    fn discard(&mut self, number: usize) {
        let log = self.log(number);
        let Some(last) = log.last() else { return };
        let through = if self.below(10) == 0 {
            LogPosition {
                index: LogIndex::new(last.index.get() + 5),
                term: term(9),
            }
        } else {
            log.position(LogIndex::new(
                last.index.get().saturating_sub(self.below(8)),
            ))
            .unwrap_or(last)
        };
        let entries = &mut self.current[number].entries;
        entries.retain(|entry| entry.index > through.index);
        self.current[number].purged = Some(through);
        self.submit();
        log.discard_prefix(through).unwrap();
    }

    fn commit(&mut self, number: usize) {
        let log = self.log(number);
        let Some(last) = log.last() else { return };
        if log.committed() == Some(last) {
            return;
        }
        self.current[number].committed = Some(last);
        self.submit();
        log.put_committed(last).unwrap();
    }

    fn reopen(&mut self) {
        if let Some(database) = self.database.take() {
            database.close().unwrap();
            self.driver.acknowledge(Durability::Always);
        }
    }

    /// Simulates a power loss and continues on the surviving data.
    fn crash(&mut self) {
        let rng = SeededRng::new(self.rng.next_u64());
        let image = self.driver.image(self.disk.crash_clone(&rng), false);
        // The image has no pending writes, so its crash clone is a copy that the open may change.
        let probe = Stage::new(Arc::new(image.disk.crash_clone(&rng)));
        let database = probe.open().unwrap();
        let found = states(&database);
        assert!(image.allows(&found), "the state is no submission");
        let boot = database.boot().get();
        drop(database);
        *self = Self {
            checked: self.checked,
            ..Self::on(image.disk, found, rng)
        };
        let known = Facts {
            boot,
            ..image.facts
        };
        self.driver.with_facts(|facts| *facts = known);
    }

    /// Kills the process, not the machine: what was written stays visible, synced or not.
    fn kill(&mut self) {
        let Some(database) = self.database.take() else {
            return;
        };
        database.shared.wal.stop_jobs();
        drop(lock(&database.shared.lock).take());
        std::mem::forget(database);
        self.stage = Stage::on(&self.disk);
        drop(self.log(0));
        self.check_images();
        let found = states(self.database.as_ref().unwrap());
        let image = self.driver.image(self.disk.clone(), true);
        assert!(image.allows(&found), "the state is no submission");
        // What an open has shown must survive from now on.
        self.current = found;
        self.submit();
        self.driver.acknowledge(Durability::Always);
    }

    /// Checks the disks after all power cuts since the last check.
    fn check_images(&mut self) {
        for image in self.driver.take_images() {
            check(&image, &self.rng);
            self.checked += 1;
        }
    }

    fn act(&mut self) {
        let number = usize::from(self.below(3) == 0);
        match self.below(24) {
            0..10 => self.append(number),
            10..12 => self.vote(number),
            12..14 => self.truncate(number),
            14..17 => self.discard(number),
            17..19 => self.commit(number),
            19 => self.stage.idle(),
            20 => self.reopen(),
            21 => self.crash(),
            22 => self.kill(),
            _ => self.stage.run(),
        }
    }
}

fn next_index(log: &Log) -> LogIndex {
    let last = log.last().or(log.purged());
    last.map_or(LogIndex::new(0), |last| last.index.next())
}

fn states(database: &Database) -> State {
    [0, 1].map(|number| Snapshot::of(&database.log_of(number)))
}

/// The state visible after an open.
#[derive(Debug, PartialEq, Eq)]
struct Visible {
    states: State,
    boot: u64,
    owner: Option<Bytes>,
}

impl Visible {
    fn by(database: &Database) -> Self {
        Self {
            states: states(database),
            boot: database.boot().get(),
            owner: database.owner(),
        }
    }

    /// No less than what was durable, no more than what was submitted.
    fn check(&self, image: &Image) {
        assert!(
            image.allows(&self.states),
            "the state is none of {} submissions, killed: {}",
            image.allowed.len(),
            image.is_kill
        );
        assert!(
            !image.facts.bound || self.owner.as_deref() == Some(OWNER),
            "the owner is lost"
        );
        assert!(self.boot >= image.facts.boot, "the boot count went back");
    }
}

/// Opens the image with power losses during and after recovery, then reopens it and writes.
fn check(image: &Image, rng: &SeededRng) {
    let stage = Stage::on(&image.disk);
    let open = || stage.open().unwrap();
    let (database, during) = Crashes::POWER_CUT.during(&image.disk, rng.next_u64(), open);
    let shown = Visible::by(&database);
    shown.check(image);
    let after = image.disk.crash_clone(rng);
    for disk in during {
        let database = Stage::on(&disk).open().unwrap();
        if image.is_kill {
            // The interrupted open has exposed no state yet.
            Visible::by(&database).check(image);
        } else {
            assert_eq!(Visible::by(&database), shown, "a repair changes nothing");
        }
    }
    let (stage, database) = Stage::opened_on(&after);
    assert_eq!(Visible::by(&database), shown, "what was shown is durable");
    check_writable(&stage, database, shown.states);
}

/// A recovered log accepts and keeps new entries.
fn check_writable(stage: &Stage, database: Database, found: State) {
    let log = database.log_of(0);
    let entry = LogEntry {
        index: next_index(&log),
        term: term(77),
        payload: Bytes::from_static(b"more"),
    };
    log.append(vec![entry.clone()], must()).unwrap();
    stage.run();
    drop((log, database));
    let mut expected = found;
    expected[0].entries.push(entry);
    assert_eq!(
        states(&stage.open().unwrap()),
        expected,
        "the repaired log goes on"
    );
}

fn run(seed: u64) -> usize {
    let mut workload = Workload::on(MemFs::new(), State::default(), SeededRng::new(seed));
    for _ in 0..120 {
        workload.act();
        workload.check_images();
    }
    assert!(workload.disk.exists(directory()).unwrap());
    stop_watching(&workload.disk);
    workload.reopen();
    workload.log(0);
    assert_eq!(
        states(workload.database.as_ref().unwrap()),
        workload.current
    );
    workload.checked
}

#[test]
fn a_power_cut_or_kill_at_any_sync_leaves_a_prefix_with_all_that_was_durable_or_shown() {
    let seeds = scaled_count(8);
    let checked: usize = (0..seeds).map(|seed| with_seed(seed, run)).sum();
    assert!(
        checked as u64 > 125 * seeds,
        "only {checked} crashes were tried"
    );
}

#[test]
fn files_filled_by_records_nobody_waits_for_are_durable_before_the_next_one() {
    let disk = MemFs::new();
    let (stage, database) = Stage::opened_on(&disk);
    let log = database.log_of(0);
    let rng = SeededRng::new(3);
    for index in 0..100 {
        log.put_committed(position(index)).unwrap();
        stage.idle();
        let image = Stage::new(Arc::new(disk.crash_clone(&rng)));
        let recovered = image.open().unwrap().log_of(0);
        let found = recovered.committed();
        assert!(found.is_none_or(|found| found.index <= LogIndex::new(index)));
    }
    assert!(database.metrics().wal_files > 1);
}
