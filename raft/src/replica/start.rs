//! Replica startup.
//!
//! ```text
//! bind identity -> open log and state -> re-apply what was committed -> openraft
//! ```

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use futures_util::future::BoxFuture;
use kelp_state::Changes;
use kelp_storage::Keyspace;
use kelp_storage::raft::{Log, LogNumber};
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use tokio::sync::watch;

use super::members::upkeep;
use super::owner::bind_owner;
use super::{Inner, Raft, shard};
use crate::applier::Unflushed;
use crate::base::error::StartError;
use crate::base::ticks::Ticks;
use crate::base::type_config::{TypeConfig, raft_node};
use crate::log::backlog::Backlog;
use crate::log::conflict::ConflictCheck;
use crate::log::store::LogStore;
use crate::network::Network;
use crate::network::election_hold::ElectionHold;
use crate::network::failover::Failover;
use crate::network::heartbeat;
use crate::network::leader_contact::LeaderContact;
use crate::network::server::Server;
use crate::network::sync_notice::SyncNotices;
use crate::reads::clocks::{self, ReplicatedClock};
use crate::reads::read_index::ReadIndex;
use crate::replica::options::{FixedOptions, RaftOptions, RaftParts, raft_config};
use crate::replica::recovery;
use crate::rpc::links::Links;
use crate::rpc::member_clocks::MemberClocks;
use crate::snapshot::retention::Retention;
use crate::snapshot::state_machine::{OpenRaft, StateMachine};
use crate::snapshot::{Receiver, ReceiverParts, Shipping};

impl Raft {
    /// Starts the replica of `options.group` on this node.
    ///
    /// On data of an earlier run it first re-applies every entry that was known to be committed,
    /// in bounded pieces, so the returned replica never shows an older state than it did before.
    /// An empty replica waits until [`Raft::initialize`] or a leader gives it a membership.
    pub async fn start(options: RaftOptions, parts: RaftParts) -> Result<Self, StartError> {
        Self::start_with(options, parts, FixedOptions::default()).await
    }

    /// Like [`Raft::start`], and with [`Raft::keep_whole_log`] before any of it is discarded.
    pub async fn start_archived(
        options: RaftOptions,
        parts: RaftParts,
    ) -> Result<Self, StartError> {
        let fixed = FixedOptions {
            is_archived: true,
            ..FixedOptions::default()
        };
        Self::start_with(options, parts, fixed).await
    }

    /// An `async fn` is compiled in the crate that awaits it. The box keeps openraft's core in this one.
    #[inline(never)]
    pub(crate) fn start_with(
        options: RaftOptions,
        parts: RaftParts,
        fixed: FixedOptions,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(Self::assemble(options, parts, fixed))
    }

