//! The visible and durable directory entries of the in-memory disk.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use super::crash::{Crash, CrashPart};
use super::file::Content;
use super::lock;

/// How much of a removed file is kept to be recycled.
const RECYCLED_BYTES_MAX: usize = 64 << 10;

type Shared = Arc<Mutex<Content>>;
type Files = BTreeMap<PathBuf, Shared>;

/// Invariants: applying `pending` to `durable` gives `visible`. Directories are durable at once:
/// their loss is the loss of the whole database, which no test needs.
#[derive(Default)]
pub(super) struct Names {
    directories: BTreeSet<PathBuf>,
    visible: Files,
    durable: Files,
    /// Sorted by change number.
    pending: Vec<(u64, Change)>,
    /// The content of the last durably removed file.
    recycled: Vec<u8>,
}

enum Change {
    Create(PathBuf, Shared),
    Rename(PathBuf, PathBuf, Shared),
    Remove(PathBuf),
}

impl Change {
    fn path(&self) -> &Path {
        match self {
            Self::Create(path, _) | Self::Rename(_, path, _) | Self::Remove(path) => path,
        }
    }

    fn copy(&self, copies: &mut Copies) -> Self {
        match self {
            Self::Create(path, content) => Self::Create(path.clone(), copies.of(content)),
            Self::Rename(from, to, content) => {
                Self::Rename(from.clone(), to.clone(), copies.of(content))
            }
            Self::Remove(path) => Self::Remove(path.clone()),
        }
    }

    fn apply(&self, files: &mut Files) {
        match self {
            Self::Create(path, content) => {
                files.insert(path.clone(), Arc::clone(content));
            }
            Self::Rename(from, to, content) => {
                files.remove(from);
                files.insert(to.clone(), Arc::clone(content));
            }
            Self::Remove(path) => {
                files.remove(path);
            }
        }
    }
}

/// One copy of each file, keyed by address. Entries keep the originals alive, so that no address is
/// reused.
struct Copies {
    known: BTreeMap<usize, (Shared, Shared)>,
    /// The change before which the copies are taken.
    before: u64,
}

impl Copies {
    fn of(&mut self, content: &Shared) -> Shared {
        let known = self.known.entry(Arc::as_ptr(content).addr());
        let (_, copy) = known.or_insert_with(|| {
            let copy = lock(content).copy(self.before);
            (Arc::clone(content), Arc::new(Mutex::new(copy)))
        });
        Arc::clone(copy)
    }

    fn of_files(&mut self, files: &Files) -> Files {
        let copied = files
            .iter()
            .map(|(name, content)| (name.clone(), self.of(content)));
        copied.collect()
    }
}

impl Names {
    pub(super) fn add_directory(&mut self, path: &Path) {
        self.directories
            .extend(path.ancestors().map(Path::to_owned));
    }

    pub(super) fn create(&mut self, at: u64, path: &Path) -> io::Result<Shared> {
        if self.exists(path) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        if !path
            .parent()
            .is_some_and(|parent| self.directories.contains(parent))
        {
            return Err(io::ErrorKind::NotFound.into());
        }
        let content = Arc::default();
        self.change(at, Change::Create(path.to_owned(), Arc::clone(&content)));
        Ok(content)
    }

    pub(super) fn find(&self, path: &Path) -> io::Result<Shared> {
        let content = self.visible.get(path).ok_or(io::ErrorKind::NotFound)?;
        Ok(Arc::clone(content))
    }

    pub(super) fn find_or_create(&mut self, at: u64, path: &Path) -> io::Result<Shared> {
        match self.find(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.create(at, path),
            other => other,
        }
    }

    pub(super) fn rename(&mut self, at: u64, from: &Path, to: &Path) -> io::Result<()> {
        let content = self.find(from)?;
        self.change(at, Change::Rename(from.to_owned(), to.to_owned(), content));
        Ok(())
    }

    pub(super) fn remove(&mut self, at: u64, path: &Path) -> io::Result<()> {
        self.find(path)?;
        self.change(at, Change::Remove(path.to_owned()));
        Ok(())
    }

    pub(super) fn exists(&self, path: &Path) -> bool {
        self.visible.contains_key(path) || self.directories.contains(path)
    }

    pub(super) fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        if !self.directories.contains(path) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let files = self.visible.keys().chain(&self.directories);
        let inside = files.filter(|name| name.parent() == Some(path));
        let names = inside.filter_map(|name| name.file_name());
        let mut names: Vec<_> = names
            .map(|name| name.to_string_lossy().into_owned())
            .collect();
        names.sort_unstable();
        Ok(names)
    }

    /// The visible files and their contents.
    pub(super) fn files(&self) -> impl Iterator<Item = (&Path, &Shared)> {
        let files = self.visible.iter();
        files.map(|(path, content)| (path.as_path(), content))
    }

    /// Makes the changes to `directory` before number `before` durable.
    pub(super) fn sync(&mut self, directory: &Path, before: u64) {
        let pending = std::mem::take(&mut self.pending);
        for (at, change) in pending {
            if at < before && change.path().parent() == Some(directory) {
                if let Change::Remove(path) = &change {
                    self.recycle(path);
                }
                change.apply(&mut self.durable);
            } else {
                self.pending.push((at, change));
            }
        }
    }

    /// A deep copy as of before change `before`.
    pub(super) fn copy(&self, before: u64) -> Self {
        let mut copies = Copies {
            known: BTreeMap::new(),
            before,
        };
        let reached = self.pending.partition_point(|(at, _)| *at < before);
        let mut visible = self.visible.clone();
        if reached < self.pending.len() {
            visible.clone_from(&self.durable);
            for (_, change) in &self.pending[..reached] {
                change.apply(&mut visible);
            }
        }
        Self {
            directories: self.directories.clone(),
            visible: copies.of_files(&visible),
            durable: copies.of_files(&self.durable),
            pending: self.pending[..reached]
                .iter()
                .map(|(at, change)| (*at, change.copy(&mut copies)))
                .collect(),
            recycled: self.recycled.clone(),
        }
    }

    /// The names after a power cut before the change `before`.
    pub(super) fn after_crash(&self, before: u64, crash: &mut dyn Crash) -> Self {
        let mut files = self.durable.clone();
        let reached = self.pending.iter().take_while(|(at, _)| *at < before);
        for (_, change) in reached {
            if crash.survives(CrashPart::Name(change.path())) {
                change.apply(&mut files);
            }
        }
        // Copy the contents, so that open handles of the old disk cannot change the new one.
        let mut copies = Files::new();
        for (name, content) in files {
            let content = lock(&content).after_crash(&name, before, &self.recycled, crash);
            copies.insert(name, Arc::new(Mutex::new(content)));
        }
        Self {
            directories: self.directories.clone(),
            visible: copies.clone(),
            durable: copies,
            pending: Vec::new(),
            recycled: self.recycled.clone(),
        }
    }

    fn recycle(&mut self, path: &Path) {
        let Some(content) = self.durable.get(path) else {
            return;
        };
        let content = lock(content);
        let stored = &content.durable().stored;
        self.recycled = stored[..stored.len().min(RECYCLED_BYTES_MAX)].to_vec();
    }

    fn change(&mut self, at: u64, change: Change) {
        change.apply(&mut self.visible);
        self.pending.push((at, change));
    }
}
