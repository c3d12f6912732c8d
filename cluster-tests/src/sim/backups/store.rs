//! A target of backups that fails, hangs, fills up, loses replies and executes requests late.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use kelp_backup::{Change, Object, Pending, Repository, RepositoryError, Store, Target};
use kelp_state::ClusterId;
use kelp_storage::Seams;
use tokio::time::sleep;

use crate::sim::{SimRng, lock};

/// The timeout of a request that hangs.
const HANG_TIME: Duration = Duration::from_secs(20);

pub(in crate::sim) type Objects = BTreeMap<String, Bytes>;

/// Clones share the objects.
#[derive(Clone)]
pub(in crate::sim) struct Bucket(Arc<Mutex<Contents>>);

pub(in crate::sim) struct Contents {
    pub(in crate::sim) objects: Objects,
    pub(super) faults: StoreFaults,
    /// The time of a request, and of its reply.
    pub(super) delay_max: Duration,
    /// What the next change of `OWNER` takes in addition.
    pub(super) owner_delay: Duration,
    pub(super) has_conditions: bool,
    /// Changes whose requests have timed out, with the time until they take effect.
    late: Vec<(Duration, String, Change)>,
    /// Whether there were any.
    pub(super) has_landed_late: bool,
    /// The clusters that have copied tables, or written `OWNER`.
    pub(super) writers: BTreeSet<[u8; 16]>,
    rng: SimRng,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct StoreFaults {
    pub(super) refused_permille: u64,
    pub(super) lost_reply_permille: u64,
    /// The request times out. Half of those take effect afterwards.
    pub(super) hang_permille: u64,
    pub(super) is_full: bool,
}

/// A bucket, as one cluster uses it.
struct Connection(Bucket, ClusterId);

/// Objects that are read at once. After `requests_left` requests it has the `later` ones, as if the
/// cluster had gone on meanwhile.
pub(in crate::sim) struct Frozen {
    pub(super) earlier: Objects,
    pub(super) later: Objects,
    pub(super) requests_left: AtomicU64,
}

impl Bucket {
    pub(in crate::sim) fn new(rng: SimRng) -> Self {
        Self(Arc::new(Mutex::new(Contents {
            objects: Objects::new(),
            faults: StoreFaults::default(),
            delay_max: Duration::from_millis(*rng.pick(&[2, 20, 100])),
            owner_delay: Duration::ZERO,
            has_conditions: rng.chance(500),
            late: Vec::new(),
            has_landed_late: false,
            writers: BTreeSet::new(),
            rng,
        })))
    }

    pub(in crate::sim) fn contents(&self) -> MutexGuard<'_, Contents> {
        lock(&self.0)
    }

    pub(in crate::sim) fn frozen(&self) -> Frozen {
        Frozen::of(self.contents().objects.clone())
    }

    pub(super) fn repository(&self, cluster: ClusterId, seams: &Seams) -> Repository {
        Repository::over(Arc::new(Connection(self.clone(), cluster)), target(), seams)
    }

    /// Executes the late changes that are due within `tick`.
    pub(super) fn advance(&self, tick: Duration) {
        let mut contents = self.contents();
        for (left, name, change) in std::mem::take(&mut contents.late) {
            match left.checked_sub(tick) {
                Some(left) => contents.late.push((left, name, change)),
                None => drop(contents.apply(name, change)),
            }
        }
    }
}

impl Contents {
    pub(super) fn has_late_changes(&self) -> bool {
        !self.late.is_empty()
    }

    fn apply(&mut self, name: String, change: Change) -> Result<String, RepositoryError> {
        match change {
            Change::Remove => drop(self.objects.remove(&name)),
            _ if self.faults.is_full => {
                return Err(RepositoryError::Refused("the bucket is full".to_owned()));
            }
            Change::PutIfAbsent(_) if self.has_conditions && self.objects.contains_key(&name) => {}
            Change::Put(bytes) | Change::PutIfAbsent(bytes) => {
                self.objects.insert(name, bytes);
            }
            _ => unreachable!("simulated tables are smaller than a part"),
        }
        Ok(String::new())
    }
}