    async fn assemble(
        mut options: RaftOptions,
        parts: RaftParts,
        fixed: FixedOptions,
    ) -> Result<Self, StartError> {
        let config = raft_config(&options, &fixed)?;
        // First, so that the log and the vote of another node are never touched.
        bind_owner(&parts.database, &options)?;
        let log = parts.database.log(LogNumber::new(options.group.get()))?;
        let mut store = LogStore::new(log.clone(), &parts.seams, parts.database.directory());
        let unflushed = Arc::new(Unflushed::new(options.retention.flush_bytes));
        let changes = Changes::new(options.changes_bytes_max);
        let conflicts = Arc::new(ConflictCheck::new(&log, Arc::clone(&store.submitted_vote))?);
        // Before openraft starts, which takes its applied position from the state.
        let opened = recovery::open_state(&options, &parts, &store, &unflushed, changes.clone());
        let (applier, state, start) = opened.await?;
        let wrote_in = recovery::latest_boot(&store, &state, options.node).await?;
        enter_shard(&mut options, &mut store)?;
        store.read_ahead = Some(applier.read_ahead.clone());
        store.speculator = Some(applier.speculator.clone());
        let (progress, keyspace) = (applier.progress.clone(), state.keyspace().clone());
        let clock = Arc::clone(&parts.seams.clock);
        let shipping = shipping(&options, &parts, fixed.is_archived.then_some(&log));
        let links = links(&options, &parts);
        let machine = StateMachine::new(
            applier.clone(),
            store.clone(),
            start,
            keyspace.clone(),
            Arc::clone(&shipping),
            Arc::clone(&unflushed),
        );
        let ending = Arc::clone(&machine.ending);
        let network = Network::new(Arc::clone(&links), Arc::clone(&shipping), &store);
        let demands = Arc::clone(&network.demands);
        let (raft, hold) = open_raft(&options, config, network, &store, machine).await?;

        let time = Arc::new(ReplicatedClock::new(
            raft.clone(),
            Arc::clone(&clock),
            Arc::clone(&links),
            progress.clone(),
            state.clone(),
        ));
        let reads = Arc::new(ReadIndex::new(&raft, &links, &time, &conflicts, &store));
        let contact = Arc::new(LeaderContact::default());
        let server = Arc::new(Server {
            group: options.group,
            raft: raft.clone(),
            reads: Arc::clone(&reads),
            time: Arc::clone(&time),
            backlog: Backlog {
                log: log.clone(),
                progress: progress.clone(),
                unapplied_max: fixed.unapplied_max,
            },
            conflicts,
            demands,
            applier: applier.clone(),
            snapshots: Arc::new(receiver(&options, &parts, &raft, &keyspace, &shipping)),
            clock: Arc::clone(&clock),
            contact: Arc::clone(&contact),
            submitted_vote: Arc::clone(&store.submitted_vote),
            failover: Failover::new(&raft, hold, &links, &contact, &store, &clock),
        });
        let status_changes = watch_status(&raft);
        let retention = Retention {
            raft: raft.clone(),
            log: log.clone(),
            keyspace,
            shipping: Arc::clone(&shipping),
            unflushed: Arc::clone(&unflushed),
            limits: options.retention,
            progress: progress.clone(),
            status_changes: status_changes.clone(),
        };
        tokio::spawn(retention.run());
        let inner = Arc::new(Inner {
            raft,
            links,
            log,
            sync: Arc::clone(&store.sync),
            shipping,
            reads,
            server,
            contact,
            clock,
            executor: parts.seams.executor,
            state,
            published: Arc::clone(&applier.published),
            applier,
            progress,
            unflushed,
            changes,
            status_changes,
            ending,
            time,
            known: options.features,
            serves_from: options.serves_from,
            wrote_in,
            reads_waited: AtomicU64::new(0),
            changing_members: tokio::sync::Mutex::new(()),
            log_ends: super::members::lag::RecentLogEnds::default(),
        });
        Ok(Self { inner }.with_tasks())
    }

    /// Starts the tasks that use the whole replica.
    fn with_tasks(self) -> Self {
        if self.shard_state().is_some_and(|state| state.is_undecided()) {
            tokio::spawn(self.clone().campaign());
        }
        tokio::spawn(Arc::clone(&self.inner.server.failover).run(self.status_watch()));
        let (raft, interval) = (self.inner.raft.clone(), self.inner.links.timing.heartbeat);
        tokio::spawn(heartbeat::run(
            raft,
            self.ticks(),
            interval,
            self.status_watch(),
        ));
        let sync_notices = SyncNotices {
            raft: self.inner.raft.clone(),
            links: Arc::clone(&self.inner.links),
            reads: Arc::clone(&self.inner.reads),
            demands: Arc::clone(&self.inner.server.demands),
            log: self.inner.log.clone(),
        };
        tokio::spawn(sync_notices.run(self.status_watch()));
        tokio::spawn(upkeep::run(self.clone()));
        let (reads, time) = (Arc::clone(&self.inner.reads), Arc::clone(&self.inner.time));
        tokio::spawn(Arc::clone(&time).poll_voters());
        tokio::spawn(clocks::follow_leader(reads, time, self.status_watch()));
        self
    }
}

