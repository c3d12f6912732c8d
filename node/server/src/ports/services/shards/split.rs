//! Executes `kelp shard split`, `cancel` and `list`.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use kelp_raft::SyncMode;
use kelp_redis::acl::{Action, Rights};
use kelp_state::shard::{FIRST_SHARD, MapChange, Members, ShardMap, SharedTable};
use kelp_state::{GroupId, Member, NodeId};
use tokio::time::{Instant, sleep};

use super::{ReportedShard, ReportedSplit, ShardLoad, ShardNode, ShardsReport, SplitRequest};
use crate::access::{AccessError, Actor};
use crate::ports::connections::PortContext;
use crate::replica::shard::{ShardReport, Shards};

/// The writes per second are counted for this long.
const SAMPLE_TIME: Duration = Duration::from_millis(250);

/// The longest name or address, as in a membership.
const TEXT_BYTES_MAX: usize = 255;

impl SplitRequest {
    /// The right that it needs.
    pub(crate) fn action(&self) -> Action {
        match self {
            Self::Map | Self::List => Action::Status,
            Self::Split { .. } | Self::Cancel { .. } | Self::Resume => Action::Members,
        }
    }
}

pub(crate) async fn execute(
    port: &PortContext,
    actor: Actor,
    request: SplitRequest,
) -> Result<ShardsReport, AccessError> {
    let (access, shards, action) = (&port.access, &*port.replica.shards, request.action());
    let check = |rights: &Rights| rights.check(action);
    let (change, description) = match request {
        // As `status`, these are checked on arrival, and need no majority.
        SplitRequest::Map => return Ok(map_of(shards)),
        SplitRequest::List => return Ok(port.list_shards().await),
        SplitRequest::Split {
            shard,
            at,
            members,
            numbers,
        } => {
            access.authorize(actor, check).await?;
            let members: Vec<Member> = members.into_iter().map(Member::from).collect();
            let peers: Vec<_> = members.iter().map(|member| member.peer.as_str()).collect();
            let description = format!("shard split {shard} {}", peers.join(","));
            let parent = GroupId::new(shard);
            check_plan(shards, parent, &members).await?;
            (
                MapChange::Plan {
                    parent,
                    first_slot: at,
                    numbers: numbers.map(|(child, node)| (GroupId::new(child), NodeId::new(node))),
                    members,
                },
                description,
            )
        }
        SplitRequest::Resume => {
            access.authorize(actor, check).await?;
            if !shards.is_rejoining() || shards.raft.group() != FIRST_SHARD {
                let text =
                    "this is not the node of a shard 0 that waits after a recovery or a restore";
                return Err(AccessError::Invalid(text.to_owned()));
            }
            access.record(actor, check, "shard resume --force").await?;
            shards.try_rejoin(true).await?;
            return Ok(map_of(shards));
        }
        SplitRequest::Cancel { shard } => {
            access.authorize(actor, check).await?;
            let state = shards.state();
            let split = state.map.splits().find(|(parent, _)| parent.get() == shard);
            let (_, split) = split.ok_or_else(|| {
                AccessError::Invalid(format!("shard {shard} has no pending split"))
            })?;
            let cause = "it was cancelled".to_owned();
            (
                MapChange::Abort {
                    child: split.child,
                    cause,
                },
                format!("shard cancel {shard}"),
            )
        }
    };
    access.record(actor, check, &description).await?;
    Ok(with_loads(shards, &shards.change_map(change).await?).await)
}

impl PortContext {
    /// The shard of this node, if there are several or a split is pending.
    pub fn own_shard(&self) -> Option<u32> {
        let raft = &self.replica.raft;
        raft.slot_guard().served().map(|_| raft.group().get())
    }

    /// The map as this node has it.
    pub fn shard_map(&self) -> ShardsReport {
        map_of(&self.replica.shards)
    }

    /// Asks all shards for what `kelp shard list` shows.
    pub fn list_shards(&self) -> BoxFuture<'_, ShardsReport> {
        let shards = &self.replica.shards;
        Box::pin(async move { with_loads(shards, &shards.state().map).await })
    }
}

/// The map as this node has it.
pub(crate) fn map_of(shards: &Shards) -> ShardsReport {
    listed(shards, &shards.state().map)
}

