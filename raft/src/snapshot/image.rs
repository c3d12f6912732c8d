//! A snapshot as openraft sees it: a handle to files, and metadata read from them.

use std::io;

use kelp_seams::{Executor, mutant};
use kelp_state::{DecodeError, MetaKey, StateError, StateView};
use kelp_storage::Keyspace;
use kelp_storage::raft::{PinnedVersion, StagedVersion};
use openraft::SnapshotMeta;
use openraft::type_config::alias::SnapshotOf;

use crate::base::payload;
use crate::base::type_config::{StoredMembership, TypeConfig, log_id_of};
use crate::rpc::message::Meta;

/// The files of a snapshot.
#[derive(Debug)]
pub(crate) enum Image {
    /// A flushed state of this node.
    Pinned(PinnedVersion),
    /// The checked and durable copy of a state of another node.
    Staged(StagedVersion),
}

/// A snapshot as openraft passes it around.
pub(crate) type Snapshot = SnapshotOf<TypeConfig, Image>;

/// The newest flushed state of `keyspace`; `None` when nothing was flushed yet.
pub(crate) async fn pinned(
    executor: &dyn Executor,
    keyspace: &Keyspace,
) -> Result<Option<Snapshot>, io::Error> {
    let pinned = keyspace.pin();
    if pinned.file_count() == 0 {
        return Ok(None);
    }
    // The position is read from the pinned files. The live state is ahead of them, and the log
    // must keep the difference.
    let mut view = StateView::new(pinned.view());
    if mutant!("purge_before_flush") {
        view = StateView::new(keyspace.view());
    }
    let meta = kelp_seams::blocking(executor, move || read_meta(&view));
    let meta = meta
        .await
        .map_err(io::Error::other)?
        .map_err(io::Error::other)?;
    Ok(meta.last_log_id.is_some().then_some(Snapshot {
        meta,
        snapshot: Image::Pinned(pinned),
    }))
}

/// The bytes of all files of a flushed state.
pub(crate) fn bytes_of(pinned: &PinnedVersion) -> u64 {
    let files = 0..pinned.file_count();
    files.map(|file| pinned.file_bytes(file)).sum()
}

/// Reads a state's log position and membership. May read the disk.
pub(crate) fn read_meta(view: &StateView) -> Result<Meta, StateError> {
    let last_membership = match view.membership()? {
        Some(record) => {
            let membership = payload::decode_membership(record.payload).map_err(|_| {
                let source = DecodeError::malformed("membership record");
                StateError::corrupt(&MetaKey::Membership.to_bytes(), source)
            })?;
            StoredMembership::new(Some(log_id_of(record.position)), membership)
        }
        None => StoredMembership::default(),
    };
    Ok(SnapshotMeta {
        last_log_id: view.applied_position()?.map(log_id_of),
        last_membership,
    })
}
