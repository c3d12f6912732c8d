//! A scripted writer that records every state that a reader may see.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;

use crate::database::tests::stage::Stage;
use crate::disk::vfs::Vfs;
use crate::{
    AtomicBatch, Database, DatabaseOptions, Direction, Durability, Keyspace, ReadOnlyDatabase,
    StorageError, WriteBatch, WriteOptions,
};

/// The values by keyspace and key.
pub(super) type Model = BTreeMap<(String, Bytes), Bytes>;

/// The states of the writer in order. The last one may still be in flight.
#[derive(Default)]
pub(super) struct History {
    states: Vec<Model>,
    /// The index of the last state whose call has returned.
    pub(super) acknowledged: usize,
}

impl History {
    /// The index of the state that `reader` has, which must be `oldest` or a later one.
    pub(super) fn find(&self, reader: &ReadOnlyDatabase, oldest: usize) -> usize {
        let found = dump(reader).unwrap();
        let later = self.states[oldest..]
            .iter()
            .position(|state| *state == found);
        oldest + later.unwrap_or_else(|| panic!("no state from {oldest} on is {found:?}"))
    }
}

pub(super) fn dump(reader: &ReadOnlyDatabase) -> Result<Model, StorageError> {
    let mut model = Model::new();
    for name in reader.keyspaces() {
        let view = reader.view(name).unwrap();
        for entry in view.scan_all(Direction::Forward) {
            let (key, value) = entry?;
            assert_eq!(view.get(&key)?.as_ref(), Some(&value));
            model.insert((name.to_owned(), key), value);
        }
    }
    Ok(model)
}

pub(super) struct Writer {
    pub(super) stage: Stage,
    pub(super) database: Database,
    pub(super) history: Arc<Mutex<History>>,
    options: DatabaseOptions,
    steps: usize,
}

impl Writer {
    /// A writer that starts new log files and manifests all the time.
    pub(super) fn new(vfs: impl Vfs) -> Self {
        let options = DatabaseOptions {
            manifest_bytes: 1,
            wal_bytes_max: 4 << 10,
            ..DatabaseOptions::for_tests()
        };
        Self::with(vfs, options)
    }

    pub(super) fn with(vfs: impl Vfs, options: DatabaseOptions) -> Self {
        let stage = Stage::new(Arc::new(vfs));
        let history = History {
            states: vec![Model::new()],
            acknowledged: 0,
        };
        Self {
            database: stage.open_with(options.clone()).unwrap(),
            stage,
            history: Arc::new(Mutex::new(history)),
            options,
            steps: 0,
        }
    }

    /// Does the next `count` steps of a script that has every kind of change.
    pub(super) fn run(&mut self, count: usize) {
        for _ in 0..count {
            match self.steps % 23 {
                3 | 12 => self.flush("a"),
                6 => self.ingest("a"),
                9 => self.flush("b"),
                14 => self.delete_range("b"),
                16 => self.restart(),
                17 => self.empty("a", || self.keyspace("a").clear().unwrap()),
                21 => self.empty("b", || assert!(self.database.drop_keyspace("b").unwrap())),
                19 => self.replace("b", "a"),
                step if step % 4 == 0 => self.write(Durability::Always),
                _ => self.write(Durability::Os),
            }
            self.stage.run();
            self.steps += 1;
        }
    }

    /// Writes one batch to two keyspaces.
    pub(super) fn write(&self, durability: Durability) {
        let (key, value) = self.next_entry();
        let mut batch = AtomicBatch::new();
        for name in ["a", "b"] {
            batch.put(&self.keyspace(name), key.clone(), value.clone());
        }
        let entries = ["a", "b"].map(|name| ((name.into(), key.clone()), value.clone()));
        let options = WriteOptions::new(durability);
        self.record(
            |model| model.extend(entries),
            || drop(self.database.write(batch, options).unwrap()),
        );
    }

    pub(super) fn flush(&self, name: &str) {
        self.keyspace(name).flush();
        self.stage.run();
    }

    pub(super) fn restart(&mut self) {
        self.database.close().unwrap();
        self.reopen();
    }

    pub(super) fn reopen(&mut self) {
        self.database = self.stage.open_with(self.options.clone()).unwrap();
    }

    pub(super) fn keyspace(&self, name: &str) -> Keyspace {
        self.database.keyspace(name).unwrap()
    }

    /// Overwrites the key of the last batch without the log.
    fn ingest(&self, name: &str) {
        self.flush(name);
        let key = key(self.history.lock().unwrap().acknowledged);
        let (_, value) = self.next_entry();
        let mut ingest = self.database.ingest(&self.keyspace(name)).unwrap();
        ingest.add(&key, &value).unwrap();
        self.record(
            |model| drop(model.insert((name.into(), key), value)),
            || ingest.finish().unwrap(),
        );
    }

    fn delete_range(&self, name: &str) {
        let mut batch = WriteBatch::new();
        batch.delete_range(key(1), key(4));
        let range = (name.to_owned(), key(1))..(name.to_owned(), key(4));
        self.record(
            |model| model.retain(|place, _| !range.contains(place)),
            || drop(self.keyspace(name).write(batch).unwrap()),
        );
    }

    fn empty(&self, name: &str, act: impl FnOnce()) {
        self.record(|model| model.retain(|(other, _), _| other != name), act);
    }

    /// Installs a copy of `source` as keyspace `name`, which gets a new ID.
    fn replace(&self, name: &str, source: &str) {
        self.flush(source);
        let (pinned, keyspace) = (self.keyspace(source).pin(), self.keyspace(name));
        let mut staging = self
            .database
            .stage(&keyspace, &pinned.description())
            .unwrap();
        for file in 0..pinned.file_count() {
            let bytes = pinned.read(file, 0, usize::MAX).unwrap();
            staging.write(file, 0, &bytes).unwrap();
        }
        let staged = staging.finish().unwrap();
        let copy = |model: &mut Model| {
            model.retain(|(other, _), _| other != name);
            let copied = model
                .clone()
                .into_iter()
                .filter(|((other, _), _)| other == source);
            model.extend(copied.map(|((_, key), value)| ((name.into(), key), value)));
        };
        self.record(copy, || {
            keyspace.install(staged, Box::new(Result::unwrap));
            self.stage.run();
        });
    }

    fn next_entry(&self) -> (Bytes, Bytes) {
        let number = self.history.lock().unwrap().states.len();
        (key(number), format!("{number:060}").into())
    }

    fn record(&self, change: impl FnOnce(&mut Model), act: impl FnOnce()) {
        let mut history = self.history.lock().unwrap();
        let mut next = history.states.last().unwrap().clone();
        change(&mut next);
        history.states.push(next);
        drop(history);
        act();
        self.history.lock().unwrap().acknowledged += 1;
    }
}

pub(super) fn key(number: usize) -> Bytes {
    format!("key {}", number % 7).into()
}
