//! All that a plan depends on besides its command.

use kelp_redis::Settings;
use kelp_redis::acl::Rights;

use super::Passed;
use crate::ports::admission::Admission;
use crate::ports::redis_port::listener::ServerKind;
use crate::ports::redis_port::state::{Tracking, Transaction};
use crate::ports::shard::OwnSlots;

pub(crate) struct Facts<'a> {
    pub(crate) node: &'a NodeFacts,
    pub(crate) kind: ServerKind,
    pub(crate) database: u8,
    pub(crate) transaction: &'a Transaction,
    /// Whether the connection is a subscriber in RESP2.
    pub(crate) only_receives: bool,
    /// Whether another node has sent the command.
    pub(crate) is_relayed: bool,
    pub(crate) tracking: &'a Tracking,
    pub(crate) rights: Option<&'a Rights>,
    /// Whether a relaying node gives its writes numbers.
    pub(crate) is_numbered: bool,
    pub(crate) passed: Passed,
}

/// The state of the node. The commands of a pass share it, until one may have changed it.
#[derive(Default)]
pub(crate) struct NodeFacts {
    pub(crate) admission: Admission,
    /// Whether the feature version waits for `kelp upgrade finish`.
    pub(crate) is_upgrade_held: bool,
    pub(crate) settings: Settings,
    /// Whether the slot rule is enforced or under a check.
    pub(crate) checks_slots: bool,
    /// `None` if there is no other shard.
    pub(crate) slots: Option<OwnSlots>,
    pub(crate) pause: Pause,
    /// Whether MONITOR or SLOWLOG wants whole commands.
    pub(crate) is_observed: bool,
}

/// What CLIENT PAUSE delays.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Pause {
    #[default]
    Off,
    Writes,
    All,
}

impl Facts<'_> {
    pub(crate) fn is_cluster(&self) -> bool {
        self.kind == ServerKind::Cluster
    }
}
