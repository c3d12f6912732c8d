//! The members that are known to be quarantined.

use std::collections::BTreeMap;
use std::sync::Mutex;

use kelp_admin::lock::lock;
use kelp_state::{Boot, NodeId};

use super::Notice;

/// Members that are remembered: more than a group may have.
const NODES_MAX: usize = 1024;

/// Quarantine notices. In memory only: peers send them again after a restart.
///
/// Invariant: no notice is about this node, or about a boot older than the one in `seen`.
/// Test: `a_node_keeps_no_alarm_about_itself_or_non_members`.
/// Test: `an_alarm_is_new_once_and_ends_when_its_member_is_back`.
pub(crate) struct Alarms {
    own: NodeId,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    raised: BTreeMap<NodeId, Notice>,
    /// The newest boot of members that came back.
    seen: BTreeMap<NodeId, Boot>,
}

impl Alarms {
    pub(crate) fn new(own: NodeId) -> Self {
        Self {
            own,
            state: Mutex::default(),
        }
    }

    /// Records a notice. Returns true if it is new.
    pub(crate) fn raise(&self, notice: &Notice) -> bool {
        let mut state = lock(&self.state);
        let seen = state.seen.get(&notice.node);
        let known = state.raised.get(&notice.node).map(|known| known.boot);
        let is_old = seen.is_some_and(|seen| *seen > notice.boot)
            || known.is_some_and(|known| known >= notice.boot);
        if notice.node == self.own || is_old || state.raised.len() >= NODES_MAX {
            return false;
        }
        state.raised.insert(notice.node, notice.clone());
        true
    }

    /// Clears the alarm if `node` runs in a later boot, as its directory is then not quarantined.
    pub(crate) fn runs(&self, node: NodeId, boot: Boot) {
        let mut state = lock(&self.state);
        let is_back = state
            .raised
            .get(&node)
            .is_some_and(|known| boot > known.boot);
        if is_back {
            state.raised.remove(&node);
            state.seen.insert(node, boot);
            tracing::info!(%node, "a member that was quarantined is back");
        }
    }

    /// Forgets all that are no members any more.
    pub(crate) fn keep(&self, is_member: impl Fn(NodeId) -> bool) {
        let mut state = lock(&self.state);
        state.raised.retain(|node, _| is_member(*node));
        state.seen.retain(|node, _| is_member(*node));
    }

    /// All notices, sorted by node id.
    pub(crate) fn raised(&self) -> Vec<Notice> {
        lock(&self.state).raised.values().cloned().collect()
    }
}
