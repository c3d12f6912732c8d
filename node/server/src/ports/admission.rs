//! What both ports ask before a Redis command starts: whether it runs on a read view, whether a full
//! disk or an upgrade refuses it, and whether it deletes enough for an audit record.

use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::arguments::is;
use kelp_redis::command::{Command, Property};
use kelp_redis::route::{DirectCommand, Opcode, Route};
use kelp_redis::table::Flag;

use crate::ports::connections::PortContext;
use crate::replica::features::{KNOWN_FEATURES, SERVING_FEATURES};

/// A request that deletes this many keys is audited. Routine cleanups delete fewer.
pub(crate) const KEYS_MANY: usize = 1_000;

/// The state of this shard that decides which commands it takes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Admission {
    pub(crate) features: u32,
    /// Why commands that add data are refused.
    pub(crate) full_disk: Option<Arc<str>>,
}

/// Why this shard does not take a command now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal<'a> {
    /// With its reason.
    FullDisk(&'a str),
    /// Apply knows the call only from this feature version on.
    Upgrade { version: u32 },
}

impl Admission {
    pub(crate) fn of(port: &PortContext) -> Self {
        let mut admission = Self::default();
        admission.update(port);
        admission
    }

    #[inline]
    pub(crate) fn update(&mut self, port: &PortContext) {
        // The version never falls, and reading it takes a lock.
        if self.features < KNOWN_FEATURES.newest {
            self.features = port.replica.raft.features();
        }
        self.full_disk = port.disk_space.refusal();
    }

    /// Whether any command can have a refusal.
    #[inline]
    pub(crate) fn may_refuse(&self) -> bool {
        self.full_disk.is_some() || self.is_upgrading()
    }

    /// The refusal of a call. `words` is asked only during an upgrade, because it may make a copy.
    pub(crate) fn refusal<'w>(
        &self,
        command: &Command,
        words: impl FnOnce() -> &'w [Bytes],
    ) -> Option<Refusal<'_>> {
        self.disk_refusal(command).or_else(|| {
            let version = self
                .is_upgrading()
                .then(|| command.needed_features(words()))?;
            (self.features < version).then_some(Refusal::Upgrade { version })
        })
    }

    /// Like [`Admission::refusal`], for a call that every feature version knows.
    pub(crate) fn disk_refusal(&self, command: &Command) -> Option<Refusal<'_>> {
        let reason = self.full_disk.as_deref();
        reason
            .filter(|_| command.has(Flag::DenyOom))
            .map(Refusal::FullDisk)
    }

    /// Whether the shard serves below the newest feature version of this program. Before it serves,
    /// commands wait for the first raise, which takes a new cluster to the newest version.
    #[inline]
    fn is_upgrading(&self) -> bool {
        (SERVING_FEATURES..KNOWN_FEATURES.newest).contains(&self.features)
    }
}

/// Whether a read view can execute the call, so that it needs no log entry. `arguments` follow its name.
#[inline]
pub(crate) fn runs_on_view(
    command: &Command,
    mut arguments: impl Iterator<Item = impl AsRef<[u8]>>,
) -> bool {
    use DirectCommand::{
        ChangeLibraries, DatabaseSize, Keys, ObjectFrequency, Once, Ping, Publish, Scan, Select,
    };
    match command.route {
        Route::View
        | Route::Stateless
        | Route::Container
        | Route::Opcode(Opcode::Get)
        | Route::Direct(DatabaseSize | Keys | ObjectFrequency | Ping | Select) => true,
        // A key or a pattern may look like the option too. That only costs a log entry.
        Route::LogIfStoring => !arguments.any(|word| {
            let start = word.as_ref().get(..5);
            start.is_some_and(|start| is(start, "store"))
        }),
        Route::ViewThenLog | Route::BlockingIfAsked => command.has(Flag::ReadOnly),
        // Only apply stores the cursor of the handler of SCAN. On a view, that would return all keys.
        Route::Direct(Scan | ChangeLibraries | Once | Publish(_))
        | Route::Opcode(_)
        | Route::Log
        | Route::Staged
        | Route::Pop(_)
        | Route::Blocking(_)
        | Route::Node(_) => false,
    }
}

/// Whether a command with this many arguments after its name is a bulk delete.
#[inline]
pub(crate) fn deletes_much(command: &Command, argument_count: usize) -> bool {
    command.replaces_database()
        || (command.is(Property::DeletesKeys) && argument_count >= KEYS_MANY)
}

/// The bulk delete that a call is or wraps, with the count of its arguments.
pub(crate) fn bulk_delete(
    command: &'static Command,
    words: &[Bytes],
) -> Option<(&'static Command, usize)> {
    let (command, words) = command.innermost(words);
    deletes_much(command, words.len() - 1).then_some((command, words.len() - 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(text: &'static str) -> (&'static Command, Vec<Bytes>) {
        let words: Vec<Bytes> = text.split(' ').map(Bytes::from).collect();
        (Command::resolve(&words).unwrap(), words)
    }

    #[test]
    fn only_calls_that_cannot_write_run_on_a_view() {
        let on_view = |text| {
            let (command, words) = call(text);
            runs_on_view(command, words[1..].iter())
        };
        for text in [
            "get k",
            "sort k",
            "xread streams k 0",
            "eval_ro s 0",
            "echo a",
        ] {
            assert!(on_view(text), "{text}");
        }
        for text in ["del k", "sort k STORE l", "eval s 0", "lpop k", "scan 0"] {
            assert!(!on_view(text), "{text}");
        }
    }

    #[test]
    fn a_wrapped_flush_is_a_bulk_delete() {
        let found = ["flushdb", "kelp.once id flushdb", "del k"].map(|text| {
            let (command, words) = call(text);
            bulk_delete(command, &words).map(|(inner, _)| inner.name)
        });
        assert_eq!(found, [Some("flushdb"), Some("flushdb"), None]);
    }
}
