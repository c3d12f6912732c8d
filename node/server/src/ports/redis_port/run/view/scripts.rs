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

use kelp_state::StateView;

use super::View;
use super::cached_reads::Site;
use super::on_task::take_view;
use crate::ports::failure::Result;
use crate::ports::redis_port::execute::{Call, needs_proposal};
use crate::ports::redis_port::mark::Mark;
use crate::ports::redis_port::run::parts::Parts;
use crate::ports::redis_port::run::task::{propose_alone, try_on_view};

impl View {
    pub(crate) fn run_script(&mut self, parts: &mut Parts, mark: Mark, call: Arc<Call>) {
        if !parts.context.runs_scripts_on_tasks {
            return try_on_view(parts, mark, call);
        }
        if parts.replies.slots.next_reply() == mark.slot
            && take_view(&mut parts.connection, &mut parts.replies, &mut parts.pass)
        {
            return self.run_on_pass_view(parts, mark, call);
        }
        let (context, arrived) = (Arc::clone(&parts.context), parts.pass.arrived());
        let view = async move { context.view().await };
        parts.alone(
            mark,
            view,
            move |parts, view: Result<StateView>| match view {
                Ok(view) => {
                    parts.pass.share_view(view, arrived);
                    parts.connection.follow_table(&mut parts.replies);
                    parts.hand_to(move |own: &mut Self, parts| {
                        own.run_on_pass_view(parts, mark, call);
                    });
                }
                Err(error) => parts.answer(mark, Err(error)),
            },
        );
    }

    fn run_on_pass_view(&mut self, parts: &mut Parts, mark: Mark, call: Arc<Call>) {
        let settings = parts.facts().settings;
        let trial = Some((settings, &**parts.context.replica().raft.slot_guard()));
        let outcome = parts.pass.view().and_then(|view| {
            let site = Site {
                view,
                slot: mark.slot,
                database: call.database,
                trial,
            };
            self.reader
                .cached_reads
                .execute(
                    site,
                    &parts.connection.login,
                    &mut parts.time_slice,
                    &call.request,
                )
                .ok()
        });
        match outcome {
            Some(outcome) if needs_proposal(&outcome) => {
                if outcome.has_changed_data {
                    parts.context.writing_scripts.add(&call);
                }
                propose_alone(parts, mark, call);
            }
            Some(outcome) if parts.replies.has_memory_for(&outcome.reply) => {
                parts.replies.recorder.activity.lookups += self.reader.cached_reads.lookups;
                parts.context.port.access.log_script_refusals(&outcome);
                parts.answer(mark, Ok(outcome.reply));
            }
            _ => try_on_view(parts, mark, call),
        }
    }
}
