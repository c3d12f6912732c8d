//! The owner record, which binds a data directory to one node of one cluster.

use bytes::{BufMut, Bytes, BytesMut};
use kelp_state::{ClusterId, NodeId};
use kelp_storage::Database;

use super::options::RaftOptions;
use crate::base::codec::{CodecError, Reader};
use crate::base::error::StartError;

/// Version of the owner record.
const OWNER_VERSION: u8 = 1;

/// Binds the data directory to this node, or fails if it belongs to another.
pub(super) fn bind_owner(database: &Database, options: &RaftOptions) -> Result<(), StartError> {
    if let Some(owner) = database.owner() {
        let (node, cluster) = owner_of(owner)?;
        if (node, cluster) != (options.node, options.cluster) {
            return Err(StartError::ForeignData { node, cluster });
        }
        return Ok(());
    }
    database.bind(&encode_owner(options.node, options.cluster))?;
    Ok(())
}

pub(crate) fn encode_owner(node: NodeId, cluster: ClusterId) -> Bytes {
    let mut out = BytesMut::with_capacity(1 + 2 + 16);
    out.put_u8(OWNER_VERSION);
    out.put_u16(node.get());
    out.put_slice(&cluster.get());
    out.freeze()
}

/// Decodes the node and cluster that a directory is bound to.
///
/// # Errors
/// The record is not one of this version.
pub fn owner_of(owner: Bytes) -> Result<(NodeId, ClusterId), StartError> {
    decode_owner(owner).map_err(|error| StartError::Corrupt(format!("owner record: {error}")))
}

pub(crate) fn decode_owner(owner: Bytes) -> Result<(NodeId, ClusterId), CodecError> {
    let mut reader = Reader::new(owner);
    reader.version(OWNER_VERSION, "owner version")?;
    let node = NodeId::new(reader.u16("owner node")?);
    let cluster = ClusterId::new(reader.array("owner cluster")?);
    reader.finish()?;
    Ok((node, cluster))
}
