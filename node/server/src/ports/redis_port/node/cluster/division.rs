//! Keeps clients from using a division of the slots that no longer holds.
//!
//! A client lists keys by asking each node that it knows. If it has missed a change of the slots, the
//! parts do not add up. So each sign of such a client gets a reply that makes it read the slots again:
//!
//! ```text
//! a listing on a connection from before the change -> CLUSTERDOWN, once
//! a notification for such a connection             -> the connection is closed
//! a key of a slot that this node has given away    -> MOVED, for one slot of each connection
//! ```

use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_redis::Request;
use kelp_redis::cluster::slot_of;
use kelp_redis::command::Command;
use kelp_redis::route::{DirectCommand, Route};
use kelp_seams::mutant;
use kelp_state::{MIGRATION_FEATURES, NodeId};
use tokio::time::{Instant, sleep};

use super::topology::{own_slots, served_slots, slot_owners};
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::node::clients::Client;

/// Nodes notice a change within a few periods of each other. Beyond this, a link between them is down.
const AGREEMENT_TIME_MAX: Duration = Duration::from_secs(2);
const AGREEMENT_PAUSE: Duration = Duration::from_millis(25);

/// Clients may have a division from another node once it has held so long. Those of a start are shorter.
const SPREAD_TIME: Duration = Duration::from_secs(2);

pub(crate) const OUTDATED: Failure =
    Failure::of("CLUSTERDOWN the slots were divided again; read them, and begin the listing again");

const DISPUTED: Failure =
    Failure::of("CLUSTERDOWN the nodes cannot all reach each other, and disagree about the slots");

/// The division of this node's shard, as it was last computed.
#[derive(Default)]
pub(crate) struct Division {
    state: Mutex<State>,
    /// Whether `redirects` can be true for any slot. It is read for each command.
    has_given_away: AtomicBool,
}

#[derive(Clone, Default)]
struct State {
    /// Counts the changes, except that from no slots: no older division names this node.
    number: u64,
    /// The hash of the nodes and their slots.
    fingerprint: u64,
    since: Option<Instant>,
    /// Whether a client has read it from this node.
    is_shown: bool,
    served: Range<usize>,
    own: Range<usize>,
    /// Covers the slots that clients may have known as this node's, since the last split.
    former: Range<usize>,
    /// Set while another of its nodes has another division.
    disputed_since: Option<Instant>,
}

impl Division {
    pub(super) fn fingerprint(&self) -> u64 {
        lock(&self.state).fingerprint
    }

    #[inline]
    pub(crate) fn has_given_away(&self) -> bool {
        self.has_given_away.load(Ordering::Relaxed)
    }

    /// Whether this node has given the slot to another one, which knows that.
    pub(crate) fn redirects(&self, slot: usize) -> bool {
        let state = lock(&self.state);
        state.disputed_since.is_none() && state.former.contains(&slot) && !state.own.contains(&slot)
    }
}

impl State {
    fn change(&mut self, fingerprint: u64, served: Range<usize>, own: Range<usize>) {
        let is_known = self.is_shown || self.since.is_some_and(|at| at.elapsed() >= SPREAD_TIME);
        let former = if served != self.served {
            // The slots of the other shard get MOVED anyway.
            0..0
        } else if !is_known || self.own.is_empty() {
            self.former.clone()
        } else if self.former.is_empty() {
            self.own.clone()
        } else {
            self.former.start.min(self.own.start)..self.former.end.max(self.own.end)
        };
        *self = Self {
            number: self.number + u64::from(!self.own.is_empty()),
            fingerprint,
            since: Some(Instant::now()),
            is_shown: false,
            served,
            own,
            former,
            disputed_since: None,
        };
    }
}

/// Computes the division from what the topology knows now, and returns its number.
pub(crate) fn follow(context: &RedisContext) -> u64 {
    update(context).number
}

/// Records that a client has read the slots.
pub(super) fn note_shown(context: &RedisContext, client: &Client) {
    client.division.store(follow(context), Ordering::Relaxed);
    lock(&context.registry().topology.division.state).is_shown = true;
}

/// Waits until the nodes have the same division, without which their listings do not add up.
pub(crate) async fn agreed(context: &RedisContext) -> Result<()> {
    // The wait usually outlasts the cleanup after a split, which would hide this planted bug.
    if mutant!("list_foreign_keys") {
        return Ok(());
    }
    while let Some(since) = update(context).disputed_since {
        if since.elapsed() >= AGREEMENT_TIME_MAX {
            return Err(DISPUTED);
        }
        sleep(AGREEMENT_PAUSE).await;
    }
    Ok(())
}

