//! Where the first visible entry of a hash store is.
//!
//! A caller that deletes entries in the order of a walk, or lets them expire, leaves more and more
//! hidden records at the start of the store. A record that a memtable hides or that has expired is
//! also hidden in all later views of that state, so their walks begin after it.

use kelp_seams::WallMillis;

use super::ReadView;
use crate::base::sync::{Mutex, lock};
use crate::disk::file_number::FileNumber;
use crate::entries::sequence_number::SequenceNumber;

/// What the latest walk of a keyspace has found.
#[derive(Default)]
pub(super) struct WalkStart(Mutex<Option<Start>>);

#[derive(Clone, Copy)]
struct Start {
    state: Option<(FileNumber, u64)>,
    sequence: SequenceNumber,
    time: WallMillis,
    position: u64,
}

impl WalkStart {
    /// A position before which `view` has no visible record in its store.
    pub(super) fn position(&self, view: &ReadView) -> u64 {
        let known = lock(&self.0).filter(|start| {
            start.state == state(view) && start.sequence <= view.sequence && start.time <= view.time
        });
        known.map_or(0, |start| start.position)
    }

    /// Records such a position.
    pub(super) fn record(&self, view: &ReadView, position: u64) {
        let mut known = lock(&self.0);
        if known.is_none_or(|start| start.sequence <= view.sequence) {
            *known = Some(Start {
                state: state(view),
                sequence: view.sequence,
                time: view.time,
                position,
            });
        }
    }
}

/// The file and the edition of the store.
fn state(view: &ReadView) -> Option<(FileNumber, u64)> {
    let meta = view.sources.version().store()?.meta();
    Some((meta.birth.number, meta.root.edition))
}
