//! The end of a state, as it is stored and sent. Format: docs/formats/repository.md.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes, BytesMut};
use kelp_storage::DatabaseId;

use crate::access::{AuditCounts, AuditRecord};
use crate::model::{ChainHash, ClusterId, DecodeError, GroupId, NodeId, Revision, SliceReader};
use crate::shard::FIRST_SHARD;
use crate::state::{AppliedRecord, Epoch, StateError, StateView};

const VERSION: u8 = 1;

/// What identifies the end of a state within its history.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Position {
    /// Its cluster.
    pub cluster: ClusterId,
    /// Its shard.
    pub shard: GroupId,
    /// Its last revision.
    pub revision: Revision,
    /// Its last entry and the time after it, if they are known.
    pub applied: Option<AppliedRecord>,
    /// The chain hash after that entry, if it is known.
    pub chain: Option<ChainHash>,
    /// Its newest epoch. `None` means that it has none only if `applied` is known.
    pub epoch: Option<Epoch>,
    /// The data directories that its nodes have announced. They are random, and never change.
    pub directories: BTreeMap<NodeId, DatabaseId>,
    /// Each `kelp backup` writes one, so this tells most rollbacks.
    pub newest_audit_record: Option<AuditRecord>,
}

impl Position {
    /// A position of which nothing else is known.
    pub fn new(cluster: ClusterId, shard: GroupId, revision: Revision) -> Self {
        Self {
            cluster,
            shard,
            revision,
            applied: None,
            chain: None,
            epoch: None,
            directories: BTreeMap::new(),
            newest_audit_record: None,
        }
    }

    /// The end of a state of `cluster`. It may read the disk.
    pub fn of(cluster: ClusterId, state: &StateView) -> Result<Self, StateError> {
        let applied = state.applied_record()?;
        let index = applied.map(|applied| applied.position.index);
        let chain = state.chain_record()?.filter(|own| Some(own.index) == index);
        let newest_number = AuditCounts::load(state.engine())?.end().saturating_sub(1);
        Ok(Self {
            cluster,
            shard: state.shard_state()?.map_or(FIRST_SHARD, |state| state.own),
            revision: state.revision()?,
            applied,
            chain: chain.map(|chain| chain.hash),
            epoch: state.epoch_at(state.revision()?)?,
            directories: state.directories()?,
            newest_audit_record: state.audit_records(newest_number, 1)?.pop(),
        })
    }

    /// Its bytes.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u8(VERSION);
        out.put_slice(&self.cluster.get());
        out.put_u32(self.shard.get());
        out.put_u64(self.revision.get());
        let (mut epoch, mut directories) = (Vec::new(), Vec::new());
        self.epoch.inspect(|own| own.encode_into(&mut epoch));
        for (node, directory) in &self.directories {
            directories.put_u16(node.get());
            directories.put_slice(directory.as_bytes());
        }
        let chain = self.chain.map(|chain| chain.get().to_be_bytes().to_vec());
        let fields = [
            self.applied.map(|own| own.encode().into()),
            chain,
            Some(epoch),
            Some(directories),
            self.newest_audit_record
                .as_ref()
                .map(|own| own.encode().into()),
        ];
        for field in fields.map(Option::unwrap_or_default) {
            out.put_u32(u32::try_from(field.len()).expect("there are at most 65,536 nodes"));
            out.put_slice(&field);
        }
        out.freeze()
    }

    /// Reads what `encode` has written.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = SliceReader::new(bytes, "position");
        reader.version(VERSION)?;
        let (cluster, shard) = (ClusterId::new(reader.array()?), GroupId::new(reader.u32()?));
        let mut position = Self::new(cluster, shard, Revision::new(reader.u64()?));
        let malformed = reader.malformed();
        let mut field = || {
            let length = reader.length()?;
            Ok::<_, DecodeError>(Some(reader.take(length)?).filter(|own| !own.is_empty()))
        };
        position.applied = field()?.map(AppliedRecord::decode).transpose()?;
        let chain = field()?.map(<[u8; 16]>::try_from).transpose();
        let chain = chain.map_err(|_| malformed)?;
        position.chain = chain.map(|chain| ChainHash::new(u128::from_be_bytes(chain)));
        position.epoch = field()?.map(Epoch::decode).transpose()?;
        let mut directories = SliceReader::new(field()?.unwrap_or_default(), "position");
        while !directories.is_empty() {
            let node = NodeId::new(directories.u16()?);
            let directory = DatabaseId::from_bytes(directories.array()?);
            position.directories.insert(node, directory);
        }
        position.newest_audit_record = field()?.map(AuditRecord::decode).transpose()?;
        reader.finish().map(|()| position)
    }
}