/// Only peer messages carry the shard. The log and the state keep their numbers.
fn enter_shard(options: &mut RaftOptions, store: &mut LogStore) -> Result<(), StartError> {
    store.shard = shard::stored_shard(&store.log)?;
    options.group = options.group.max(store.shard);
    Ok(())
}

/// The sending end of snapshots. It keeps the whole of an `archived` log.
fn shipping(options: &RaftOptions, parts: &RaftParts, archived: Option<&Log>) -> Arc<Shipping> {
    let (executor, clock) = (&parts.seams.executor, &parts.seams.clock);
    let bytes_per_second = options.snapshot_bytes_per_second;
    let shipping = Shipping::new(Arc::clone(executor), Arc::clone(clock), bytes_per_second);
    *shipping.unarchived.lock() = archived.and_then(Log::first).map(|first| first.index);
    Arc::new(shipping)
}

fn links(options: &RaftOptions, parts: &RaftParts) -> Arc<Links> {
    Arc::new(Links {
        node: options.node,
        group: options.group,
        timing: options.timing,
        near_time_max: options.near_time_max,
        bus: Arc::clone(&parts.bus),
        clocks: Arc::new(MemberClocks::new(Arc::clone(&parts.seams.clock))),
        ticks: Ticks::of(&*parts.seams.clock),
    })
}

/// The receiving end of snapshots.
fn receiver(
    options: &RaftOptions,
    parts: &RaftParts,
    raft: &OpenRaft,
    keyspace: &Keyspace,
    shipping: &Arc<Shipping>,
) -> Receiver {
    Receiver::new(ReceiverParts {
        raft: raft.clone(),
        database: parts.database.clone(),
        keyspace: keyspace.clone(),
        executor: Arc::clone(&parts.seams.executor),
        clock: Arc::clone(&parts.seams.clock),
        rng: Arc::clone(&parts.seams.rng),
        shipping: Arc::clone(shipping),
        known: options.features,
    })
}

/// Starts openraft on the log and the state machine.
async fn open_raft(
    options: &RaftOptions,
    mut config: Arc<openraft::Config>,
    network: Network,
    store: &LogStore,
    machine: StateMachine,
) -> Result<(OpenRaft, Arc<ElectionHold>), StartError> {
    let node = raft_node(options.node);
    let held_for = store.awaited_leader.load(options.node).await?;
    Arc::make_mut(&mut config).enable_elect = held_for.is_none();
    let opened = OpenRaft::new(node, config, network, store.clone(), machine).await;
    let raft = opened.map_err(|error| StartError::Raft(error.to_string()))?;
    // Its metrics have no members and no log until its task has begun to answer.
    let answered = raft.is_initialized().await;
    answered.map_err(|error| StartError::Raft(error.to_string()))?;
    let hold = ElectionHold::start(options.node, &raft, &store.awaited_leader, held_for).await?;
    Ok((raft, hold))
}

/// Counts changes of role, leader, term and membership until the core ends.
fn watch_status(raft: &OpenRaft) -> watch::Receiver<u64> {
    let (sender, receiver) = watch::channel(0);
    let mut metrics = raft.server_metrics();
    // The time of the last contact is left out: it changes with each append on a follower.
    let status_of = |metrics: &RaftServerMetrics<TypeConfig>| {
        let members = [
            &metrics.membership_config,
            &metrics.committed_membership_config,
        ];
        let members = members.map(|members| *members.log_id());
        (metrics.vote, metrics.state, metrics.current_leader, members)
    };
    let mut known = status_of(&metrics.borrow_watched());
    tokio::spawn(async move {
        while metrics.changed().await.is_ok() {
            let status = status_of(&metrics.borrow_watched());
            if std::mem::replace(&mut known, status) != status {
                sender.send_modify(|count| *count += 1);
            }
        }
        sender.send_modify(|count| *count += 1);
    });
    receiver
}
