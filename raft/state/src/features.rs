//! The feature version, which gates a group's formats and commands.
//!
//! Binaries of different versions must apply the same log identically, or their replicas diverge.
//! So a new feature is used only once every member supports it: the group has a *feature version*,
//! which is raised through the log. A binary refuses a group whose version it does not support.
//!
//! | version | adds |
//! |---|---|
//! | 1 | everything not listed below |
//! | 2 | `hash_at` |
//! | 3 | tables of the format [`SstableFormat::V2`] |
//! | 4 | the peer message `confirm leader` |
//! | 5 | deadlines that are dates, and machine clock records |
//! | 6 | the peer message about durable log ends; sent to any peer that supports it |
//! | 7 | the opcode `redis`, collections, and the peer message of the Redis port |
//! | 8 | the opcode `access`, credentials in commands, owners of sessions, and audit records |
//! | 9 | the changes of Redis commands that `docs/formats/redis.md` lists for it; users with channels and databases |
//! | 9 | deferred commands, and a work budget for each transaction (`docs/formats/entry.md`) |
//! | 10 | limits on the bytes that a Redis request and an entry hold (`docs/formats/entry.md`) |
//! | 11 | collections in pages, strings in segments, and the other changes that `docs/formats/redis.md` lists for it |
//! | 12 | values of 16 MiB, commands of 32 MiB, and separate budgets for time and memory (`docs/formats/entry.md`) |
//! | 13 | KELP.GET, KELP.ONCE and conditions on a revision (`docs/formats/redis.md`); increments in transactions |
//! | 14 | revisions in the audit records of deletions (`docs/formats/access.md`); the peer messages of Sentinel and of scheduled backups, sent to any peer that supports them |
//! | 15 | the opcode `slot_rule`, and the refusals under that rule (`docs/formats/entry.md`) |
//! | 16 | the opcode `shard`, the status *moved*, and the peer message `shards` (`docs/formats/shards.md`) |
//! | 17 | the opcode `begin_epoch`, and the rows of epochs (`docs/formats/state.md`); the id of a flush in a query of the relay; the peer message `restored`, sent to any peer that supports it |
//! | 18 | sessions of the nodes and the opcode `cancel`, the count of entries that publish (`docs/formats/entry.md`); numbers and signals in the relay (`docs/formats/relay.md`) |
//! | 19 | the changes of Redis commands that `docs/formats/redis.md` lists for it; the heads of large records in the indexes of tables; the peer message `holds` |
//! | 20 | the changes of RESTORE and ZSCAN that `docs/formats/redis.md` lists for it |
//! | 21 | the peer message `clock`; sent to any peer that supports it |
//! | 22, 23 | the changes that `docs/formats/redis.md` and `docs/formats/access.md` list for them |
//! | 23 | the opcode `raise_revision_base` (`docs/formats/entry.md`) |

use kelp_redis::Rules;
use kelp_storage::SstableFormat;

use crate::model::{
    COMMAND_BYTES_MAX, CommandOpcode, LARGE_COMMAND_BYTES_MAX, LARGE_VALUE_BYTES_MAX, Revision,
    VALUE_BYTES_MAX,
};
use crate::state::INDEXED_HEAD_BYTES;

/// Adds the leader confirmation request for reads. It is sent to any peer that supports it,
/// regardless of the group's version.
pub const CONFIRM_LEADER: u32 = 4;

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

/// Adds deadlines that are dates and follow wall clock changes. Below this version, dates are
/// compared with the replicated clock.
pub const DATES: u32 = 5;

/// The feature version that adds the commands of `kelp-redis` to the log.
pub const REDIS_FEATURES: u32 = 7;

/// The feature version that adds users, trust decisions and audit records.
pub const ACCESS_FEATURES: u32 = 8;

/// The first feature version of release 0.3.0.
pub const RELEASE_0_3_FEATURES: u32 = kelp_redis::RELEASE_0_3_FEATURES;

/// The feature version that adds pages and segments.
pub const PAGES_FEATURES: u32 = kelp_redis::PAGES_FEATURES;

/// The feature version that adds large values and commands.
pub const SIZES_FEATURES: u32 = kelp_redis::SIZES_FEATURES;

/// The feature version that adds Kelp's own Redis commands, and increments in transactions.
pub const OWN_COMMANDS_FEATURES: u32 = kelp_redis::OWN_COMMANDS_FEATURES;

/// The feature version that adds revisions to audit records, Sentinel and scheduled backups.
pub const OPERATION_FEATURES: u32 = 14;

/// The feature version that adds the slot rule.
pub const SLOT_RULE_FEATURES: u32 = 15;

/// The feature version that adds splits.
pub const SHARD_FEATURES: u32 = 16;

/// The feature version that adds epochs.
pub const EPOCH_FEATURES: u32 = kelp_redis::EPOCH_FEATURES;

/// The feature version that keeps the guarantees of one group through the relay.
pub const RELAY_FEATURES: u32 = kelp_redis::RELAY_FEATURES;

/// The feature version that makes large keys cheaper in use.
pub const COSTS_FEATURES: u32 = kelp_redis::COSTS_FEATURES;

/// The feature version in which RESTORE divides the groups of a stream, and ZSCAN a small tree.
pub const PARTS_FEATURES: u32 = kelp_redis::PARTS_FEATURES;

/// The feature version in which a new leader can ask the voters for the replicated clock.
pub const CLOCK_FEATURES: u32 = 21;

/// The feature version that replaces wrong replies by right ones or by errors.
pub const EXACT_FEATURES: u32 = kelp_redis::EXACT_FEATURES;

/// The feature version that adds the commands, rules and payloads of Redis 8.8 and Valkey 9.1.
pub const MIGRATION_FEATURES: u32 = kelp_redis::MIGRATION_FEATURES;

/// The highest base that `raise_revision_base` sets. It leaves 15 restores below 2^53, where
/// JavaScript starts to round.
pub const RAISED_BASE_MAX: Revision = Revision::new(1 << 52);

/// The longest value that may be written at this feature version.
pub const fn value_bytes_max(features: u32) -> usize {
    if Rules::at(features).has_large_values() {
        LARGE_VALUE_BYTES_MAX
    } else {
        VALUE_BYTES_MAX
    }
}

/// The longest command that a node may propose at this feature version. A binary that does not
/// know the version cannot read a longer one.
pub const fn command_bytes_max(features: u32) -> usize {
    if Rules::at(features).has_large_values() {
        LARGE_COMMAND_BYTES_MAX
    } else {
        COMMAND_BYTES_MAX
    }
}

/// The table format that all members of a group at this feature version can read.
pub fn sstable_format(features: u32) -> SstableFormat {
    if Rules::at(features).has_sstables_v2() {
        SstableFormat::V2
    } else {
        SstableFormat::V1
    }
}

/// The argument of [`index_value_heads`](kelp_storage::Database::index_value_heads) at this feature version.
pub const fn indexed_head_bytes(features: u32) -> u8 {
    if Rules::at(features).indexes_value_heads() {
        INDEXED_HEAD_BYTES
    } else {
        0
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
