//! The values of changes to strings in segments, which are read from the state when a watcher asks.
//!
//! Apply keeps only their lengths, because a change of one bit must not copy megabytes. The value is
//! still there unless a later change has overwritten or removed it. The watcher then gets the
//! change without a value, and the later change follows. See docs/adr/0048.

use bytes::Bytes;
use kelp_redis::Kind;

use super::{Changes, Trimmed, TypedChange, Watched, bytes_of};
use crate::model::{LARGE_COMMAND_BYTES_MAX, Revision};
use crate::state::{StateError, StateView};

/// Changes whose values are not all read yet.
pub struct WholeChanges {
    view: StateView,
    changes: Vec<TypedChange>,
    after: Revision,
    through: Revision,
    page_bytes: usize,
    value_bytes_max: usize,
    bytes_max: usize,
}

impl Changes {
    /// Like [`Changes::read`], with the values of strings in segments up to `value_bytes_max`.
    ///
    /// `view` must be opened just before: of a key that is edited often, only the newest change that
    /// it has is complete.
    ///
    /// # Errors
    /// Some of the changes are no longer kept, or one revision has more bytes than are ever kept.
    pub fn read_whole(
        &self,
        view: StateView,
        watched: &Watched,
        after: Revision,
        page_bytes: usize,
        value_bytes_max: usize,
    ) -> Result<WholeChanges, Trimmed> {
        let (changes, through) = self.read_kept(
            watched,
            after,
            page_bytes,
            value_bytes_max > crate::VALUE_BYTES_MAX,
        )?;
        let kept_bytes_max = self.lock().bytes_max.max(LARGE_COMMAND_BYTES_MAX);
        let (mut sum, mut largest) = (0, 0);
        for revision in changes.chunk_by(have_one_revision) {
            let size = |typed: &TypedChange| {
                let length = length_of(typed).filter(|length| *length <= value_bytes_max);
                bytes_of(&typed.0) + length.unwrap_or(0)
            };
            let bytes: usize = revision.iter().map(size).sum();
            if bytes > kept_bytes_max {
                let kept_from = revision[0].0.revision;
                return Err(Trimmed { kept_from });
            }
            (sum, largest) = (sum + bytes, largest.max(bytes));
        }
        Ok(WholeChanges {
            view,
            changes,
            after,
            through,
            page_bytes,
            value_bytes_max,
            bytes_max: sum.min(page_bytes + largest),
        })
    }
}

impl WholeChanges {
    /// The most bytes that [`WholeChanges::complete`] returns.
    pub fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Reads the values, which may need the disk. Returns the changes, and the revision up to which
    /// they are complete. A string that is too long or was overwritten has no value, and keeps its type.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn complete(self) -> Result<(Vec<TypedChange>, Revision), StateError> {
        let mut through = self.through.min(self.view.revision()?).max(self.after);
        let (mut changes, mut bytes) = (Vec::new(), 0);
        for revision in self.changes.chunk_by(have_one_revision) {
            if revision[0].0.revision > through {
                break;
            }
            for typed in revision {
                let (mut change, mut kind) = typed.clone();
                match length_of(typed) {
                    None => {}
                    Some(length) if length > self.value_bytes_max => change.value = None,
                    Some(length) => {
                        change.value = self.view.value_after(&change, length)?;
                        kind = kind.filter(|_| change.value.is_none());
                    }
                }
                bytes += bytes_of(&change);
                changes.push((change, kind));
            }
            if bytes >= self.page_bytes {
                through = revision[0].0.revision;
            }
        }
        Ok((changes, through))
    }
}

pub(crate) fn encode_length(length: usize) -> Bytes {
    Bytes::copy_from_slice(&length.to_be_bytes())
}

fn length_of((change, kind): &TypedChange) -> Option<usize> {
    let value = change
        .value
        .as_ref()
        .filter(|_| *kind == Some(Kind::String));
    value?.first_chunk().copied().map(usize::from_be_bytes)
}

fn have_one_revision(one: &TypedChange, other: &TypedChange) -> bool {
    one.0.revision == other.0.revision
}