impl Connection {
    /// `late` is what the request does if it takes effect after its timeout.
    fn send<T: Send + 'static>(
        &self,
        late: Option<(String, Change)>,
        execute: impl FnOnce(&mut Contents) -> Result<T, RepositoryError> + Send + 'static,
    ) -> Pending<T> {
        let bucket = self.0.clone();
        let (faults, delay_max, rng) = {
            let contents = bucket.contents();
            (contents.faults, contents.delay_max, contents.rng.clone())
        };
        let extra_delay = match &late {
            Some((name, _)) if name == "OWNER" => {
                std::mem::take(&mut bucket.contents().owner_delay)
            }
            _ => Duration::ZERO,
        };
        let failed = |cause: &str| RepositoryError::Unavailable(format!("the bucket {cause}"));
        let request = tokio::spawn(async move {
            sleep(extra_delay + rng.duration(Duration::ZERO, delay_max)).await;
            if rng.chance(faults.refused_permille) {
                return Err(failed("answers 503"));
            }
            if rng.chance(faults.hang_permille) {
                if let Some((name, change)) = late.filter(|_| rng.chance(500)) {
                    let (mut contents, left) = (
                        bucket.contents(),
                        rng.duration(HANG_TIME, HANG_TIME * 3 / 2),
                    );
                    contents.late.push((left, name, change));
                    contents.has_landed_late = true;
                }
                sleep(HANG_TIME).await;
                return Err(failed("does not answer"));
            }
            let reply = execute(&mut bucket.contents());
            sleep(rng.duration(Duration::ZERO, delay_max)).await;
            if rng.chance(faults.lost_reply_permille) {
                Err(failed("has closed the connection"))
            } else {
                reply
            }
        });
        Box::pin(async { request.await.expect("a request ends with its machine") })
    }
}

impl Store for Connection {
    fn list(&self, folder: String, after: String) -> Pending<Vec<Object>> {
        self.send(None, move |contents| {
            Ok(list(&contents.objects, &folder, &after))
        })
    }

    fn read(&self, name: String, offset: u64, bytes_max: usize) -> Pending<Option<Bytes>> {
        self.send(None, move |contents| {
            Ok(read(&contents.objects, &name, offset, bytes_max))
        })
    }

    fn change(&self, name: String, change: Change) -> Pending<String> {
        let cluster = self.1;
        self.send(Some((name.clone(), change.clone())), move |contents| {
            if name.starts_with("tables/") || name == "OWNER" {
                contents.writers.insert(cluster.get());
            }
            contents.apply(name, change)
        })
    }

    fn check_unused(&self) -> Pending<()> {
        self.send(None, |_| Ok(()))
    }

    fn pause(&self, time: Duration) -> Pending<()> {
        Box::pin(async move {
            sleep(time).await;
            Ok(())
        })
    }
}

impl Frozen {
    pub(super) fn of(objects: Objects) -> Self {
        Self {
            earlier: Objects::new(),
            later: objects,
            requests_left: AtomicU64::new(0),
        }
    }

    fn answer<T: Send + 'static>(&self, read: impl FnOnce(&Objects) -> T) -> Pending<T> {
        let left = self
            .requests_left
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |left| {
                left.checked_sub(1)
            });
        Box::pin(std::future::ready(Ok(read(if left.is_ok() {
            &self.earlier
        } else {
            &self.later
        }))))
    }
}

impl Store for Frozen {
    fn list(&self, folder: String, after: String) -> Pending<Vec<Object>> {
        self.answer(|objects| list(objects, &folder, &after))
    }

    fn read(&self, name: String, offset: u64, bytes_max: usize) -> Pending<Option<Bytes>> {
        self.answer(|objects| read(objects, &name, offset, bytes_max))
    }

    fn change(&self, name: String, _: Change) -> Pending<String> {
        unreachable!("a restore changes {name}")
    }

    fn check_unused(&self) -> Pending<()> {
        unreachable!("a restore makes a repository")
    }

    fn pause(&self, _: Duration) -> Pending<()> {
        unreachable!("a restore waits")
    }
}

pub(super) fn target() -> Target {
    Target::Bucket {
        bucket: "sim".to_owned(),
        prefix: String::new(),
    }
}

fn list(objects: &Objects, folder: &str, after: &str) -> Vec<Object> {
    let within = objects.iter().filter_map(|(name, bytes)| {
        let name = name
            .strip_prefix(folder)?
            .strip_prefix('/')
            .filter(|name| *name > after)?;
        Some(Object {
            name: name.to_owned(),
            bytes: bytes.len() as u64,
        })
    });
    within.collect()
}

fn read(objects: &Objects, name: &str, offset: u64, bytes_max: usize) -> Option<Bytes> {
    let bytes = objects.get(name)?;
    let start = usize::try_from(offset).map_or(bytes.len(), |offset| offset.min(bytes.len()));
    Some(bytes.slice(start..bytes.len().min(start.saturating_add(bytes_max))))
}
