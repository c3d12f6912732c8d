//! Why EXEC may return null although its watched key is unchanged.

use kelp_seams::Monotonic;
use serde::{Deserialize, Serialize};

use crate::ClientHost;

/// A cause that docs/reference/shards.md gives for the loss of a WATCH.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum WatchLoss {
    /// The key has left the shard that watched it, in the split of this number. That happens to
    /// each client at most once.
    Split(u32),
    /// The relay has lost the node that watched it.
    Relay,
}

/// Returns the cause, if any, that can have struck the connection of a host since the given time.
pub type WatchLosses = Box<dyn Fn(ClientHost, Monotonic) -> Option<WatchLoss> + Send + Sync>;
