//! Syncs of the in-memory disk, which complete at once or are held until the caller settles them.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use super::file::Content;
use super::{MemFs, SyncHook, lock};

#[derive(Default)]
pub(super) struct Syncs {
    pub(super) count: u64,
    pub(super) hook: Option<SyncHook>,
    held: bool,
    /// Held syncs with their change numbers, oldest first.
    in_flight: VecDeque<(u64, Target)>,
    /// The count of changes and held syncs so far.
    changes: u64,
}

enum Target {
    File(Arc<Mutex<Content>>),
    Directory(PathBuf),
}

impl Syncs {
    pub(super) fn start_at(&mut self, position: u64) {
        self.changes = position;
    }
}

impl MemFs {
    /// Sets whether new syncs stay in flight until [`settle`](Self::settle). A sync that is not
    /// held completes at once, and completes all held ones.
    pub fn hold_syncs(&self, held: bool) {
        lock(&self.disk.syncs).held = held;
    }

    /// The number of the next change to the disk.
    pub fn position(&self) -> u64 {
        lock(&self.disk.syncs).changes
    }

    /// Completes the held syncs that began before change number `before`.
    pub fn settle(&self, before: u64) {
        loop {
            let mut syncs = lock(&self.disk.syncs);
            if syncs.in_flight.front().is_none_or(|(at, _)| *at >= before) {
                return;
            }
            let due = syncs.in_flight.pop_front();
            drop(syncs);
            let Some((at, target)) = due else {
                return;
            };
            self.apply_sync(at, &target);
        }
    }

    pub(super) fn next_change(&self) -> u64 {
        let mut syncs = lock(&self.disk.syncs);
        syncs.changes += 1;
        syncs.changes - 1
    }

    pub(super) fn sync_file(&self, content: &Arc<Mutex<Content>>) {
        self.sync(Target::File(Arc::clone(content)));
    }

    pub(super) fn sync_directory(&self, path: &Path) {
        self.sync(Target::Directory(path.to_owned()));
    }

    /// The change number of the file's last held sync, or 0.
    pub(super) fn last_sync_in_flight(&self, content: &Arc<Mutex<Content>>) -> u64 {
        let syncs = lock(&self.disk.syncs);
        let mut of_file = syncs.in_flight.iter().rev().filter(
            |(_, target)| matches!(target, Target::File(other) if Arc::ptr_eq(other, content)),
        );
        of_file.next().map_or(0, |(at, _)| *at)
    }

    fn sync(&self, target: Target) {
        self.before_sync();
        let mut syncs = lock(&self.disk.syncs);
        syncs.changes += 1;
        let at = syncs.changes - 1;
        if syncs.held {
            syncs.in_flight.push_back((at, target));
            return;
        }
        drop(syncs);
        self.settle(at);
        self.apply_sync(at, &target);
    }

    fn apply_sync(&self, at: u64, target: &Target) {
        match target {
            Target::File(content) => {
                let keep = *lock(&self.disk.keep_earlier);
                lock(content).sync(at, keep);
            }
            Target::Directory(path) => lock(&self.disk.names).sync(path, at),
        }
    }

    fn before_sync(&self) {
        let mut syncs = lock(&self.disk.syncs);
        let ordinal = syncs.count;
        syncs.count += 1;
        let hook = syncs.hook.clone();
        drop(syncs);
        if let Some(hook) = hook {
            hook(ordinal, self);
        }
    }
}
