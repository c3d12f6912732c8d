//! Delays commands during CLIENT PAUSE.

use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::command::{Command, Property};
use kelp_redis::route::{AllNodesCommand, NodeCommand, Route};
use tokio::sync::oneshot;

use super::{Input, Mark, Session};
use crate::ports::redis_port::RedisContext;

impl Session {
    pub(super) fn is_paused(&self, command: &Command) -> bool {
        let is_write =
            counts_as_write(command) || (command.is_exec() && self.transaction.may_write());
        let unpause = Route::Node(NodeCommand::AllNodes(AllNodesCommand::ClientUnpause));
        self.context.registry().pause_left(is_write).is_some()
            && command.route != unpause
            && !self.is_sentinel
    }

    /// If the client leaves or the node stops meanwhile, the command is not executed.
    pub(super) fn wait_for_pause(
        &mut self,
        mark: Mark,
        command: &'static Command,
        arguments: Vec<Bytes>,
    ) {
        let writes = if command.is_exec() {
            self.transaction.writes().cloned().collect()
        } else {
            vec![arguments.clone()]
        };
        let is_write = counts_as_write(command) || command.is_exec();
        let (context, client) = (Arc::clone(&self.context), Arc::clone(&self.client));
        let (paused, cancelled) = oneshot::channel();
        self.tasks.paused = (self.input == Input::Open).then_some(paused);
        let ended = async move {
            let is_write = is_write && !are_harmless(&context, writes).await;
            client.details().is_blocked = true;
            let has_ended = tokio::select! {
                biased;
                () = context.registry().pause_ended(is_write) => true,
                _ = cancelled => false,
            };
            client.details().is_blocked = false;
            has_ended
        };
        self.alone(mark, ended, move |session, has_ended| {
            if !has_ended {
                return session.close_unanswered(mark);
            }
            let started = session.now();
            session.queue_or_run(Mark { started, ..mark }, command, arguments);
        });
    }
}

fn counts_as_write(command: &Command) -> bool {
    command.may_write() || command.is(Property::WritesInRedis)
}

async fn are_harmless(context: &RedisContext, commands: Vec<Vec<Bytes>>) -> bool {
    let view = context.replica().raft.state().view();
    let check = move || {
        view.redis(0)?.read(|store| {
            Ok(commands
                .iter()
                .all(|command| kelp_redis::declares_no_writes(store, command)))
        })
    };
    context.on_disk(check).await == Ok(true)
}
