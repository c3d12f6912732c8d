//! Counts what an undo does with each key, and names some of them or all.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use kelp_command::words::counted;
use kelp_command::{Failure, terminal};
use serde::Serialize;

use crate::record::escape;

/// The keys that the summary names for each action, so that it fits a screen.
const NAMED_MAX: usize = 10;
const KEY_BYTES_SHOWN_MAX: usize = 100;

/// What has happened to a key of the backup, or would.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Action {
    Copied,
    Replaced,
    Kept,
    Expired,
    /// The cluster has refused it.
    Failed,
}

/// Keys by their `Action`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Counts {
    pub copied: u64,
    pub replaced: u64,
    pub kept: u64,
    pub expired: u64,
    pub failed: u64,
}

/// The keys so far.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Summary {
    #[serde(flatten)]
    pub total: Counts,
    /// Only those that have keys.
    pub databases: BTreeMap<u8, Counts>,
    /// The first keys of each action, with their databases.
    #[serde(skip)]
    named: BTreeMap<Action, Vec<(u8, String)>>,
}

/// A [`Summary`] that several threads add to.
#[derive(Debug)]
pub struct Tally {
    /// Whether each key gets a line on standard output.
    lists: bool,
    summary: Mutex<Summary>,
    /// Why those lines are incomplete.
    list_failure: OnceLock<Failure>,
}

impl Action {
    fn name(self) -> &'static str {
        match self {
            Self::Copied => "copied",
            Self::Replaced => "replaced",
            Self::Kept => "kept",
            Self::Expired => "expired",
            Self::Failed => "failed",
        }
    }

    /// The words before and after the count of its keys.
    fn words(self, is_dry_run: bool) -> (&'static str, &'static str) {
        let (done, planned, rest) = match self {
            Self::Copied => ("copied", "would copy", ""),
            Self::Replaced => ("replaced", "would replace", ""),
            Self::Kept => ("kept", "would keep", " that the cluster has"),
            Self::Expired => ("left out", "would leave out", " whose TTL has run out"),
            Self::Failed => ("failed to copy", "would fail to copy", ""),
        };
        (if is_dry_run { planned } else { done }, rest)
    }
}

impl Counts {
    fn of(&mut self, action: Action) -> &mut u64 {
        match action {
            Action::Copied => &mut self.copied,
            Action::Replaced => &mut self.replaced,
            Action::Kept => &mut self.kept,
            Action::Expired => &mut self.expired,
            Action::Failed => &mut self.failed,
        }
    }
}

impl Summary {
    /// A line for each action that has keys, and below it the first of those.
    pub fn text(&self, is_dry_run: bool) -> String {
        let (mut text, mut total) = (String::new(), self.total);
        if total.copied == 0 {
            text = format!("{} no key\n", Action::Copied.words(is_dry_run).0);
        }
        for (action, keys) in &self.named {
            let ((verb, rest), count) = (action.words(is_dry_run), *total.of(*action));
            _ = writeln!(text, "{verb} {}{rest}", counted(count, "key"));
            for (database, key) in keys {
                _ = writeln!(text, "  database {database}: {key}");
            }
            if count > keys.len() as u64 {
                text.push_str("  ... --list names all\n");
            }
        }
        text
    }
}

impl Tally {
    pub fn new(lists: bool) -> Self {
        Self {
            lists,
            summary: Mutex::default(),
            list_failure: OnceLock::new(),
        }
    }

    /// Fails if a line of the list was not written.
    pub fn check_list(&self) -> Result<(), Failure> {
        let failure = self.list_failure.get();
        failure.map_or(Ok(()), |own| Err(Failure::new(own.exit, &own.message)))
    }

    pub fn summary(&self) -> Summary {
        self.lock().clone()
    }

    /// Notes a key that the cluster has refused, and prints the first causes.
    pub(super) fn note_failure(&self, database: u8, key: &[u8], cause: &str) {
        if self.lock().total.failed < NAMED_MAX as u64 {
            terminal::message(format!("database {database}: {}: {cause}", shown(key)));
        }
        self.note(Action::Failed, database, key);
    }

    pub(super) fn note(&self, action: Action, database: u8, key: &[u8]) {
        // Not under the lock: the output may block, and Ctrl-C then still gets the summary.
        let line = || terminal::line(format!("{}\t{database}\t{}", action.name(), escape(key)));
        if let Some(Err(failure)) = self.lists.then(line) {
            self.list_failure.get_or_init(|| failure);
        }
        let mut summary = self.lock();
        *summary.total.of(action) += 1;
        *summary.databases.entry(database).or_default().of(action) += 1;
        let named = summary.named.entry(action).or_default();
        if named.len() < NAMED_MAX {
            named.push((database, shown(key)));
        }
    }

    fn lock(&self) -> MutexGuard<'_, Summary> {
        self.summary.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) fn shown(key: &[u8]) -> String {
    let (start, rest) = key.split_at(key.len().min(KEY_BYTES_SHOWN_MAX));
    escape(start) + if rest.is_empty() { "" } else { "..." }
}
