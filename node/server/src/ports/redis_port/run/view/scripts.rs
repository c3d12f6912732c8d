//! Starts the scripts that were not seen to write: on the connection's task, with a small budget.
//!
//! ```text
//! the pass has a view, or the script waits for one -> runs from memory -> only read: reply
//!                                                                      -> wrote: through the log
//!                                                                      -> otherwise: a long trial
//! ```
//!
//! Any script may turn out to write, so no later command starts before it has run. Scripts are
//! batched all the same: the view that one has waited for also serves the commands that had arrived
//! behind it.

use std::sync::Arc;

use super::View;
use super::cached_reads::Site;
use super::on_task::take_view;
use crate::ports::redis_port::command_meta::CommandMeta;
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::execute::{Call, needs_proposal};
use crate::ports::redis_port::input_pass::InputPass;
use crate::ports::redis_port::replies::Replies;
use crate::ports::redis_port::run::Next;
use crate::ports::redis_port::run::task::{propose_alone, try_on_view};

impl View {
    pub(crate) fn run_script(
        &mut self,
        connection: &mut Connection,
        replies: &mut Replies,
        pass: &mut InputPass,
        meta: &CommandMeta,
        call: Arc<Call>,
    ) -> Next {
        if !connection.context.runs_scripts_on_tasks {
            return try_on_view(connection, call);
        }
        // Never a stale view: what a script reads decides whether it writes.
        let alone = |own: &mut Connection| own.context.replica().raft.view_alone();
        if replies.slots.next_reply() == meta.slot && take_view(connection, replies, pass, alone) {
            return self.run_on_pass_view(connection, replies, pass, meta, call);
        }
        let (context, arrived) = (Arc::clone(&connection.context), pass.arrived());
        Next::alone(async move {
            let view = match context.view().await {
                Ok(view) => view,
                Err(failure) => return Next::Fail(failure),
            };
            Next::then(move |own, meta| {
                let (connection, replies) = (&mut own.connection, &mut own.replies);
                own.pass.share_view(view, arrived);
                connection.follow_table(replies);
                own.view
                    .run_on_pass_view(connection, replies, &mut own.pass, meta, call)
            })
        })
    }

    fn run_on_pass_view(
        &mut self,
        connection: &Connection,
        replies: &mut Replies,
        pass: &mut InputPass,
        meta: &CommandMeta,
        call: Arc<Call>,
    ) -> Next {
        let (context, login) = (&connection.context, &connection.login);
        let settings = pass.facts(context).settings;
        let trial = Some((settings, &**context.replica().raft.slot_guard()));
        let outcome = pass.view.as_ref().map(|view| {
            let site = Site {
                view,
                slot: meta.slot,
                database: call.database,
                trial,
            };
            self.cached_reads
                .execute(site, login, &mut pass.time_slice, &call.request)
        });
        match outcome {
            Some(Ok(outcome)) if needs_proposal(&outcome) => {
                if outcome.has_changed_data {
                    context.writing_scripts.add(&call);
                }
                propose_alone(connection, call)
            }
            Some(Ok(outcome)) if replies.has_memory_for(&outcome.reply) => {
                replies.recorder.activity.lookups += self.cached_reads.lookups;
                context.port.access.log_script_refusals(&outcome);
                Next::Reply(outcome.reply)
            }
            _ => try_on_view(connection, call),
        }
    }
}
