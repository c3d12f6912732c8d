//! The requests of an operator, through the client port. Each is repeated until it has its effect.

use std::time::Duration;

use kelp_client::RequestOptions;
use kelp_server::ports::services::administration::{
    AccessRequest, ShardRequest, ShardsReport, SplitRequest,
};
use kelp_server::ports::services::members::{ChangeRequest, RequestedChange, RequestedMember};
use kelp_state::{GroupId, NodeId};

use super::sharded::Sharded;
use crate::sim::Failure;

const REQUEST_TIME_MAX: Duration = Duration::from_secs(3);
const LIST_PERIOD: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

impl Sharded {
    pub(super) fn enable_slot_rule(&mut self) -> Result<(), Failure> {
        let request = AccessRequest::Shard(ShardRequest::Enable).encode();
        self.wait(|run| run.ask(run.any_shard(), request.clone()))
            .map(drop)
    }

    /// Plans a split, with faults at its steps.
    pub(super) fn split(&mut self, parent: GroupId, at: Option<u16>) -> Result<(), Failure> {
        self.faults.aim(self.world.cluster.now());
        let newest = self.world.cluster.newest_id();
        let request = |run: &Self| {
            let members = run.next_members().take(run.members(parent).len()).collect();
            let request = SplitRequest::Split {
                shard: parent.get(),
                at,
                numbers: None,
                members,
            };
            (run.any_shard(), AccessRequest::Shards(request).encode())
        };
        self.insist(request, |run| run.world.cluster.newest_id() > newest)
    }

    /// Asks once for an abort. The commit may come first.
    pub(super) fn cancel(&mut self, parent: GroupId) -> Result<(), Failure> {
        let request = AccessRequest::Shards(SplitRequest::Cancel {
            shard: parent.get(),
        });
        if self.ask(self.any_shard(), request.encode())?.is_ok() {
            self.board.count("cancels");
        }
        Ok(())
    }

    /// Waits until shard 0 has decided all splits.
    pub(super) fn await_decisions(&mut self) -> Result<(), Failure> {
        let is_pending = |run: &Self| !run.groups.pending().is_empty();
        self.wait(|run| {
            run.pass_while(LIST_PERIOD, is_pending)?;
            if !is_pending(run) {
                return Ok(Ok(()));
            }
            let list = run.ask(
                run.any_shard(),
                AccessRequest::Shards(SplitRequest::List).encode(),
            )?;
            let list = list
                .ok()
                .and_then(|list| serde_json::from_str::<ShardsReport>(&list).ok());
            let shards = list.into_iter().flat_map(|list| list.shards);
            let progress: Vec<_> = shards
                .filter_map(|shard| Some(shard.split?.progress))
                .collect();
            tracing::info!(?progress, "not decided");
            Ok(Err(format!("a split is not decided: {progress:?}")))
        })
    }

    /// Adds a node to a shard, and removes one of the others.
    pub(super) fn replace_member(&mut self, shard: GroupId) -> Result<(), Failure> {
        let before = self.members(shard);
        let request = |change| {
            (
                shard,
                ChangeRequest {
                    expected: None,
                    change,
                }
                .encode(),
            )
        };
        let add = |run: &Self| {
            request(RequestedChange::Add {
                id: None,
                member: run.next_members().next().expect("few ids are taken"),
                stays_learner: false,
                join_within_ms: None,
            })
        };
        let newest = self.world.cluster.newest_id();
        self.insist(add, |run| run.world.cluster.newest_id() > newest)?;
        let remove = |run: &mut Self, gone: NodeId| {
            let change = RequestedChange::Remove {
                id: gone.get(),
                force: false,
            };
            run.insist(
                |_| request(change.clone()),
                |run| !run.members(shard).contains(&gone),
            )
        };
        let gone = *self.rng.pick(&before);
        remove(self, gone)?;
        // An addition with an unknown outcome keeps its id until it is repeated or removed.
        for node in self.members(shard) {
            if !self.world.cluster.has(node) {
                remove(self, node)?;
            }
        }
        self.board.count("members replaced");
        Ok(())
    }

    fn any_shard(&self) -> GroupId {
        *self.rng.pick(&self.shards())
    }

    /// The nodes that get the next ids. The address of a simulated machine follows from its id.
    fn next_members(&self) -> impl Iterator<Item = RequestedMember> {
        let assigned = self.groups.map().map(|map| map.newest_node);
        let newest = assigned
            .max(self.world.cluster.newest_id())
            .map_or(0, NodeId::get);
        (newest + 1..u16::MAX)
            .map(|id| (&self.world.cluster.setup().learner(NodeId::new(id))).into())
    }

    fn insist(
        &mut self,
        request: impl Fn(&Self) -> (GroupId, String),
        is_done: impl Fn(&Self) -> bool,
    ) -> Result<(), Failure> {
        self.wait(|run| {
            if is_done(run) {
                return Ok(Ok(()));
            }
            let (shard, request) = request(run);
            let answer = run.ask(shard, request.clone())?;
            run.pass_while(RETRY_PAUSE, |run| !is_done(run))?;
            Ok(Err(format!("{request} has no effect: {answer:?}")))
        })
    }

    /// Sends a request to any member of `shard`, and pauses after an error.
    pub(super) fn ask(
        &mut self,
        shard: GroupId,
        request: String,
    ) -> Result<Result<String, String>, Failure> {
        let node = *self.rng.pick(&self.members(shard));
        let client = self
            .world
            .cluster
            .clients()
            .inside(|| self.board.client(node, &self.rng));
        self.complete("an operator's request", async move {
            let options = RequestOptions {
                timeout: Some(REQUEST_TIME_MAX),
                ..RequestOptions::default()
            };
            let answer = client.change_members(&request, &options).await;
            if let Err(error) = &answer {
                tracing::warn!(%node, %error, request, "an operator's request failed");
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            answer.map_err(|error| error.to_string())
        })
    }
}
