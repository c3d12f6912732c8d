//! A cache on disk whose entries expire, and which is still warm after a restart.
//!
//! Expired entries need no cleanup by the program: reads skip them and compaction removes them. The
//! example runs on a manual clock, so that it does not have to wait. Omit `seams` for the real one.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kelp_storage::seams::ThreadExecutor;
use kelp_storage::testing::ManualClock;
use kelp_storage::{Bytes, Database, Durability, Keyspace, Result, Seams};

const TTL: Duration = Duration::from_mins(10);

struct Cache {
    pages: Keyspace,
}

impl Cache {
    fn open(path: &Path, seams: Seams) -> Result<Self> {
        // A lost entry is only loaded again, so writes do not wait for the operating system.
        let builder = Database::builder(path).durability(Durability::Buffered);
        let pages = builder.seams(seams).open()?.keyspace("pages")?;
        Ok(Self { pages })
    }

    /// The page at `path`, and how much longer it is valid.
    fn get_or_load(&self, path: &str, load: impl FnOnce() -> String) -> Result<(Bytes, Duration)> {
        if let Some((page, Some(ttl))) = self.pages.get_with_ttl(path)? {
            return Ok((page, ttl));
        }
        let page = load();
        self.pages.insert_with_ttl(path, &page, TTL)?;
        Ok((page.into(), TTL))
    }
}

fn main() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let clock = Arc::new(ManualClock::new());
    let seams = Seams {
        clock: clock.clone(),
        executor: Arc::new(ThreadExecutor::new(clock.clone())),
        ..Seams::system()?
    };
    let cache = Cache::open(directory.path(), seams.clone())?;
    cache.get_or_load("/news", || "first edition".to_owned())?;
    drop(cache);

    clock.advance(Duration::from_mins(4));
    let cache = Cache::open(directory.path(), seams)?;
    let news = || cache.get_or_load("/news", || "second edition".to_owned());
    let (page, ttl) = news()?;
    println!("after a restart: {page:?}, valid for {ttl:?}");
    assert_eq!(
        (page, ttl),
        ("first edition".into(), Duration::from_mins(6))
    );

    clock.advance(ttl);
    assert_eq!(news()?, ("second edition".into(), TTL));

    // Invalidate a whole section with one write.
    cache.pages.remove_prefix("/news")?;
    assert!(cache.pages.is_empty()?);
    Ok(())
}

#[test]
fn entries_survive_a_restart_and_expire() {
    main().unwrap();
}
