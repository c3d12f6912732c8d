//! What the clients and the checks of a run share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use kelp_client::{Client, Transport};
use kelp_history::{History, ProcessId};
use kelp_redis::cluster::{SLOT_COUNT, slot_of};
use kelp_seams::{Clock, Monotonic};
use kelp_state::NodeId;

use super::tables::TableChange;
use crate::sim::clock::WorldClock;
use crate::sim::world::World;
use crate::sim::{Host, SimRng, lock, setup};

/// The start of each tag. It is long enough to be found in the keys of the engine.
pub(super) const TAG_START: &str = "{tag-";

pub(super) struct Board {
    /// Hash tags with their braces: one in each of as many equal intervals of slots, in that order.
    pub(super) tags: Vec<String>,
    pub(super) history: History,
    pub(super) transport: Arc<dyn Transport>,
    clock: WorldClock,
    notes: Mutex<Notes>,
}

#[derive(Default)]
pub(super) struct Notes {
    /// The nodes that have not left for good.
    pub(super) nodes: Vec<NodeId>,
    /// Whether clients must end.
    pub(super) is_stopped: bool,
    /// What the run has not checked yet.
    pub(super) observations: Vec<Observation>,
    /// The keys with an acknowledged append, which exist from then on.
    pub(super) appended: BTreeSet<String>,
    /// For the report.
    pub(super) counters: BTreeMap<String, u64>,
    process_count: u32,
    key_count: u32,
}

/// Something that a client has seen.
pub(super) enum Observation {
    /// A node has executed a request for a key, or has listed the key.
    Served {
        node: NodeId,
        key: String,
        began: Monotonic,
        is_listing: bool,
    },
    /// A change of a shared table was acknowledged.
    Changed(TableChange),
    /// A reply that is wrong in any state.
    Wrong(String),
}

impl Board {
    pub(super) fn new(world: &World, tag_count: usize) -> Self {
        let tag = |interval| {
            let mut tags = (0..u32::MAX).map(|number| format!("{TAG_START}{number}}}"));
            let tag = tags.find(|tag| slot_of(tag.as_bytes()) * tag_count / SLOT_COUNT == interval);
            tag.expect("each slot has a tag")
        };
        Self {
            tags: (0..tag_count).map(tag).collect(),
            history: world.history().clone(),
            transport: world.cluster.network().transport(Host::Client(0)),
            clock: world.cluster.clock().clone(),
            notes: Mutex::default(),
        }
    }

    pub(super) fn notes(&self) -> MutexGuard<'_, Notes> {
        lock(&self.notes)
    }

    pub(super) fn now(&self) -> Monotonic {
        self.clock.monotonic()
    }

    pub(super) fn next_process(&self) -> ProcessId {
        let mut notes = self.notes();
        notes.process_count += 1;
        ProcessId::new(notes.process_count)
    }

    /// A key, or the start of some, that no other client has.
    pub(super) fn new_key(&self, name: &str, tag: &str) -> String {
        let mut notes = self.notes();
        notes.key_count += 1;
        format!("{name}/{}{tag}", notes.key_count)
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.notes().is_stopped
    }

    pub(super) fn observe(&self, observation: Observation) {
        self.notes().observations.push(observation);
    }

    /// Fails the run at the end of this tick.
    pub(super) fn fail(&self, reason: String) {
        self.observe(Observation::Wrong(reason));
    }

    pub(super) fn count(&self, name: &str) {
        *self.notes().counters.entry(name.to_owned()).or_default() += 1;
    }

    /// A client of the client port of `node`. It writes in a session.
    pub(super) fn client(&self, node: NodeId, rng: &SimRng) -> Client {
        self.client_of(&[node], rng)
    }

    pub(super) fn client_of(&self, nodes: &[NodeId], rng: &SimRng) -> Client {
        setup::client(nodes, Arc::clone(&self.transport), rng)
    }
}

/// The slot of a key, as the map counts it.
pub(super) fn slot(key: impl AsRef<[u8]>) -> u16 {
    u16::try_from(slot_of(key.as_ref())).expect("there are 16,384 slots")
}