/// The checks that apply cannot make.
pub(super) async fn check_plan(
    shards: &Shards,
    parent: GroupId,
    new: &[Member],
) -> Result<(), AccessError> {
    let refused = |text: &str| Err(AccessError::Invalid(text.to_owned()));
    let map = &shards.state().map;
    if !shards.raft.slot_guard().report().0.is_enforced {
        return refused("a split needs the slot rule: run `kelp shard enable` first");
    } else if shards.raft.sync_mode() != SyncMode::Always {
        return refused("a split needs the sync mode always: send CONFIG SET appendfsync always");
    } else if !map.shards.contains_key(&parent) && map.parent_of(parent).is_none() {
        return refused(&format!(
            "there is no shard {parent}: `kelp shard list` shows all"
        ));
    }
    check_hosts(new).map_err(AccessError::Invalid)?;
    let leader = shards.find(parent, &ShardReport::leads).await;
    let leader = leader
        .ok_or_else(|| AccessError::Unavailable(format!("no leader of shard {parent} answers")))?;
    let (needed, given) = (leader.voter_count, new.len());
    if given != needed {
        return refused(&format!(
            "a split needs as many new nodes as shard {parent} has voters: {needed}, not {given}"
        ));
    }
    for table in SharedTable::ALL {
        shards.check_size(table, 0).await?;
    }
    Ok(())
}

fn check_hosts(new: &[Member]) -> Result<(), String> {
    let (mut peers, mut hosts) = (BTreeSet::new(), BTreeSet::new());
    for Member {
        name,
        peer,
        client,
        http,
        ..
    } in new
    {
        if [name, peer, client, http]
            .iter()
            .any(|text| text.len() > TEXT_BYTES_MAX)
        {
            return Err(format!(
                "a name or an address has at most {TEXT_BYTES_MAX} bytes"
            ));
        }
        if !peers.insert(peer) {
            return Err(format!("the address {peer} is given twice"));
        }
        let (host, _) = peer
            .rsplit_once(':')
            .ok_or_else(|| format!("'{peer}' is not HOST:PORT"))?;
        let host = host.trim_matches(['[', ']']).to_lowercase();
        let is_loopback =
            host == "localhost" || host.parse().is_ok_and(|own: IpAddr| own.is_loopback());
        if !is_loopback && !hosts.insert(host.clone()) {
            return Err(format!(
                "two new nodes are on the host {host}, and would fail together"
            ));
        }
    }
    Ok(())
}

fn listed(shards: &Shards, map: &ShardMap) -> ShardsReport {
    let all = map.shards.iter().map(|(number, shard)| ReportedShard {
        shard: number.get(),
        first_slot: shard.slots.start,
        last_slot: shard.slots.end - 1,
        nodes: nodes_of(&shard.members),
        load: None,
        split: shard.split.as_ref().map(|split| ReportedSplit {
            child: split.child.get(),
            first_slot: split.first_slot,
            nodes: nodes_of(&split.members),
            ..ReportedSplit::default()
        }),
        aborted: Some(shard.aborted.clone()).filter(|cause| !cause.is_empty()),
    });
    ShardsReport {
        version: map.version.get(),
        own: shards.raft.group().get(),
        shards: all.collect(),
    }
}

fn nodes_of(members: &Members) -> Vec<ShardNode> {
    let nodes = members.clone().into_iter().map(|(node, member)| ShardNode {
        id: node.get(),
        name: member.name,
        peer: member.peer,
        client: member.client,
        http: member.http,
    });
    nodes.collect()
}

async fn with_loads(shards: &Shards, map: &ShardMap) -> ShardsReport {
    let (mut report, mut asked) = (listed(shards, map), Vec::new());
    for shard in &mut report.shards {
        asked.push(add_load(shards, shard));
    }
    join_all(asked).await;
    report
}

async fn add_load(shards: &Shards, shard: &mut ReportedShard) -> Option<()> {
    let group = GroupId::new(shard.shard);
    let first = match shards.find(group, &ShardReport::leads).await {
        Some(report) => report,
        None => shards.find(group, &|_| true).await?,
    };
    let started = Instant::now();
    sleep(SAMPLE_TIME).await;
    let last = shards.report_of(group, NodeId::new(first.node)).await?;
    let millis = u64::try_from(started.elapsed().as_millis()).ok()?;
    // A shard that has not learned of its commit has all of its cleanup before it.
    let is_behind = shard.split.is_none() && last.end < last.paused_end;
    let spare = if last.leads() {
        last.voter_count.saturating_sub(1) / 2
    } else {
        0
    };
    shard.load = Some(ShardLoad {
        can_lose: spare.saturating_sub(last.silent.len()),
        silent: last.silent,
        leader: last.leader,
        bytes: last.bytes,
        writes_per_second: last
            .changes
            .saturating_sub(first.changes)
            .saturating_mul(1_000)
            / millis,
        snapshot_rate: last.snapshot_rate,
        is_cleaning: last.is_cleaning || is_behind,
        rejoining: last.rejoining,
    });
    let split = shard.split.as_mut()?;
    (split.is_suspended, split.progress) = (last.end < last.paused_end, last.progress);
    Some(())
}
