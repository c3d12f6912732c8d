//! WAIT and WAITAOF: how many replicas have the writes of a connection.
//!
//! An acknowledged write is on a majority, so asking for no more than that takes no wait. For more,
//! the node takes a read index and asks the leader who has it. Another shard gets the command
//! through the relay. A count may be too low, never too high.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use kelp_admin::lock::lock;
use kelp_raft::{Raft, Role, SyncMode};
use kelp_redis::Reply;
use kelp_redis::arguments::integer;
use kelp_redis::command::Command;
use kelp_state::shard::Target;
use kelp_state::{EXACT_FEATURES, GroupId, LogIndex, Member};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

use super::RedisContext;
use super::execute::{Call, Executed};
use super::node::clients::{Client, Interrupt};
use super::peers::call_since;
use super::registry::WAIT_MAX;
use super::relay::Relayed;
use crate::ports::failure::{Failure, Result};
use crate::ports::relay::Origin;

/// The pause between two counts doubles from about one sync up to a fraction of an election.
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// How long the count of another shard may arrive after the timeout: a round trip on a busy network.
const RELAY_TIME_MAX: Duration = Duration::from_millis(250);

/// The shards that a connection may have written to.
#[derive(Default)]
pub(crate) struct WrittenShards {
    /// Set for each write, so it needs no lock.
    has_own: AtomicBool,
    listed: Mutex<BTreeSet<GroupId>>,
}

/// The arguments of WAIT or WAITAOF.
struct Wanted {
    /// Only WAITAOF asks about the local disk.
    local: Option<bool>,
    replicas: usize,
    timeout: Duration,
}

/// What is known of the replicas in one shard.
struct Tally {
    /// A slot of that shard, unless it is this node's.
    target: Option<Target>,
    replicas: AtomicUsize,
}

impl WrittenShards {
    #[inline]
    pub(super) fn add_own(&self) {
        self.has_own.store(true, Ordering::Relaxed);
    }

    pub(super) fn add(&self, shards: impl IntoIterator<Item = GroupId>) {
        lock(&self.listed).extend(shards);
    }

    /// One for each shard, with what its majority guarantees. Without a write it is that of this node.
    fn tallies(&self, raft: &Raft) -> Vec<Tally> {
        let (listed, own) = (lock(&self.listed).clone(), raft.group());
        let mut tallies = Vec::new();
        if let Some(state) = raft.shard_state() {
            let others = listed.iter().filter(|number| **number != own);
            let shards = others.filter_map(|number| state.map.shards.get(number));
            tallies.extend(shards.map(|shard| {
                Tally::of_majority(
                    Some(Target::Slot(shard.slots.start)),
                    shard.members.values(),
                )
            }));
        }
        if tallies.is_empty() || self.has_own.load(Ordering::Relaxed) || listed.contains(&own) {
            tallies.push(Tally::of_majority(None, raft.status().members.values()));
        }
        tallies
    }
}

impl Wanted {
    fn parse(context: &RedisContext, arguments: &[Bytes]) -> Result<Self> {
        let (local, replicas, timeout) = match arguments {
            [_, replicas, timeout] => (None, integer(replicas)?, timeout),
            [_, local, replicas, timeout] => {
                let local @ 0..=1 = integer(local)? else {
                    return Err(Failure::of(
                        "ERR value is out of range, value must between 0 and 1",
                    ));
                };
                let Ok(replicas @ 0..) = integer(replicas) else {
                    return Err(Failure::of("ERR value is out of range, must be positive"));
                };
                (Some(local == 1), replicas, timeout)
            }
            _ => return Err(Failure::SYNTAX),
        };
        let timeout = match integer(timeout) {
            Err(_) => return Err(Failure::of("ERR timeout is not an integer or out of range")),
            Ok(..0) => return Err(Failure::of("ERR timeout is negative")),
            Ok(0) => WAIT_MAX,
            Ok(millis)
                if millis
                    .checked_add_unsigned(context.port.clock.wall().get())
                    .is_none() =>
            {
                return Err(Failure::of("ERR timeout is out of range"));
            }
            Ok(millis) => WAIT_MAX.min(Duration::from_millis(millis.unsigned_abs())),
        };
        Ok(Self {
            local,
            replicas: usize::try_from(replicas.max(0)).unwrap_or(usize::MAX),
            timeout,
        })
    }

    fn is_met(&self, is_synced: bool, tallies: &[Tally]) -> bool {
        (is_synced || self.local != Some(true)) && fewest(tallies) >= self.replicas
    }

    fn reply(&self, is_synced: bool, tallies: &[Tally]) -> Reply {
        let replicas = Reply::count(fewest(tallies));
        match self.local {
            None => replicas,
            Some(_) => Reply::Array(vec![Reply::count(is_synced), replicas]),
        }
    }
}

impl Tally {
    fn of_majority<'a>(target: Option<Target>, members: impl Iterator<Item = &'a Member>) -> Self {
        Self {
            target,
            replicas: AtomicUsize::new(members.filter(|member| member.voter).count() / 2),
        }
    }

    /// Takes the results of `count` until there are enough.
    async fn raise_to<F: Future<Output = Option<usize>>>(
        &self,
        wanted: usize,
        count: impl Fn() -> F,
    ) {
        let mut pause = PAUSE_MIN;
        while self.replicas.load(Ordering::Relaxed) < wanted {
            let replicas = count().await.unwrap_or(0);
            self.replicas.fetch_max(replicas, Ordering::Relaxed);
            if replicas < wanted {
                sleep(pause).await;
                pause = PAUSE_MAX.min(2 * pause);
            }
        }
    }
}

