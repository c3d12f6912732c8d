//! What the supervisor shows to its console: the processes and the last events.

use std::collections::VecDeque;
use std::sync::Mutex;

use kelp_admin::lock::lock;
use kelp_seams::{Clock, SystemClock, WallMillis};
use serde::Serialize;
use tokio::sync::watch;

use super::child::{NodeProcess, ProcessState};
use super::cluster_file::ClusterNode;
use super::control::Order;

/// Each poll of a page sends them all. They are a person's last clicks, so few are enough.
const EVENTS_MAX: usize = 32;

#[derive(Default)]
pub(crate) struct Overview {
    nodes: watch::Sender<Vec<NodeView>>,
    /// The number of events so far, and the last ones.
    events: Mutex<(u64, VecDeque<DevEvent>)>,
}

/// The process of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct NodeView {
    pub(crate) id: u16,
    pub(crate) state: ProcessState,
    pub(crate) pid: Option<u32>,
    pub(crate) actions: Vec<&'static str>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) cut_off: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) failure: Option<String>,
    #[serde(skip)]
    pub(crate) client: String,
    #[serde(skip)]
    pub(crate) http: String,
}

/// An event in the form that nodes give theirs.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct DevEvent {
    id: String,
    at_ms: u64,
    kind: &'static str,
    node: Option<u16>,
    text: String,
}

impl Overview {
    pub(crate) fn set_nodes(&self, nodes: Vec<NodeView>) {
        self.nodes.send_replace(nodes);
    }

    pub(crate) fn nodes(&self) -> Vec<NodeView> {
        self.nodes.borrow().clone()
    }

    /// Resolves once this process is halted or has ended.
    pub(crate) async fn silenced(&self, node: &NodeView) {
        let answers = |own: &NodeView| own.pid == node.pid && own.state != ProcessState::Halted;
        let mut nodes = self.nodes.subscribe();
        drop(nodes.wait_for(|all| !all.iter().any(answers)).await);
    }

    /// Adds an event. With a node, `text` continues the words "node N".
    pub(crate) fn note(&self, node: Option<u16>, text: &str) {
        self.note_at(SystemClock::new().wall(), node, text);
    }

    /// Adds an event that began `at` an earlier time, so that its effects are listed after it.
    pub(crate) fn note_at(&self, at: WallMillis, node: Option<u16>, text: &str) {
        let (count, events) = &mut *lock(&self.events);
        *count += 1;
        if events.len() == EVENTS_MAX {
            events.pop_front();
        }
        events.push_back(DevEvent {
            // A page may outlive this process, and the next one counts from 1 again.
            id: format!("dev-{}-{count}", at.get()),
            at_ms: at.get(),
            kind: "dev",
            node,
            text: node.map_or_else(|| text.to_owned(), |id| format!("node {id} {text}")),
        });
    }

    /// Oldest first.
    pub(crate) fn events(&self) -> VecDeque<DevEvent> {
        lock(&self.events).1.clone()
    }
}

impl NodeView {
    pub(crate) fn new(node: &ClusterNode, process: &NodeProcess) -> Self {
        let state = process.state();
        let orders = Order::OF_NODES.into_iter();
        let orders = orders.filter(|order| order.obstacle(state).is_none());
        Self {
            id: node.id,
            state,
            pid: process.pid(),
            actions: orders.map(Order::word).collect(),
            cut_off: false,
            failure: None,
            client: node.client.clone(),
            http: node.http.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_events_are_kept_and_their_ids_go_on() {
        let overview = Overview::default();
        for _ in 0..=EVENTS_MAX {
            overview.note(Some(2), "was killed");
        }
        let events = overview.events();
        assert_eq!(events.len(), EVENTS_MAX);
        assert_eq!(events[0].id, format!("dev-{}-2", events[0].at_ms));
        assert_eq!(events[0].text, "node 2 was killed");
    }
}
