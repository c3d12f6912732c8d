//! The feature version of the cluster: from which one a node serves, and how it rises.
//!
//! Apply executes the entries of every version, but a node serves only from [`SERVING_FEATURES`]. Below
//! it, reads get no view, the sender keeps all writes, and the leader raises the version at once
//! (docs/adr/0104). So no other code of the server needs to know an earlier version.
//!
//! A later version is used once every member supports it. The leader queries the members and raises
//! the version, through the log, to the highest common one. An older binary then refuses to run.

mod first_raise;
mod hold;
mod message;
mod raise;

use kelp_state::{KnownFeatures, MIGRATION_FEATURES};

pub(crate) use hold::{UpgradeHold, supported_by_all};
pub(crate) use message::{BESIDE_HOLD, FEATURES, encode_reply};
pub(crate) use raise::{answers, members_below, raise};

/// The feature versions that this binary supports.
pub const KNOWN_FEATURES: KnownFeatures = KnownFeatures {
    oldest: 1,
    newest: MIGRATION_FEATURES,
};

/// The lowest feature version at which a node serves. Every peer supports it.
pub const SERVING_FEATURES: u32 = crate::peer::FEATURES_MIN;

#[cfg(test)]
mod tests;
