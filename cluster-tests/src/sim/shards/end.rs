//! The end of a run: the cluster must come to rest, survive a power cut and hold every write.

use std::collections::BTreeSet;
use std::time::Duration;

use kelp_history::{KeyLimits, check_keys};
use kelp_state::shard::FIRST_SHARD;
use kelp_state::{GroupId, NodeId, StateView};

use super::board::{TAG_START, slot};
use super::groups::{Period, cover_all};
use super::log_check;
use super::sharded::Sharded;
use super::traffic::{EXPIRING, PREFIXES, Traffic};
use crate::sim::{Death, Failure, states, workload};

/// A key of database 1, which only shard 0 may keep.
pub(super) const UNSHARDED_KEY: &str = "unsharded";

/// The interval of the check for rest, which reads all rows.
const POLL: Duration = Duration::from_millis(300);

/// The acknowledged calls that a run needs before its last reads.
const ACKNOWLEDGED_MIN: usize = 200;

impl Sharded {
    /// Ends faults and clients, and makes the last checks.
    pub(super) fn finish(&mut self) -> Result<(), Failure> {
        self.faults.end();
        self.pass(Duration::from_secs(1))?;
        self.until("too few calls are acknowledged", |run| {
            let history = &run.board.history;
            history.with_calls(|calls| calls.iter().filter(|call| call.reply().is_some()).count())
                >= ACKNOWLEDGED_MIN
        })?;
        self.stop_clients()?;
        // A restart could hide a task that is stuck, and a rest could hide a missing sync.
        if self.rng.chance(700) {
            self.settle()?;
        }
        self.world
            .cluster
            .kill_all(&self.world.cluster.ids(), Death::Power);
        self.world.cluster.start_all();
        self.settle()?;
        for shard in self.shards() {
            states::compare(&self.world.cluster, &self.members(shard)).map_err(Failure::Apart)?;
        }
        self.last_reads()?;
        self.check_logs()?;
        self.check_history()
    }

    /// Stops all clients, and checks those that a restart of their nodes would excuse.
    pub(super) fn stop_clients(&mut self) -> Result<(), Failure> {
        self.board.notes().is_stopped = true;
        self.finish_loads()?;
        let Some(result) = self.pipelines.take() else {
            return Ok(());
        };
        self.receive("the pipelines", &result)?
            .map_err(Failure::Demand)
    }

    /// Waits until nothing is left of any split, and the replicas of each shard are equal.
    pub(super) fn settle(&mut self) -> Result<(), Failure> {
        self.wait(|run| {
            run.pass(POLL).map(|()| {
                run.rest()
                    .inspect_err(|lack| tracing::info!(lack, "not at rest"))
            })
        })
    }

    /// Fails with what is not finished.
    fn rest(&self) -> Result<(), String> {
        let shards = self.shards();
        let members: BTreeSet<_> = shards
            .iter()
            .flat_map(|shard| self.members(*shard))
            .collect();
        let running = self.world.cluster.ids().into_iter().collect();
        if let Some(node) = members.symmetric_difference(&running).next() {
            return Err(format!(
                "node {node} runs and is in no shard, or the reverse"
            ));
        }
        let newest = |shard| {
            self.groups
                .newest(shard)
                .ok_or(format!("shard {shard} has no state"))
        };
        let (first, mut served) = (newest(FIRST_SHARD)?, Vec::new());
        for shard in shards {
            let period = newest(shard)?;
            if (period.versions(), &period.tables) != (first.versions(), &first.tables) {
                return Err(format!(
                    "shard {shard} has other shared tables than shard 0"
                ));
            }
            if let Some(state) = &period.state
                && (state.suspension.is_some() || state.cleanup.is_some())
            {
                return Err(format!(
                    "shard {shard} has not finished its split: {state:?}"
                ));
            }
            self.replicas_rest(shard, period)?;
            served.push(period.served.clone());
        }
        let is_whole = self.groups.pending().is_empty() && cover_all(served.iter().cloned());
        is_whole.then_some(()).ok_or(format!(
            "a split is pending, or {served:?} are not all slots"
        ))
    }

    fn replicas_rest(&self, shard: GroupId, period: &Period) -> Result<(), String> {
        let (members, mut end) = (self.members(shard), None);
        for node in &members {
            let seen = self
                .world
                .cluster
                .node(*node)
                .observe(|inside| (inside.raft.status(), inside.raft.state().view()));
            let (status, view) = seen.ok_or(format!("node {node} does not serve"))?;
            let own: Vec<NodeId> = status.members.keys().copied().collect();
            if own != members || status.members.values().any(|member| !member.voter) {
                return Err(format!("node {node} has the members {:?}", status.members));
            }
            let end = *end.get_or_insert(status.last_log);
            if status.leader.is_none() || status.last_log != end || status.applied != end {
                return Err(format!(
                    "node {node} is not level with shard {shard}: {status:?}"
                ));
            }
            check_rows(&view, shard, period).map_err(|lack| format!("node {node} {lack}"))?;
        }
        Ok(())
    }

    pub(super) fn last_reads(&mut self) -> Result<(), Failure> {
        let read = |tag: String| {
            let mut reader =
                Traffic::new(self.router(&format!("last reads {tag}"), Duration::from_secs(5)));
            async move {
                for prefix in PREFIXES {
                    while !reader.read(&format!("{prefix}{tag}")).await {
                        tokio::time::sleep(POLL).await;
                    }
                }
            }
        };
        let reads = futures_util::future::join_all(self.board.tags.iter().cloned().map(read));
        self.complete("the last reads", reads).map(drop)
    }

    fn check_logs(&self) -> Result<(), Failure> {
        let mut count = 0;
        for shard in self.shards() {
            let period = self.groups.newest(shard).expect("all shards are at rest");
            let (history, log) = (self.world.history(), self.world.log_of(shard));
            let found = log_check::check(history, &self.groups, shard, &period.served, log)?;
            count += found.writes + found.reads;
        }
        let name = "replies checked against the logs".to_owned();
        self.board.notes().counters.insert(name, count);
        Ok(())
    }

    pub(super) fn check_history(&mut self) -> Result<(), Failure> {
        let history = &self.board.history;
        for name in ["append", "counter"] {
            let workload = workload::named(name).expect("it is a general workload");
            history.with_calls(|calls| {
                workload
                    .check(calls)
                    .map_err(|finding| Failure::from(finding.explained(calls)))
            })?;
        }
        // Appends of unknown outcome do not commute, so the search can take few of them.
        self.world.keys = check_keys(
            history,
            KeyLimits {
                open_max: 6,
                ..KeyLimits::default()
            },
        )?;
        Ok(())
    }
}

/// Looks for foreign and expired rows by the names in their keys, without the product's filter.
fn check_rows(view: &StateView, shard: GroupId, period: &Period) -> Result<(), String> {
    let mut has_database_1 = false;
    for row in view.engine() {
        let (key, _) = row.map_err(|error| format!("cannot read: {error}"))?;
        let key = key.escape_ascii().to_string();
        let is_foreign = |tag: usize| !period.served.contains(&slot(&key[tag..]));
        if key.find(TAG_START).is_some_and(is_foreign) || key.contains(EXPIRING) {
            return Err(format!("still has the row {key}"));
        }
        has_database_1 |= key.contains(UNSHARDED_KEY);
    }
    match (has_database_1, shard == FIRST_SHARD) {
        (true, false) => Err("still has database 1".to_owned()),
        (false, true) => Err("has lost database 1".to_owned()),
        _ => Ok(()),
    }
}
