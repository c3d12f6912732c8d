//! Rolling upgrades: a new feature is used once every member supports it.
//!
//! The leader queries the members and raises the cluster's feature version, through the log, to the
//! highest common one. An older binary then refuses to run. The versions are listed in `kelp_raft`
//! (`raft/state/src/features.rs`).

mod hold;
mod message;
mod raise;

use kelp_state::{KnownFeatures, MIGRATION_FEATURES, sstable_format};
use kelp_storage::DatabaseOptions;

pub(crate) use hold::{UpgradeHold, supported_by_all};
pub(crate) use message::{BESIDE_HOLD, FEATURES, encode_reply};
pub(crate) use raise::{answers, members_below, raise};

/// The feature versions that this binary supports.
pub const KNOWN_FEATURES: KnownFeatures = KnownFeatures {
    oldest: 1,
    newest: MIGRATION_FEATURES,
};

/// `options` with formats that every binary reads, until the cluster's feature version is known.
pub fn readable_by_all(options: &DatabaseOptions) -> DatabaseOptions {
    DatabaseOptions {
        sstable_format: sstable_format(KNOWN_FEATURES.oldest),
        ..options.clone()
    }
}

/// The feature versions of the first release, from which upgrades are tested.
pub const FIRST_RELEASE_FEATURES: KnownFeatures = KnownFeatures {
    oldest: 1,
    newest: 3,
};

/// The lowest feature version at which a node serves, and that its peers must support: that of 0.4.0.
pub const SERVING_FEATURES: u32 = 21;

#[cfg(test)]
mod tests;
