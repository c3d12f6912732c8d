//! Learns what has become of numbered writes, from the shard that has their slot by then.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kelp_raft::Raft;
use kelp_seams::mutant;
use kelp_state::shard::{Coverage, Target};
use kelp_state::{Command, CommandIdentity, CommandReply, GroupId, Operation, ReplyStatus};
use tokio::time::{Instant, sleep};

use super::log::{COMMAND_TIME_MAX, RemoteLog};
use super::{Lease, Outbound};
use crate::ports::connections::PortContext;
use crate::ports::shard::Owner;

/// The first pause between two tries is a fraction of an election. Each is a tenth longer than the last.
const PAUSE_MIN: Duration = Duration::from_millis(25);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// A write that was sent under a number, and has no reply.
pub(crate) struct Doubt {
    pub(crate) number: CommandIdentity,
    pub(crate) target: Target,
    pub(crate) fate: Option<Fate>,
}

pub(crate) enum Fate {
    /// It was not executed, and never will be.
    Cancelled,
    /// With this reply, in RESP.
    Executed(Bytes),
    /// Apply has refused it, or no longer knows its reply or its session.
    Other(CommandReply),
}

/// Cancels the numbers until each has its fate. The caller limits the time, and keeps their session.
///
/// The newest comes first, so that no late write is executed behind one that was cancelled.
pub(crate) async fn cancel(port: &PortContext, relay: &Arc<Outbound>, doubts: &mut [&mut Doubt]) {
    let (raft, mut pause) = (&port.replica.raft, PAUSE_MIN);
    let is_open = |doubt: &&mut Doubt| doubt.fate.is_none();
    while let Some(newest) = doubts.iter().rposition(is_open) {
        if let Some(shard) = shard_of(raft, doubts[newest].target) {
            let open = doubts.iter_mut().rev().filter(|doubt| is_open(doubt));
            let mut run: Vec<_> = open
                .take_while(|doubt| shard_of(raft, doubt.target) == Some(shard))
                .collect();
            if mutant!("cancel_oldest_first") {
                run.reverse();
            }
            let commands: Vec<_> = run.iter().map(|doubt| doubt.command()).collect();
            if let Ok(mut log) = RemoteLog::send(port, relay, shard, &commands).await {
                for doubt in run {
                    doubt.fate = log.reply().await.and_then(Fate::of);
                }
            }
        }
        if doubts[newest].fate.is_none() {
            back_off(&mut pause).await;
        }
    }
}

/// Executes a Redis request of this node exactly once, in another shard. The caller limits the time.
///
/// `None`: nothing was sent, because this shard has `target`.
pub(crate) async fn execute_once(
    port: &PortContext,
    relay: &Arc<Outbound>,
    target: Target,
    command: Command,
) -> Option<Fate> {
    let (raft, mut pause) = (&port.replica.raft, PAUSE_MIN);
    let mut lease = loop {
        if let Some(shard) = shard_of(raft, target) {
            if shard == raft.group() {
                return None;
            }
            if let Ok(lease) =
                Lease::of(port, relay, shard, Instant::now() + COMMAND_TIME_MAX).await
            {
                break lease;
            }
        }
        back_off(&mut pause).await;
    };
    let (command, mut may_have_run) = ([command.numbered(Some(lease.take(1)))], false);
    loop {
        if let Some(shard) = shard_of(raft, target)
            && let Ok(mut log) = RemoteLog::send(port, relay, shard, &command).await
        {
            match log.reply().await.map(Fate::of) {
                Some(Some(Fate::Other(reply)))
                    if reply.status == ReplyStatus::SessionExpired && !may_have_run =>
                {
                    lease.note_expired();
                    return Some(Fate::Cancelled);
                }
                Some(Some(fate)) => return Some(fate),
                Some(None) => {}
                None => may_have_run = true,
            }
        }
        back_off(&mut pause).await;
    }
}

/// `None` while a split is not decided.
pub(crate) fn shard_of(raft: &Raft, target: Target) -> Option<GroupId> {
    match Owner::of(raft, target, Coverage::Cluster) {
        Owner::Shard(shard) => Some(shard),
        Owner::Here => Some(raft.group()),
        Owner::Paused | Owner::Nowhere => None,
    }
}

async fn back_off(pause: &mut Duration) {
    sleep(*pause).await;
    *pause = PAUSE_MAX.min(*pause + *pause / 10);
}

impl Doubt {
    fn command(&self) -> Command {
        let (database, slot) = match self.target {
            Target::Slot(slot) if !mutant!("cancel_without_slot") => (0, slot),
            Target::Slot(_) | Target::FirstShard | Target::AllSlots => (1, 0),
        };
        let mut number = self.number;
        if mutant!("floor_before_reply") {
            number.floor = number.sequence;
        }
        Operation::Cancel { slot }
            .command(database)
            .numbered(Some(number))
    }
}

impl Fate {
    /// `None` if it must be asked for again.
    fn of(reply: CommandReply) -> Option<Self> {
        Some(match reply.status {
            ReplyStatus::Moved | ReplyStatus::TryAgain => return None,
            ReplyStatus::Cancelled => Self::Cancelled,
            // Of the operations, only a plain put gets a number.
            ReplyStatus::Ok if reply.value.is_empty() => Self::Executed("+OK\r\n".into()),
            _ if !reply.value.is_empty() => Self::Executed(reply.value),
            _ => Self::Other(reply),
        })
    }
}
