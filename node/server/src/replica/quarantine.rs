//! Handles disk corruption on this node and tracks quarantined members.
//!
//! The database refuses all access once it finds damage. [`DamageStop`] then stops Raft, without a
//! leadership transfer from an untrusted log, and notifies the members; then the process exits.
//! Members keep the notice in their [`Alarms`] for status and metrics, relay it, and drop it when
//! the node returns, which requires an intact directory.
//!
//! ```text
//! Database::on_damage -> DamageStop: stop Raft | tell members | wait for the marker -> exit
//!                                               |
//!                        Notice -> Alarms <-----'   every 5 s: pass on, and ask the member itself
//! ```

mod alarms;
mod damage_stop;
mod notice;
mod pass_on;

use std::sync::Arc;

use kelp_raft::{PeerBus, Raft};
use kelp_seams::Clock;
use kelp_state::{Boot, GroupId, NodeId};
use kelp_storage::DamageKind;

pub(crate) use alarms::Alarms;
pub(crate) use damage_stop::DamageStop;
#[cfg(test)]
pub(crate) use notice::encode_request;
pub(crate) use notice::{Notice, QUARANTINED, decode_request, encode_reply};
pub(crate) use pass_on::pass_on;

/// What the tasks need to notify the members.
#[derive(Clone)]
pub(crate) struct QuarantineParts {
    pub(crate) node: NodeId,
    pub(crate) boot: Boot,
    pub(crate) group: GroupId,
    pub(crate) raft: Raft,
    pub(crate) bus: Arc<dyn PeerBus>,
    pub(crate) clock: Arc<dyn Clock>,
}

/// The remedy for a quarantined node.
pub(crate) fn replacement_text(kind: DamageKind) -> &'static str {
    match kind {
        DamageKind::Corrupt => {
            "the other members hold its data: `kelp rebuild` throws this copy away and lets the node \
             start from scratch. A single node needs a backup instead; docs/operations/bad-data.md"
        }
        DamageKind::Diverged => {
            "if the disks of other members were rolled back, this node may hold the only copy of \
             some writes: keep its directory. Otherwise the other members hold its data: `kelp rebuild` \
             throws this copy away. A single node cannot be rebuilt; docs/operations/bad-data.md"
        }
        DamageKind::Unreadable => {
            "look at the disk and at the system's log: when it reads again, remove the file \
             QUARANTINE and start, and every byte is checked again; when it does not, `kelp rebuild` lets \
             the node start from scratch. A single node needs a backup instead; docs/operations/bad-data.md"
        }
    }
}

/// The remedy if the marker does not name the kind of damage.
pub(crate) const REPLACEMENT_TEXT_UNKNOWN: &str = "its data was found damaged, and the other \
     members hold it: `kelp rebuild` lets the node start from scratch. A single node needs a backup \
     instead; docs/operations/bad-data.md";

#[cfg(test)]
mod tests;
