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

use kelp_raft::StateView;

use super::cached_reads::Place;
use super::{Mark, Session};
use crate::ports::failure::Result;
use crate::ports::redis_port::execute::Call;

impl Session {
    pub(super) fn run_script(&mut self, mark: Mark, call: Arc<Call>) {
        if !self.context.runs_scripts_on_tasks || self.settings().is_none() {
            return self.try_on_view(mark, call);
        }
        // A view must be newer than the registration of the keys that a client tracks.
        let is_next = self.replies.next_reply() == mark.slot && !self.recipient.tracking.is_on();
        if is_next && self.take_view() {
            return self.run_on_pass_view(mark, call);
        }
        let (context, arrived) = (Arc::clone(&self.context), self.pass.arrived());
        let view = async move { context.view().await };
        self.alone(
            mark,
            view,
            move |session, view: Result<StateView>| match view {
                Ok(view) => {
                    session.pass.share_view(view, arrived);
                    session.follow_table();
                    session.run_on_pass_view(mark, call);
                }
                Err(error) => session.answer(mark, Err(error)),
            },
        );
    }

    fn run_on_pass_view(&mut self, mark: Mark, call: Arc<Call>) {
        let settings = self.settings();
        let trial = settings.zip(Some(&**self.context.replica().raft.slot_guard()));
        let outcome = self.pass.view().and_then(|view| {
            let place = Place {
                view,
                slot: mark.slot,
                database: call.database,
                trial,
            };
            let request = Some(&call.request);
            self.cached_reads.execute(place, &self.login, request).ok()
        });
        match outcome {
            Some(outcome) if outcome.needs_log || outcome.saw_overdue => {
                if outcome.has_changed_data {
                    self.context.writing_scripts.add(&call);
                }
                self.propose_alone(mark, call);
            }
            Some(outcome) if self.has_memory_for(&outcome.reply) => {
                self.recorder.activity.lookups += self.cached_reads.lookups;
                self.answer(mark, Ok(outcome.reply));
            }
            _ => self.try_on_view(mark, call),
        }
    }
}
