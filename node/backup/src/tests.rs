#![expect(
    clippy::disallowed_methods,
    reason = "golden files and the mock of S3 are outside every seam"
)]

mod admissions;
mod formats;
mod interruptions;
mod plans;
mod s3;
mod shards;

use std::path::Path;
use std::sync::{Arc, mpsc};

use bytes::Bytes;
use kelp_seams::{Clock, OsRng, SystemClock, ThreadExecutor, WallMillis};
use kelp_storage::{Backup, Database, DatabaseOptions, PinnedVersion, RealFs, Seams, WriteBatch};

use crate::{Generation, History, Repository, Source, Target};

fn repository(target: &str, variables: &[(&str, &str)]) -> crate::error::Result<Repository> {
    let environment = |name: &str| {
        let found = variables.iter().find(|(own, _)| *own == name);
        found.map(|(_, value)| (*value).to_owned())
    };
    let (clock, rng) = (
        Arc::new(SystemClock::new()),
        Arc::new(OsRng::open().unwrap()),
    );
    let target = Target::parse(Path::new(target)).unwrap();
    Repository::new(target, &environment, Arc::new(RealFs), clock, rng)
}

/// The tables of a state.
#[derive(Clone)]
struct Tables(PinnedVersion);

impl Source for Tables {
    fn read(&mut self, file: usize, offset: u64) -> Result<Bytes, String> {
        Ok(self.0.read(file, offset, 100).unwrap())
    }
}

/// A database with two tables, and the generation of them at `revision`.
fn state(folder: &Path, revision: u64) -> (Database, Generation, Tables) {
    let clock = Arc::new(SystemClock::new());
    let seams = Seams {
        vfs: Arc::new(RealFs),
        executor: Arc::new(ThreadExecutor::new(clock.clone())),
        rng: Arc::new(OsRng::open().unwrap()),
        clock: clock.clone(),
    };
    let directory = folder.join(format!("data{revision}"));
    let database = Database::open(&directory, DatabaseOptions::default(), seams).unwrap();
    let keyspace = database.unlogged_keyspace("state").unwrap();
    let (sender, flushed) = mpsc::channel();
    keyspace.on_flushed(Arc::new(move || _ = sender.send(())));
    for (count, key) in [(1, "a"), (2, "b")] {
        let mut batch = WriteBatch::new();
        batch.put(key, "value");
        keyspace.write(batch).unwrap();
        keyspace.flush();
        while keyspace.pin().file_count() < count {
            flushed.recv().unwrap();
        }
    }
    let files = keyspace.pin();
    let backup = Backup {
        owner: [7; 16],
        taken: WallMillis::new(clock.wall().get()),
        revision,
        description: files.description(),
    };
    let history = History::default();
    (database, Generation { backup, history }, Tables(files))
}
