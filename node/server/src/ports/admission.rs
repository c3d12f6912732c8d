//! What both ports check before a Redis command starts: the feature version, a full disk, and whether
//! it deletes enough for an audit record.

use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::command::{Command, Property};
use kelp_redis::table::Flag;
use kelp_state::REDIS_FEATURES;

use crate::ports::connections::PortContext;
use crate::replica::features::KNOWN_FEATURES;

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

    /// The feature version from which apply knows this call, if the cluster is below it.
    pub(crate) fn missing_features(&self, command: &Command, words: &[Bytes]) -> Option<u32> {
        let needed = command.needed_features(words).max(REDIS_FEATURES);
        (self.features < needed).then_some(needed)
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
            ("hset k f v", 7),
            ("delifeq k v", 9),
            ("set k v ifrev 1", 13),
            ("kelp.once id incr k", 13),
        ] {
            let (command, words) = call(text);
            let missing = [needed - 1, needed].map(|features| {
                Admission {
                    features,
                    full_disk: None,
                }
                .missing_features(command, &words)
            });
            assert_eq!(missing, [Some(needed), None], "{text}");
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