/// The reply without a wait, and whether it is all that the client asks for.
pub(super) fn known_copies(
    context: &RedisContext,
    client: &Client,
    arguments: &[Bytes],
) -> Result<(Reply, bool)> {
    let (wanted, raft) = (Wanted::parse(context, arguments)?, &context.replica().raft);
    let is_synced = raft.sync_mode() == SyncMode::Always;
    let tallies = client.written.tallies(raft);
    Ok((
        wanted.reply(is_synced, &tallies),
        wanted.is_met(is_synced, &tallies),
    ))
}

/// Runs the command as a blocking one. Returns `None` if `interrupt` is dropped.
pub(super) async fn wait_for_copies(
    context: &Arc<RedisContext>,
    client: &Client,
    call: &Call,
    origin: Origin,
    interrupt: oneshot::Receiver<Interrupt>,
) -> Result<Option<Executed>> {
    let wanted = Wanted::parse(context, &call.request.commands[0])?;
    let raft = &context.replica().raft;
    let end = Instant::now() + wanted.timeout;
    let tallies = client.written.tallies(raft);
    let is_synced = AtomicBool::new(raft.sync_mode() == SyncMode::Always);
    client.details().is_blocked = true;
    let sync = async {
        if wanted.local == Some(true) {
            is_synced.store(raft.sync_applied().await.is_ok(), Ordering::Relaxed);
        }
    };
    let (mut counts, replicas) = (Vec::new(), wanted.replicas);
    for tally in &tallies {
        counts.push(async move {
            let _enough_or_late = match tally.target {
                None => timeout_at(end, count_here(context, tally, replicas)).await,
                Some(target) => {
                    let count = || count_elsewhere(context, call, origin, target, end);
                    timeout_at(end + RELAY_TIME_MAX, tally.raise_to(replicas, count)).await
                }
            };
        });
    }
    let counted = async {
        let _synced_or_late = timeout_at(end, sync).await;
        join_all(counts).await;
    };
    tokio::select! {
        biased;
        () = counted => {}
        ending = interrupt => match ending {
            Ok(ending) => ending.into_result()?,
            Err(_) => return Ok(None),
        },
    }
    let reply = wanted.reply(is_synced.load(Ordering::Relaxed), &tallies);
    Ok(Some(call.answered(&reply)))
}

/// On the leader: the members that have the entry at `index` on their disks, less one for the
/// master of Redis. A leader that was deposed is right too, because it counts only committed entries.
pub(crate) fn replicas_with(raft: &Raft, index: LogIndex) -> Option<usize> {
    let status = raft.status();
    if status.role != Role::Leader || status.committed < Some(index) {
        return None;
    }
    let followers = status.replication.into_values();
    let own = raft.kept().map(|kept| kept.index);
    let copies = followers.chain([own]).filter(|last| *last >= Some(index));
    copies.count().checked_sub(1)
}

fn fewest(tallies: &[Tally]) -> usize {
    let counts = tallies
        .iter()
        .map(|tally| tally.replicas.load(Ordering::Relaxed));
    counts.min().unwrap_or(0)
}

async fn count_here(context: &RedisContext, tally: &Tally, wanted: usize) {
    if tally.replicas.load(Ordering::Relaxed) >= wanted {
        return;
    }
    let index = loop {
        if let Ok(view) = context.view().await
            && let Ok(Some(index)) = context.on_disk(move || view.applied()).await
        {
            break index;
        }
        sleep(PAUSE_MAX).await;
    };
    tally.raise_to(wanted, || ask_leader(context, index)).await;
}

async fn ask_leader(context: &RedisContext, index: LogIndex) -> Option<usize> {
    let raft = &context.replica().raft;
    let leader = raft.status().leader?;
    if leader == context.node() {
        return replicas_with(raft, index);
    }
    let body = Reply::Array(vec![Reply::simple("copies"), Reply::count(index.get())]);
    count_of(
        &call_since(context, EXACT_FEATURES, leader, &body)
            .await
            .ok()?,
    )
}

/// Sends the command to the shard of `target`, with what is left of its timeout.
async fn count_elsewhere(
    context: &Arc<RedisContext>,
    call: &Call,
    origin: Origin,
    target: Target,
    end: Instant,
) -> Option<usize> {
    let left = end.checked_duration_since(Instant::now())?;
    let mut call = call.clone();
    let words = &mut call.request.commands[0];
    *words.last_mut()? = (left.as_millis() + 1).to_string().into();
    let mut relayed = Relayed::new(context, origin);
    relayed.push(Command::find(&words[0])?, Arc::new(call), target);
    count_of(&Reply::decode(&mut relayed.next().await.ok()?.reply)?)
}

/// The replicas in a reply.
fn count_of(reply: &Reply) -> Option<usize> {
    match reply {
        Reply::Integer(count) => usize::try_from(*count).ok(),
        Reply::Array(counts) => count_of(counts.last()?),
        _ => None,
    }
}
