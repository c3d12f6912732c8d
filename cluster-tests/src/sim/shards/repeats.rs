//! The steps of the run `suspension` in which a write could be repeated, or be passed by a later one.

use std::sync::mpsc;

use futures_util::FutureExt;
use kelp_redis::Reply;
use kelp_state::{
    BatchNumber, Boot, Command, CommandIdentity, CommandReply, EntryBuilder, NodeId, Operation,
    ReplyStatus, SessionId, SubBatchBuilder, SubBatchId, SubBatchOutcome,
};

use super::router::Router;
use super::scripts::SECOND;
use super::sharded::Sharded;
use crate::sim::Failure;
use crate::sim::scenario::demand;

/// A write to a slot that will leave, whose duplicates arrive late. Its session is closed.
pub(super) struct EarlyWrite {
    command: Command,
    reply: CommandReply,
}

impl EarlyWrite {
    pub(super) fn make(run: &mut Sharded, parent: &[NodeId]) -> Result<Self, Failure> {
        let opened = log(run, parent, 1, &[Operation::OpenSession.command(0)])?;
        let session = SessionId::new(opened.revision.get());
        let mut command = Operation::put(leaving(run, "early").into(), "v".into()).command(0);
        command.identity = Some(CommandIdentity {
            session,
            sequence: 1,
            floor: 1,
        });
        let reply = log(
            run,
            parent,
            2,
            &[
                command.clone(),
                Operation::CloseSession { session }.command(0),
            ],
        )?;
        Ok(Self { command, reply })
    }

    /// Its sub-batch again. After the reply *moved*, its node would send it to the child.
    pub(super) fn repeat_in_parent(
        &self,
        run: &mut Sharded,
        parent: &[NodeId],
    ) -> Result<(), Failure> {
        let reply = log(run, parent, 2, std::slice::from_ref(&self.command))?;
        demand(
            reply == self.reply && reply.status == ReplyStatus::Ok,
            || format!("an executed write gets {reply:?} during the suspension"),
        )
    }

    /// The command again, through another node.
    pub(super) fn repeat_in_child(
        &self,
        run: &mut Sharded,
        child: &[NodeId],
    ) -> Result<(), Failure> {
        let reply = log(run, child, 3, std::slice::from_ref(&self.command))?;
        demand(reply.status == ReplyStatus::SessionExpired, || {
            format!("a write of a closed session gets {reply:?} in the child")
        })
    }
}

/// Pipelines a script that finds its slot suspended, and a write to a slot that stays.
pub(super) fn check_order(run: &mut Sharded, node: NodeId) -> Result<(), Failure> {
    let (first, second) = (
        leaving(run, "first"),
        format!("second{}", run.board.tags[0]),
    );
    let (mut writer, mut reader, key) = (
        run.router("pipeline", 5 * SECOND),
        run.router("order", SECOND),
        second.clone(),
    );
    run.world.cluster.clients().spawn(async move {
        // Only a script that was seen to write is pipelined.
        let staying = format!("{second}0");
        let [seen, script] =
            [&staying, &first].map(|key| ["EVAL", "redis.call('SET', ARGV[1], 1)", "0", key]);
        drop(
            writer
                .relay(node, &[&seen, &script, &["SET", &second, "1"]])
                .await,
        );
    });
    run.pass(SECOND / 2)?;
    let read = run.complete("a read", async move {
        reader.call_from(node, &key, &["GET", &key]).await
    })?;
    demand(matches!(read, Ok(Reply::Null)), || {
        format!("the write behind one that waits for its slot reads {read:?}")
    })
}

/// Relays an increment to nodes that take it only after the relay has given up on them.
pub(super) fn check_broken_relay(
    run: &mut Sharded,
    node: NodeId,
    child: &[NodeId],
) -> Result<(), Failure> {
    let key = leaving(run, "relayed");
    let ask = move |mut router: Router, name: &'static str| {
        let key = key.clone();
        async move { router.relay(node, &[&[name, &key]]).await }
    };
    let read = |run: &mut Sharded| {
        run.wait(|run| {
            Ok(run
                .complete(
                    "a relayed read",
                    ask(run.router("relay", 5 * SECOND), "GET"),
                )?
                .map_err(|cause| format!("{cause:?}")))
        })
    };
    read(run)?;
    run.world
        .cluster
        .clients()
        .spawn(ask(run.router("broken relay", 9 * SECOND), "INCR").map(drop));
    for is_frozen in [true, false] {
        for node in child {
            run.world.cluster.freeze(*node, is_frozen);
        }
        run.pass(5 * SECOND / 2)?;
    }
    let value = read(run)?;
    demand(
        [Reply::Null, Reply::Bulk("1".into())].contains(&value),
        || format!("one relayed increment leaves {value:?}"),
    )
}

/// Has the leader among `nodes` log the first sub-batch of a node that does not exist, numbered
/// `sender`. Returns its first reply.
pub(super) fn log(
    run: &mut Sharded,
    nodes: &[NodeId],
    sender: u16,
    commands: &[Command],
) -> Result<CommandReply, Failure> {
    let (replies, received) = mpsc::channel();
    run.wait(|run| {
        for node in nodes {
            let (entry, replies) = (entry_of(sender, commands), replies.clone());
            run.world
                .cluster
                .node(*node)
                .spawn_inside(|inside| async move {
                    inside.raft.clock_known().await;
                    if let Ok(proposal) = inside.raft.propose_built(entry).await
                        && let Ok(outcome) = proposal.await
                        && let [
                            SubBatchOutcome::Executed(own) | SubBatchOutcome::ExecutedEarlier(own),
                        ] = &outcome.sub_batches[..]
                    {
                        drop(replies.send(own[0].clone()));
                    }
                });
        }
        run.pass(SECOND / 4)?;
        Ok(received
            .try_recv()
            .map_err(|_| "no node logs the commands".to_owned()))
    })
}

pub(super) fn entry_of(sender: u16, commands: &[Command]) -> EntryBuilder {
    let (mut batch, mut entry) = (SubBatchBuilder::new(), EntryBuilder::new());
    for command in commands {
        batch.append(command).expect("the command is small");
    }
    let id = SubBatchId {
        node: NodeId::new(u16::MAX - sender),
        boot: Boot::new(1),
        batch: BatchNumber::FIRST,
    };
    entry
        .push(batch.take(id, id.batch))
        .expect("the entry is empty");
    entry
}

fn leaving(run: &Sharded, name: &str) -> String {
    format!("{name}{}", run.board.tags.last().expect("a run has tags"))
}
