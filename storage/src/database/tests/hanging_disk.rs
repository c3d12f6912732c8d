//! Reads of data in memory succeed while the disk hangs.

use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Mutex, MutexGuard, PoisonError};

use kelp_seams::blocking;

use super::*;
use crate::base::durability::Durability;
use crate::disk::vfs::{VfsFile, VfsLock};
use crate::entries::batch::WriteBatch;
use crate::keyspace::read_view::Cached;

/// Ample time on any machine for a call that does not wait for the disk.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Longer than the usual block, so that each value has a block of its own.
const VALUE_BYTES: usize = 5_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operation {
    Read,
    Write,
    Sync,
}

/// A disk on which chosen operations hang.
#[derive(Clone)]
struct HangingFs {
    disk: MemFs,
    hangs: Arc<Hangs>,
}

struct Hangs {
    /// For each pair, the next such operation on a file whose name contains the string hangs.
    chosen: Mutex<Vec<(Operation, &'static str)>>,
    reached: Sender<Operation>,
    /// Disconnects when the disk resumes.
    released: Mutex<Receiver<()>>,
}

impl Hangs {
    fn pass(&self, operation: Operation, path: &Path) {
        let name = path.to_string_lossy();
        let mut chosen = lock(&self.chosen);
        let place = chosen
            .iter()
            .position(|(wanted, part)| *wanted == operation && name.contains(part));
        let Some(place) = place else {
            return;
        };
        chosen.swap_remove(place);
        drop(chosen);
        // The receiver is gone if the test has failed.
        let _ = self.reached.send(operation);
        let _ = lock(&self.released).recv();
    }
}

impl HangingFs {
    fn wrap(&self, path: &Path, file: Arc<dyn VfsFile>) -> Arc<dyn VfsFile> {
        Arc::new(HangingFile {
            file,
            path: path.to_owned(),
            hangs: Arc::clone(&self.hangs),
        })
    }
}

impl Vfs for HangingFs {
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.create_dir_all(path)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        Ok(self.wrap(path, self.disk.create(path)?))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        Ok(self.wrap(path, self.disk.open(path)?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk.remove(path)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.disk.exists(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.disk.list(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.disk.sync_dir(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn VfsLock>> {
        self.disk.lock(path)
    }

    fn free_space(&self, path: &Path) -> io::Result<u64> {
        self.disk.free_space(path)
    }
}

struct HangingFile {
    file: Arc<dyn VfsFile>,
    path: PathBuf,
    hangs: Arc<Hangs>,
}

impl VfsFile for HangingFile {
    fn read_at(&self, out: &mut [u8], offset: u64) -> io::Result<usize> {
        self.hangs.pass(Operation::Read, &self.path);
        self.file.read_at(out, offset)
    }

    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        self.hangs.pass(Operation::Write, &self.path);
        self.file.write_at(data, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.hangs.pass(Operation::Sync, &self.path);
        self.file.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.file.sync_all()
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.file.set_len(length)
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        self.file.allocate(length)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A database on such a disk, with real threads.
struct Bench {
    /// Dropped first: a database that closes waits for its jobs.
    _release: Sender<()>,
    _database: Database,
    keyspace: Keyspace,
    executor: Arc<dyn Executor>,
    hangs: Arc<Hangs>,
    reached: Receiver<Operation>,
}

impl Bench {
    /// Two tables have the keys `cold` and `warm`, and the compaction that merges them hangs.
    fn new() -> Self {
        let disk = MemFs::new();
        let options = |level_0_compaction_tables| DatabaseOptions {
            level_0_compaction_tables,
            scrub_interval: None,
            ..DatabaseOptions::default()
        };
        let stage = Stage::new(Arc::new(disk.clone()));
        let database = stage.open_with(options(3)).unwrap();
        let keyspace = database.keyspace("test").unwrap();
        for _ in 0..2 {
            put(&keyspace, "cold", Durability::Os).unwrap();
            put(&keyspace, "warm", Durability::Os).unwrap();
            keyspace.flush();
            stage.executor.run_until_idle();
        }
        database.close();

        let ((sender, reached), (release, released)) = (channel(), channel());
        let hangs = Arc::new(Hangs {
            chosen: Mutex::new(vec![(Operation::Write, ".sst")]),
            reached: sender,
            released: Mutex::new(released),
        });
        let vfs = HangingFs {
            disk,
            hangs: Arc::clone(&hangs),
        };
        let seams = Seams {
            vfs: Arc::new(vfs),
            ..Seams::system().unwrap()
        };
        let executor = Arc::clone(&seams.executor);
        let database = Database::open(directory(), options(2), seams).unwrap();
        let bench = Self {
            _release: release,
            keyspace: database.keyspace("test").unwrap(),
            _database: database,
            executor,
            hangs,
            reached,
        };
        bench.await_hang(Operation::Write);
        bench
    }

    /// Runs `cause` on another thread and makes its next matching operation hang.
    fn hang(
        &self,
        operation: Operation,
        file: &'static str,
        cause: impl FnOnce(&Keyspace) + Send + 'static,
    ) {
        lock(&self.hangs.chosen).push((operation, file));
        let keyspace = self.keyspace.clone();
        drop(blocking(&*self.executor, move || cause(&keyspace)));
        self.await_hang(operation);
    }

    fn await_hang(&self, operation: Operation) {
        assert_eq!(self.reached.recv_timeout(TIMEOUT), Ok(operation));
    }

    /// Returns the result of `call`, run on another thread while the disk hangs.
    #[track_caller]
    fn answer<T: Send + 'static>(
        &self,
        call: impl FnOnce(&Keyspace) -> Result<T, StorageError> + Send + 'static,
    ) -> T {
        let (sender, answer) = channel();
        let keyspace = self.keyspace.clone();
        drop(blocking(&*self.executor, move || {
            // The receiver is gone if the test has failed.
            let _ = sender.send(call(&keyspace));
        }));
        let answer = answer.recv_timeout(TIMEOUT);
        answer.expect("nothing here waits for the disk").unwrap()
    }
}

fn put(keyspace: &Keyspace, key: &'static str, durability: Durability) -> Result<(), StorageError> {
    let mut batch = WriteBatch::new();
    batch.put(key, vec![7; VALUE_BYTES]);
    let written = keyspace.write_with(batch, WriteOptions::new(durability));
    written.map(drop)
}

/// Makes every disk user hang; the flush hangs on a file that matches `flush_hangs_at`.
fn read_while_the_disk_hangs(flush_hangs_at: &'static str) {
    let bench = Bench::new();
    bench.answer(|keyspace| keyspace.view().get(b"warm"));
    bench.answer(|keyspace| put(keyspace, "frozen", Durability::Os));
    bench.hang(Operation::Write, flush_hangs_at, Keyspace::flush);
    bench.answer(|keyspace| put(keyspace, "active", Durability::Os));
    // The results of these two calls do not matter here.
    bench.hang(Operation::Sync, ".wal", |keyspace| {
        let _ = put(keyspace, "synced", Durability::Always);
    });
    bench.hang(Operation::Read, ".sst", |keyspace| {
        let _ = keyspace.view().get(b"cold");
    });
    for key in ["active", "frozen", "warm"] {
        let get = move |keyspace: &Keyspace| keyspace.view().get(key.as_bytes());
        let get_cached = move |keyspace: &Keyspace| Ok(keyspace.view().get_cached(key.as_bytes()));
        let value = Some(Bytes::from(vec![7; VALUE_BYTES]));
        assert!(bench.answer(get) == value, "{key}");
        assert!(bench.answer(get_cached) == Cached::Hit(value), "{key}");
    }
}

#[test]
fn what_is_in_memory_is_read_while_tables_are_written() {
    read_while_the_disk_hangs(".sst");
}

#[test]
fn what_is_in_memory_is_read_while_new_tables_join() {
    read_while_the_disk_hangs("MANIFEST");
}
