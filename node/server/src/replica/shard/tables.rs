//! Changes of the shared tables, and their way from shard 0 to all others.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use kelp_seams::mutant;
use kelp_state::access::Credential;
use kelp_state::shard::{FIRST_SHARD, SLOT_END, ShardCommand, ShardState, SharedTable};
use kelp_state::{Command, GroupId, Revision};
use tokio::time::{Instant, sleep};

use super::upkeep::{FOLLOWER_DELAY, PERIOD};
use super::{ShardError, ShardReport, Shards};
use crate::replica::maintenance;
use crate::replica::proposer::outbox::WriteOutcome;

/// The time in which all shards must have a change. It covers an election or a usual suspension.
const CONFIRM_TIME_MAX: Duration = Duration::from_secs(3);

/// About one commit.
const CONFIRM_PAUSE: Duration = Duration::from_millis(10);

/// A command that changes a shared table.
pub(crate) struct TableChange<'a> {
    pub(crate) table: SharedTable,
    pub(crate) credential: Credential,
    pub(crate) command: &'a Command,
    /// Whether it can make the table larger.
    pub(crate) adds: bool,
}

impl Shards {
    /// Executes a change in shard 0. Returns once every slot is served by a shard that has it.
    pub(crate) async fn change_table(
        &self,
        change: TableChange<'_>,
        time_max: Duration,
    ) -> Result<WriteOutcome, ShardError> {
        let TableChange {
            table,
            credential,
            command,
            adds,
        } = change;
        self.check_rejoined()?;
        if adds && self.is_divided() {
            self.check_size(table, command.body.len()).await?;
        }
        let outcome = self
            .execute_in(FIRST_SHARD, credential, command, time_max)
            .await;
        if let WriteOutcome::Done { reply, .. } = &outcome {
            if reply.revision != Revision::ABSENT {
                self.confirm(table, reply.revision).await?;
            } else if self.raft.group() != FIRST_SHARD {
                // The caller tries again, and its copy of the table may be behind.
                sleep(PERIOD).await;
            }
        }
        Ok(outcome)
    }

    /// Refuses a table that would be too large to copy.
    pub(crate) async fn check_size(
        &self,
        table: SharedTable,
        added: usize,
    ) -> Result<(), ShardError> {
        let (view, name) = (self.raft.state().view(), table.name());
        let rows = maintenance::read(&*self.seams.executor, move || view.shared_rows(table)).await;
        let rows =
            rows.ok_or_else(|| ShardError::Unavailable(format!("the {name} cannot be read")))?;
        let bytes: usize = rows
            .iter()
            .map(|(key, value)| key.len() + value.len())
            .sum();
        if bytes + added > SharedTable::BYTES_MAX {
            let limit = SharedTable::BYTES_MAX >> 20;
            return Err(ShardError::Refused(format!(
                "with several shards, the {name} have at most {limit} MiB"
            )));
        }
        Ok(())
    }

    /// The highest feature version that this group may use. Shard 0 is raised last, because all
    /// must be able to read its tables. `None` if a shard does not answer.
    pub(crate) async fn features_max(&self) -> Option<u32> {
        let state = self
            .raft
            .shard_state()
            .filter(|state| state.own == FIRST_SHARD);
        let others: Vec<_> = state
            .iter()
            .flat_map(|state| state.map.shards.keys().skip(1))
            .collect();
        let mut lowest = u32::MAX;
        for shard in others {
            lowest = lowest.min(self.find(*shard, &|_| true).await?.features);
        }
        Some(lowest)
    }

    fn is_divided(&self) -> bool {
        self.raft.slot_guard().served().is_some()
    }

