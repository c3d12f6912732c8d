//! Tells readers, watchers and proposers about entries that have become visible.

use std::sync::Arc;

use kelp_redis::Event;
use kelp_state::{AppliedEntry, Changes, RedisEffects, Revision, StateView};
use openraft::storage::ApplyResponder;
use tokio::sync::watch;

use super::observer::{ApplyObserver, ChangeListener, OwnSubBatch};
use super::{Progress, Published, Ticket};
use crate::base::type_config::TypeConfig;

/// The entries of one step of the job, and all who wait for them.
pub(super) struct Notices {
    pub(super) done: Vec<Done>,
    /// Set if the step has ended its chunk.
    pub(super) ticket: Option<Ticket>,
    /// The progress and the last revision after `done`.
    pub(super) now: Progress,
    pub(super) through: Revision,
    pub(super) progress: Arc<watch::Sender<Progress>>,
    pub(super) observer: Arc<dyn ApplyObserver>,
    pub(super) changes: Changes,
    pub(super) published: Arc<Published>,
    pub(super) listener: Option<Arc<dyn ChangeListener>>,
}

/// An applied entry, with read views for this node's sub-batches.
pub(super) struct Done {
    pub(super) applied: AppliedEntry,
    pub(super) effects: RedisEffects,
    /// The last revision that a command of this entry can have.
    pub(super) through: Revision,
    pub(super) own: Vec<(usize, StateView)>,
    pub(super) responder: Option<ApplyResponder<TypeConfig>>,
}

impl Notices {
    pub(super) fn send(mut self) {
        // Publish hashes and changes before waking waiters.
        let chain_of = |done: &Done| (done.applied.outcome.index, done.applied.chain);
        self.published.chains.extend(self.done.iter().map(chain_of));
        if let Some(listener) = self.listener {
            for done in &self.done {
                listener.applied(&done.applied.changes, &done.effects.events);
                if let Some(count) = done.effects.published {
                    listener.counted(count, &done.effects.events, done.responder.is_some());
                } else if done.responder.is_some() && !done.effects.events.is_empty() {
                    listener.proposed(&done.effects.events);
                }
            }
        }
        publish_changes(&self.changes, &mut self.done, self.through);
        self.progress.send_replace(self.now);
        for done in self.done {
            // The observer comes first: only it gets the views, which reads behind a write need.
            let is_proposed_here = done.responder.is_some();
            notify_observer(&*self.observer, &done.applied, done.own, is_proposed_here);
            if let Some(responder) = done.responder {
                responder.send(done.applied.outcome);
            }
        }
        // The ticket comes last, so openraft reports an entry as applied only after all of the
        // above. Its worker is gone only when the replica stops.
        drop(self.ticket.map(|ticket| ticket.send(Ok(()))));
    }
}

/// After a flush that does not list its keys, watchers must scan again. Those that start after it
/// need not, also if a replay has applied later entries in the same step.
fn publish_changes(changes: &Changes, mut done: &mut [Done], through: Revision) {
    let unlisted = Event::Flushed { lists_keys: false };
    let has_unlisted = |done: &Done| done.effects.events.contains(&unlisted);
    if let Some(flush) = done.iter().rposition(has_unlisted) {
        changes.restart(done[flush].through);
        done = &mut done[flush + 1..];
    }
    let mut typed = Vec::new();
    for done in done {
        let first = typed.len();
        typed.extend(done.applied.changes.drain(..).map(|change| (change, None)));
        done.effects.add_types(&mut typed[first..]);
    }
    changes.push(typed, through);
}

fn notify_observer(
    observer: &dyn ApplyObserver,
    applied: &AppliedEntry,
    own: Vec<(usize, StateView)>,
    is_proposed_here: bool,
) {
    if own.is_empty() {
        return;
    }
    let own: Vec<OwnSubBatch<'_>> = own
        .into_iter()
        .map(|(position, view)| {
            let id = applied.sub_batches[position].id;
            let outcome = &applied.outcome.sub_batches[position];
            OwnSubBatch {
                boot: id.boot,
                batch: id.batch,
                outcome,
                view,
                is_proposed_here,
            }
        })
        .collect();
    observer.applied(applied.outcome.index, &own);
}
