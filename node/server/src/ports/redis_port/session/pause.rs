//! Delays commands during CLIENT PAUSE.

use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::table::Spec;
use tokio::sync::oneshot;

use super::dispatch::may_write;
use super::{Mark, RedisContext, Session};

impl Session {
    pub(super) fn is_paused(&self, spec: &Spec) -> bool {
        // In Redis, PFCOUNT writes a cache.
        let is_write = may_write(spec)
            || spec.name == "pfcount"
            || (spec.name == "exec" && self.transaction.may_write());
        self.context.registry().pause_left(is_write).is_some() && spec.name != "client|unpause"
    }

    /// If the client leaves or the node stops meanwhile, the command is not executed.
    pub(super) fn wait_for_pause(
        &mut self,
        mark: Mark,
        spec: &'static Spec,
        arguments: Vec<Bytes>,
    ) {
        let writes = if spec.name == "exec" {
            self.transaction.writes().cloned().collect()
        } else {
            vec![arguments.clone()]
        };
        let is_write = may_write(spec) || matches!(spec.name, "pfcount" | "exec");
        let (context, client) = (Arc::clone(&self.context), Arc::clone(&self.client));
        let (paused, cancelled) = oneshot::channel();
        self.tasks.paused = self.ending.is_none().then_some(paused);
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
            session.queue_or_run(Mark { started, ..mark }, spec, arguments);
        });
    }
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