    /// It counts slots, not shards: a parent cannot confirm a change for its suspended child.
    async fn confirm(&self, table: SharedTable, version: Revision) -> Result<(), ShardError> {
        let has_it = &|report: &ShardReport| report.tables[table as usize] >= version.get();
        let (started, mut confirmed) = (Instant::now(), vec![false; SLOT_END.into()]);
        while self.is_divided() {
            let (state, mut lacking) = (self.state(), Vec::new());
            for (number, shard) in &state.map.shards {
                let is_behind = *number == state.own && state.tables[table as usize] < version;
                if is_behind
                    || shard
                        .slots
                        .clone()
                        .any(|slot| !confirmed[usize::from(slot)])
                {
                    lacking.push(*number);
                }
            }
            if lacking.is_empty() {
                break;
            } else if started.elapsed() > CONFIRM_TIME_MAX {
                let shards: Vec<_> = lacking
                    .iter()
                    .map(|shard| format!("shard {shard}"))
                    .collect();
                return Err(ShardError::Unconfirmed(format!(
                    "the change is made, but is not confirmed by {}; it takes effect there later",
                    shards.join(", ")
                )));
            }
            sleep(CONFIRM_PAUSE).await;
            let reports = join_all(lacking.into_iter().map(|shard| self.find(shard, has_it)));
            for report in reports.await.into_iter().flatten() {
                let end = if mutant!("confirm_by_parent") {
                    report.paused_end
                } else {
                    report.end
                };
                let slots = confirmed.get_mut(usize::from(report.first)..usize::from(end));
                slots.unwrap_or_default().fill(true);
            }
        }
        Ok(())
    }

    /// In shard 0, keeps each other shard up to date. One that is down delays no other.
    pub(super) async fn send_tables(&self) {
        let (mut known, mut senders) = (BTreeSet::from([FIRST_SHARD]), FuturesUnordered::new());
        let mut states = self.raft.shard_watch();
        while self.raft.group() == FIRST_SHARD {
            for shard in self.state().map.shards.keys() {
                if known.insert(*shard) {
                    senders.push(self.keep_current(*shard));
                }
            }
            tokio::select! {
                biased;
                Some(()) = senders.next() => {}
                _ = states.changed() => {}
            }
        }
    }

    async fn keep_current(&self, shard: GroupId) {
        let versions = |state: &ShardState| (state.map.version, state.tables);
        let mut states = self.raft.shard_watch();
        loop {
            let changed = Instant::now();
            while !self.leads() && changed.elapsed() < FOLLOWER_DELAY {
                sleep(PERIOD).await;
            }
            let state = self.state();
            if self.send_newer(shard, &state).await.is_none() {
                sleep(PERIOD).await;
                continue;
            }
            let sent = Some(versions(&state));
            drop(
                states
                    .wait_for(|now| now.as_deref().map(versions) != sent)
                    .await,
            );
        }
    }

    /// `Some` if the shard has the versions of `state` now.
    async fn send_newer(&self, shard: GroupId, state: &ShardState) -> Option<()> {
        let report = self.find(shard, &|report| report.leader.is_some()).await?;
        // The map comes first, because suspended slots may wait for it.
        if report.map < state.map.version.get() {
            self.log_in(shard, &ShardCommand::CopyMap(state.map.clone()))
                .await
                .ok()?;
        }
        for table in SharedTable::ALL {
            if report.tables[table as usize] < state.tables[table as usize].get() {
                self.log_in(shard, &self.copy_of(table, state).await?)
                    .await
                    .ok()?;
            }
        }
        Some(())
    }

    /// The command that copies `table` in the version of `state` or a later one.
    pub(super) async fn copy_of(
        &self,
        table: SharedTable,
        state: &ShardState,
    ) -> Option<ShardCommand> {
        let view = self.raft.state().view();
        let read = move || Ok((view.shard_state()?, view.shared_rows(table)?));
        let (visible, rows) = maintenance::read(&*self.seams.executor, read).await?;
        let version = visible?.tables[table as usize];
        (version >= state.tables[table as usize]).then_some(ShardCommand::CopyTable {
            table,
            version,
            rows,
        })
    }
}
