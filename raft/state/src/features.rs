//! The feature version, which gates a group's formats and commands.
//!
//! Binaries of different versions must apply the same log identically, or their replicas diverge.
//! So a new feature is used only once every member supports it: the group has a *feature version*,
//! which is raised through the log. A binary refuses a group whose version it does not support.
//! [`Rules`] lists what each version changes in apply.

use kelp_redis::Rules;
pub use kelp_redis::{EXACT_FEATURES, MIGRATION_FEATURES};

use crate::model::{CommandOpcode, LARGE_VALUE_BYTES_MAX, Revision, VALUE_BYTES_MAX};

/// The feature versions that a binary supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KnownFeatures {
    /// The oldest supported version.
    pub oldest: u32,
    /// The newest supported version.
    pub newest: u32,
}

/// The group uses a feature version that this binary does not support.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cluster works with feature version {used}, and this program knows {} to {}: {}",
    known.oldest,
    known.newest,
    if *used > known.newest { "install a newer one" } else { "install an older one first" }
)]
pub struct UnknownFeatures {
    /// The group's version.
    pub used: u32,
    /// The versions that this binary supports.
    pub known: KnownFeatures,
}

impl KnownFeatures {
    /// Checks that version `used` is supported.
    ///
    /// # Errors
    /// The version is outside the supported range.
    pub fn check(self, used: u32) -> Result<(), UnknownFeatures> {
        if (self.oldest..=self.newest).contains(&used) {
            Ok(())
        } else {
            Err(UnknownFeatures { used, known: self })
        }
    }
}

/// Whether `rules` have a command. If not, all replicas refuse it, as old binaries do.
#[inline]
pub(crate) fn is_known(opcode: CommandOpcode, rules: Rules) -> bool {
    match opcode {
        CommandOpcode::HASH_AT => rules.has_hash_at(),
        CommandOpcode::SWEEP_DATES
        | CommandOpcode::SET_UNIX_OFFSET
        | CommandOpcode::NOTE_MACHINE => rules.has_dates(),
        CommandOpcode::REDIS => rules.has_redis(),
        CommandOpcode::ACCESS => rules.has_access(),
        CommandOpcode::SLOT_RULE => rules.has_slot_rule(),
        CommandOpcode::SHARD => rules.has_shards(),
        CommandOpcode::BEGIN_EPOCH => rules.has_epochs(),
        CommandOpcode::CANCEL => rules.has_numbered_commands(),
        CommandOpcode::RAISE_REVISION_BASE => rules.raises_revision_base(),
        _ => true,
    }
}

/// The highest base that `raise_revision_base` sets. It leaves 15 restores below 2^53, where
/// JavaScript starts to round.
pub const RAISED_BASE_MAX: Revision = Revision::new(1 << 52);

/// The longest value that may be written under `rules`.
pub(crate) const fn value_bytes_max(rules: Rules) -> usize {
    if rules.has_large_values() {
        LARGE_VALUE_BYTES_MAX
    } else {
        VALUE_BYTES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_old_and_too_new_versions_are_refused_with_advice() {
        let known = KnownFeatures {
            oldest: 2,
            newest: 3,
        };
        assert_eq!([2, 3].map(|used| known.check(used)), [Ok(()), Ok(())]);
        let newer = known.check(4).unwrap_err().to_string();
        assert!(
            newer.ends_with("knows 2 to 3: install a newer one"),
            "{newer}"
        );
        let older = known.check(1).unwrap_err().to_string();
        assert!(older.ends_with("install an older one first"), "{older}");
    }
}
