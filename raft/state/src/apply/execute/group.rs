//! The commands with which nodes keep the records of their group.

use bytes::Bytes;
use kelp_redis::Rules;
use kelp_storage::DatabaseId;

use super::Execution;
use crate::apply::HashRange;
use crate::features::RAISED_BASE_MAX;
use crate::model::{CommandReply, MachineClock, NodeId, ReplyStatus, Revision};
use crate::state::{
    HashPass, MetaKey, StateError, StateKey, decode_directory, encode_directory, encode_features,
    encode_machine,
};

impl Execution<'_> {
    /// Requests a background hash of the range, and stores its start for the next leader.
    pub(super) fn hash_at(&mut self, bytes_max: u32, from: &[u8]) -> CommandReply {
        let from = Bytes::copy_from_slice(from);
        let pass = HashPass {
            clock: self.now().clock,
            from: from.clone(),
        };
        self.batch.put(MetaKey::HashPass.to_bytes(), pass.encode());
        self.hash_range = Some(HashRange { bytes_max, from });
        CommandReply::done(self.revision)
    }

    pub(super) fn raise_features(&mut self, version: u32) -> CommandReply {
        if version > self.rules.version() {
            self.rules = Rules::at(version);
            let record = encode_features(version);
            self.batch.put(MetaKey::FeatureVersion.to_bytes(), record);
        }
        CommandReply::done(self.revision)
    }

    /// Binds a node permanently to the first data directory it announces. Any other directory lacks
    /// the node's votes and acknowledged entries.
    pub(super) fn announce(
        &mut self,
        node: NodeId,
        directory: DatabaseId,
    ) -> Result<CommandReply, StateError> {
        let key = StateKey::NodeDirectory { node }.encode();
        if let Some(value) = self.read(&key)? {
            let known =
                decode_directory(&value).map_err(|source| StateError::corrupt(&key, source))?;
            if known != directory {
                return Ok(CommandReply::of(ReplyStatus::Forbidden));
            }
        } else {
            self.batch.put(key, encode_directory(directory));
        }
        Ok(CommandReply::done(self.revision))
    }

    pub(super) fn note_machine(&mut self, node: NodeId, clock: MachineClock) -> CommandReply {
        let key = StateKey::MachineClock { node }.encode();
        self.batch.put(key, encode_machine(clock));
        CommandReply::done(self.revision)
    }

    /// The applier stores the base after the entry, whose other commands keep their revisions.
    ///
    /// A new base is above all earlier revisions, as after a restore. So the log archive, which
    /// computes indexes from revisions, cannot take one of them for another entry (ADR 96).
    pub(super) fn raise_revision_base(&mut self, base: Revision) -> CommandReply {
        if base > self.revision {
            if base > RAISED_BASE_MAX {
                return CommandReply::of(ReplyStatus::OutOfRange);
            }
            self.raised_base = self.raised_base.max(Some(base));
        }
        CommandReply::done(self.revision)
    }

    /// The applier writes the row after the entry.
    pub(super) fn begin_epoch(&mut self, random: [u8; 16]) -> CommandReply {
        self.new_epoch = Some(random);
        CommandReply::done(self.revision)
    }
}
