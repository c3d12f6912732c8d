//! Seeded operations on keyspaces and logs, and a model of their effects.

use kelp_seams::Rng;

use super::shorthand::scan;
use super::*;
use crate::keyspace::read_view::ReadView;
use crate::keyspace::write::views;

const KEYS: u64 = 150;
const VALUE_BYTES_MAX: u64 = 120;

pub(super) type Rows = BTreeMap<Bytes, Bytes>;

/// The model's state between two operations.
#[derive(Clone, Debug, Default)]
pub(super) struct State {
    rows: [BTreeMap<Bytes, Value>; 2],
    log: Snapshot,
}

/// A value and its expiry time, if any.
#[derive(Clone, Debug)]
struct Value(Bytes, Option<WallMillis>);

/// The contents read from a database at `time`.
#[derive(Debug)]
pub(super) struct Contents {
    time: WallMillis,
    rows: [Rows; 2],
    log: Snapshot,
}

#[derive(Clone, Debug)]
pub(super) enum Operation {
    Write(usize, Vec<Change>, Durability),
    /// Puts over both keyspaces.
    WriteBoth([(Bytes, Bytes); 2], Durability),
    Ingest(usize, Rows),
    Flush(usize),
    /// Of a store, into a new file.
    Rewrite(usize),
    /// Into a directory with this name.
    Checkpoint(PathBuf),
    Append(Bytes),
    /// Does nothing if there is nothing to remove.
    TruncateLog,
    DiscardLog,
}

#[derive(Clone, Debug)]
pub(super) enum Change {
    Put(Bytes, Bytes),
    PutUntil(Bytes, Bytes, WallMillis),
    Delete(Bytes),
    DeleteRange(Bytes, Bytes),
}

impl Operation {
    pub(super) fn random(rng: &SeededRng) -> Self {
        let below = |limit: u64| rng.next_u64() % limit;
        let key = || Bytes::from(format!("{:03}", below(KEYS)));
        let value = || Bytes::from(vec![b'v'; usize::try_from(below(VALUE_BYTES_MAX)).unwrap()]);
        let number = || usize::from(below(2) == 0);
        let durability = match below(8) {
            0 => Durability::Buffered,
            1..=3 => Durability::Os,
            4 => Durability::Interval(Duration::from_millis(5)),
            _ => Durability::Always,
        };
        match below(20) {
            0 if below(2) == 0 => Self::Checkpoint(format!("/copy-{}", rng.next_u64()).into()),
            0 => Self::Flush(number()),
            1 => Self::Ingest(number(), (0..below(30)).map(|_| (key(), value())).collect()),
            2 => Self::TruncateLog,
            3 => Self::DiscardLog,
            4..=6 => Self::Append(value()),
            7..=9 => Self::WriteBoth([(key(), value()), (key(), value())], durability),
            _ => {
                let change = |_| match below(10) {
                    0 => {
                        let (one, other) = (key(), key());
                        Change::DeleteRange(one.clone().min(other.clone()), one.max(other))
                    }
                    1 | 2 => Change::Delete(key()),
                    // Clocks begin at zero, and an operation takes 20 ms.
                    3 | 4 => Change::PutUntil(key(), value(), WallMillis::new(1 << below(14))),
                    _ => Change::Put(key(), value()),
                };
                let changes = (0..=below(6)).map(change).collect();
                Self::Write(number(), changes, durability)
            }
        }
    }

    /// Applies the operation to the model.
    pub(super) fn apply(&self, state: &mut State) {
        match self {
            Self::Write(number, changes, _) => {
                let rows = &mut state.rows[*number];
                for change in changes {
                    match change {
                        Change::Put(key, value) => {
                            drop(rows.insert(key.clone(), Value(value.clone(), None)));
                        }
                        Change::PutUntil(key, value, end) => {
                            drop(rows.insert(key.clone(), Value(value.clone(), Some(*end))));
                        }
                        Change::Delete(key) => drop(rows.remove(key)),
                        Change::DeleteRange(start, end) => {
                            rows.retain(|key, _| key < start || key >= end);
                        }
                    }
                }
            }
            Self::WriteBoth(puts, _) => {
                for (rows, (key, value)) in state.rows.iter_mut().zip(puts) {
                    rows.insert(key.clone(), Value(value.clone(), None));
                }
            }
            Self::Ingest(number, loaded) => {
                let loaded = loaded.clone().into_iter();
                state.rows[*number].extend(loaded.map(|(key, value)| (key, Value(value, None))));
            }
            Self::Flush(_) | Self::Rewrite(_) | Self::Checkpoint(_) => {}
            Self::Append(payload) => {
                let log = &mut state.log;
                let last = log.entries.last().map(|entry| entry.index);
                let last = last.or(log.purged.map(|purged| purged.index));
                let next = last.map_or(0, |last| last.get() + 1);
                log.entries.push(entry(next, payload.clone()));
            }
            Self::TruncateLog => drop(state.log.entries.pop()),
            Self::DiscardLog => {
                if !state.log.entries.is_empty() {
                    let first = state.log.entries.remove(0);
                    state.log.purged = Some(first.position());
                }
            }
        }
    }

