//! What both ports check before a Redis command starts: the feature version, a full disk, and whether
//! it deletes enough for an audit record.

use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::command::{Command, Property};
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

    /// Whether the shard serves below the newest feature version of this program. Before it serves,
    /// commands wait for the first raise, which takes a new cluster to the newest version.
    #[inline]
    pub(crate) fn is_upgrading(&self) -> bool {
        (SERVING_FEATURES..KNOWN_FEATURES.newest).contains(&self.features)
    }

    /// The feature version from which apply knows this call, if the shard is below it.
    pub(crate) fn awaited_version(&self, command: &Command, words: &[Bytes]) -> Option<u32> {
        Some(command.needed_features(words))
            .filter(|needed| self.is_upgrading() && self.features < *needed)
    }

    /// Why a full disk refuses the command, if it does.
    #[inline]
    pub(crate) fn disk_refusal(&self, command: &Command) -> Option<&str> {
        self.full_disk
            .as_deref()
            .filter(|_| command.has(Flag::DenyOom))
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
    fn a_call_needs_the_version_of_its_command_and_of_its_options() {
        for (text, needed) in [
            ("hset k f v", None),
            ("zscan z 0", None),
            ("increx k", Some(23)),
            ("zscan z 0 noscores", Some(23)),
            ("kelp.once id increx k", Some(23)),
        ] {
            let (command, words) = call(text);
            let awaited = [21, 23].map(|features| {
                let admission = Admission {
                    features,
                    full_disk: None,
                };
                admission.awaited_version(command, &words)
            });
            assert_eq!(awaited, [needed, None], "{text}");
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