/// The slots whose keys this node lists, unless the client may have an older division.
pub(crate) fn listed_slots(context: &RedisContext, client: &Client) -> Result<Range<usize>> {
    let number = update(context).number;
    if client.division.swap(number, Ordering::Relaxed) != number {
        return Err(OUTDATED);
    }
    Ok(own_slots(context))
}

/// Whether the command is KEYS, SCAN or DBSIZE.
pub(crate) fn is_listing(command: &Command) -> bool {
    use DirectCommand::{DatabaseSize, Keys, Scan};
    matches!(command.route, Route::Direct(DatabaseSize | Keys | Scan))
}

/// The [`Request::listed_slots`] of a script or transaction. With a key, they are those of the node to
/// which Redis Cluster would have sent it.
pub(crate) fn slots_of_request(context: &RedisContext, request: &Request) -> Option<Range<u16>> {
    let commands = || {
        let all = request.commands.iter();
        all.filter_map(|words| Some((Command::resolve(words).ok()?, words)))
    };
    let may_list = |command: &Command| {
        command.runs_script() || (request.is_transaction && is_listing(command))
    };
    if !commands().any(|(command, _)| may_list(command))
        || context.replica().raft.features() < MIGRATION_FEATURES
    {
        return None;
    }
    let slot =
        commands().find_map(|(command, words)| Some(slot_of(command.keys_of(words).first()?)));
    let state = lock(&context.registry().topology.division.state).clone();
    let slots = match slot {
        Some(slot) if !state.own.contains(&slot) => {
            let mut all = slot_owners(context).map(|(.., slots)| slots);
            all.find(|slots| slots.contains(&slot)).unwrap_or_default()
        }
        None if state.disputed_since.is_some() => 0..0,
        _ => state.own,
    };
    let [start, end] =
        [slots.start, slots.end].map(|slot| u16::try_from(slot).expect("slots have 14 bits"));
    Some(start..end)
}

/// The slots whose notifications this node sends; `None` if the client may miss some.
pub(crate) fn notified_slots(context: &RedisContext, client: &Client) -> Option<Range<usize>> {
    let state = update(context);
    let is_disputed = state
        .disputed_since
        .is_some_and(|at| at.elapsed() >= AGREEMENT_TIME_MAX);
    (client.division.load(Ordering::Relaxed) == state.number && !is_disputed).then_some(state.own)
}

fn update(context: &RedisContext) -> State {
    let topology = &context.registry().topology;
    // Under the lock, so that an older result never replaces a newer one.
    let mut state = lock(&topology.division.state);
    let served = served_slots(context);
    let owners: Vec<(NodeId, Range<usize>)> = slot_owners(context)
        .map(|(node, _, slots)| (node, slots))
        .filter(|(_, slots)| served.contains(&slots.start))
        .collect();
    let fingerprint = fingerprint_of(&owners);
    if fingerprint != state.fingerprint {
        let own = owners.iter().find(|(node, _)| *node == context.node());
        state.change(
            fingerprint,
            served,
            own.map_or(0..0, |(_, slots)| slots.clone()),
        );
        let has_given_away = !state.former.is_empty()
            && (state.former.start < state.own.start || state.own.end < state.former.end);
        let flag = &topology.division.has_given_away;
        flag.store(has_given_away, Ordering::Relaxed);
    }
    let differs = |node| {
        topology
            .fingerprint_of(node)
            .is_some_and(|other| other != fingerprint)
    };
    if owners.iter().any(|(node, _)| differs(*node)) {
        state.disputed_since.get_or_insert_with(Instant::now);
    } else {
        state.disputed_since = None;
    }
    state.clone()
}

/// FNV-1a over whole numbers. It is equal on nodes of all versions.
fn fingerprint_of(owners: &[(NodeId, Range<usize>)]) -> u64 {
    let numbers = owners
        .iter()
        .flat_map(|(node, slots)| [node.get().into(), slots.end as u64]);
    numbers.fold(0xcbf2_9ce4_8422_2325, |hash, number| {
        (hash ^ number).wrapping_mul(0x100_0000_01b3)
    })
}