    /// The guarantee that holds once the operation has returned.
    pub(super) fn durability(&self) -> Durability {
        match self {
            Self::Write(_, _, durability) | Self::WriteBoth(_, durability) => *durability,
            Self::Ingest(_, loaded) if !loaded.is_empty() => Durability::Always,
            _ => Durability::Buffered,
        }
    }
}

/// The database under test and its handles.
pub(super) struct Subject {
    pub(super) database: Database,
    keyspaces: [Keyspace; 2],
    log: Log,
}

impl Subject {
    #[track_caller]
    pub(super) fn open(stage: &Stage, options: &DatabaseOptions, kinds: Kinds) -> Self {
        Self::try_open(stage, options, kinds).expect("the disk works")
    }

    /// Returns `None` if the disk fails.
    pub(super) fn try_open(stage: &Stage, options: &DatabaseOptions, kinds: Kinds) -> Option<Self> {
        Self::of(stage.open_with(options.clone()).ok()?, kinds.options())
    }

    /// Opens the two keyspaces, or creates them with these options.
    pub(super) fn of(database: Database, keyspaces: [KeyspaceOptions; 2]) -> Option<Self> {
        let keyspaces = [
            database.keyspace_with("first", keyspaces[0]).ok()?,
            database.keyspace_with("second", keyspaces[1]).ok()?,
        ];
        let log = database.log(LogNumber::new(1)).ok()?;
        Some(Self {
            database,
            keyspaces,
            log,
        })
    }

    /// The contents of a checkpoint.
    pub(super) fn copied(stage: &Stage, target: &Path, kinds: Kinds) -> Contents {
        let options = DatabaseOptions::for_tests();
        let database = Database::open(target, options, stage.seams.clone());
        let copy = database.ok();
        let copy = copy.and_then(|database| Self::of(database, kinds.options()));
        let copy = copy.expect("a checkpoint opens");
        let found = copy.state();
        stage.idle();
        copy.database.close().unwrap();
        found
    }

    pub(super) fn state(&self) -> Contents {
        let time = self.database.now();
        let rows = views(&[&self.keyspaces[0], &self.keyspaces[1]]);
        let rows = rows.iter().zip(&self.keyspaces);
        let rows = rows.map(|(view, keyspace)| rows_of(view, keyspace.kind()));
        Contents {
            time,
            rows: rows.collect::<Vec<_>>().try_into().unwrap(),
            log: Snapshot::of(&self.log),
        }
    }

    /// Does one operation, which must succeed.
    #[track_caller]
    pub(super) fn run(&self, stage: &Stage, operation: &Operation) {
        self.attempt(stage, operation).unwrap();
    }

    /// Runs one operation. Jobs run before it, and during it only for an ingest.
    pub(super) fn attempt(&self, stage: &Stage, operation: &Operation) -> Result<(), StorageError> {
        let wait = |durability| WriteOptions {
            durability,
            no_stall: true,
        };
        match operation {
            Operation::Write(number, changes, durability) => {
                let mut batch = WriteBatch::new();
                for change in changes.clone() {
                    match change {
                        Change::Put(key, value) => batch.put(key, value),
                        Change::PutUntil(key, value, end) => batch.put_until(key, &value, end),
                        Change::Delete(key) => batch.delete(key),
                        Change::DeleteRange(start, end) => batch.delete_range(start, end),
                    }
                }
                let keyspace = &self.keyspaces[*number];
                keyspace.write_with(batch, wait(*durability))?;
            }
            Operation::WriteBoth(puts, durability) => {
                let mut batch = AtomicBatch::new();
                for (keyspace, (key, value)) in self.keyspaces.iter().zip(puts.clone()) {
                    batch.put(keyspace, key, value);
                }
                self.database.write(batch, wait(*durability))?;
            }
            Operation::Ingest(number, loaded) => {
                let keyspace = &self.keyspaces[*number];
                stage.flush(keyspace);
                if keyspace.memtable_usage().entries > 0 {
                    // The ingest would wait for a flush that fails.
                    return Err(StorageError::Stalled);
                }
                let mut ingest = self.database.ingest(keyspace)?;
                for (key, value) in loaded {
                    ingest.add(key, value)?;
                }
                ingest.finish()?;
            }
            Operation::Flush(number) => self.keyspaces[*number].flush(),
            Operation::Rewrite(number) => drop(self.keyspaces[*number].request_compaction()),
            Operation::Checkpoint(target) => {
                // Queued records may need a file that a job creates.
                stage.idle();
                self.database.checkpoint_to(target)?;
            }
            Operation::Append(payload) => {
                let last = self.log.last().or(self.log.purged());
                let next = last.map_or(0, |last| last.index.get() + 1);
                let entries = vec![entry(next, payload.clone())];
                self.log.append(entries, Box::new(|_| ()))?;
            }
            Operation::TruncateLog => {
                if let Some(last) = self.log.last() {
                    self.log.truncate_suffix(last.index)?;
                }
            }
            Operation::DiscardLog => {
                if let Some(first) = self.log.first() {
                    self.log.discard_prefix(position(first.index.get()))?;
                }
            }
        }
        Ok(())
    }
}

/// Reads all entries in each way that the kind has, and expects the same from each.
pub(super) fn rows_of(view: &ReadView, kind: KeyspaceKind) -> Rows {
    let mut walked: Vec<_> = view.walk().map(Result::unwrap).collect();
    if kind == KeyspaceKind::Hash {
        walked.sort();
    } else {
        assert!(walked.iter().rev().eq(&scan(view, Direction::Reverse)));
    }
    assert!(walked.is_sorted_by(|left, right| left.0 < right.0));
    if kind != KeyspaceKind::Lsm {
        for (key, value) in &walked {
            assert_eq!(view.get(key).unwrap().as_ref(), Some(value));
        }
    }
    walked.into_iter().collect()
}

/// The kinds of the two keyspaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Kinds(pub(super) [KeyspaceKind; 2]);

impl Kinds {
    pub(super) const LSM: Self = Self([KeyspaceKind::Lsm; 2]);

    /// A tree and a hash keyspace, in an order that depends on `seed`.
    pub(super) fn stores(seed: u64) -> Self {
        let mut kinds = [KeyspaceKind::Tree, KeyspaceKind::Hash];
        kinds.rotate_left(usize::from(seed % 2 == 1));
        Self(kinds)
    }

    /// LSM keyspaces get one of each style.
    pub(super) fn options(self) -> [KeyspaceOptions; 2] {
        let tiered = KeyspaceOptions::from(self.0[1]).with_style(CompactionStyle::SizeTiered);
        [self.0[0].into(), tiered]
    }

    /// A random operation that the keyspaces support.
    pub(super) fn random(self, rng: &SeededRng) -> Operation {
        match Operation::random(rng) {
            Operation::Ingest(number, _) if self.0[number] != KeyspaceKind::Lsm => {
                Operation::Rewrite(number)
            }
            Operation::Write(number, changes, durability)
                if self.0[number] == KeyspaceKind::Hash =>
            {
                let changes = changes.into_iter().map(|change| match change {
                    Change::DeleteRange(start, _) => Change::Delete(start),
                    other => other,
                });
                Operation::Write(number, changes.collect(), durability)
            }
            other => other,
        }
    }
}

impl State {
    /// The rows that have not expired by `time`.
    fn rows_at(&self, time: WallMillis) -> [Rows; 2] {
        self.rows.each_ref().map(|rows| {
            let rows = rows.iter();
            let left = rows.filter(|(_, Value(_, end))| end.is_none_or(|end| time < end));
            left.map(|(key, Value(value, _))| (key.clone(), value.clone()))
                .collect()
        })
    }
}

impl Contents {
    /// Whether the contents match `state` at the time of the read.
    pub(super) fn is(&self, state: &State) -> bool {
        self.log == state.log && self.rows == state.rows_at(self.time)
    }

    /// Panics with the difference from `expected`, if any.
    #[track_caller]
    pub(super) fn check(&self, expected: &State, context: &str) {
        for (found, expected) in self.rows.iter().zip(&expected.rows_at(self.time)) {
            let differs = |(key, value): &(&Bytes, &Bytes)| expected.get(*key) != Some(*value);
            let added: Vec<_> = found.iter().filter(differs).collect();
            let differs = |(key, value): &(&Bytes, &Bytes)| found.get(*key) != Some(*value);
            let lost: Vec<_> = expected.iter().filter(differs).collect();
            assert!(
                added.is_empty() && lost.is_empty(),
                "{context}: {added:?} instead of {lost:?}"
            );
        }
        assert_eq!(self.log, expected.log, "{context}");
    }
}
