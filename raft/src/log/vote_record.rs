//! The vote's encoding in the log's metadata: version u8 | term u64 | node u16 | committed u8.
//! Version 2 has the node's shard as u32 before the term. So the shard outlives a rebuild.

use std::io;
use std::sync::mpsc;

use bytes::{BufMut, Bytes, BytesMut};
use kelp_state::GroupId;
use kelp_state::shard::FIRST_SHARD;
use kelp_storage::StorageError;
use kelp_storage::raft::Log;
use tokio::sync::oneshot;

use crate::base::codec::{Codec, CodecError, Reader};
use crate::base::type_config::Vote;

const VOTE_RECORD_VERSION: u8 = 1;
const SHARD_VERSION: u8 = 2;

/// Returns once the vote is durable.
pub(crate) async fn save(log: &Log, shard: GroupId, vote: &Vote) -> io::Result<()> {
    let (done, durable) = oneshot::channel();
    let on_durable = Box::new(move |result| drop(done.send(result)));
    log.put_vote(&encode_in(shard, vote), on_durable)
        .map_err(io::Error::other)?;
    let result = durable
        .await
        .map_err(|_| io::Error::other("database is closed"))?;
    result.map_err(io::Error::other)
}

/// Like `save`, for a node that does not run.
pub(crate) fn save_blocking(log: &Log, shard: GroupId, vote: &Vote) -> Result<(), StorageError> {
    let (done, durable) = mpsc::channel();
    let on_durable = Box::new(move |result| drop(done.send(result)));
    log.put_vote(&encode_in(shard, vote), on_durable)?;
    durable.recv().unwrap_or(Err(StorageError::Closed))
}

pub(crate) fn encode_in(shard: GroupId, vote: &Vote) -> Bytes {
    let mut out = BytesMut::with_capacity(16);
    if shard == FIRST_SHARD {
        out.put_u8(VOTE_RECORD_VERSION);
    } else {
        out.put_u8(SHARD_VERSION);
        out.put_u32(shard.get());
    }
    vote.put(&mut out);
    out.freeze()
}

/// Decodes the vote of any shard.
pub(crate) fn decode(bytes: Bytes) -> Result<Vote, CodecError> {
    decode_with_shard(bytes).map(|(_, vote)| vote)
}

pub(crate) fn decode_with_shard(bytes: Bytes) -> Result<(GroupId, Vote), CodecError> {
    let mut reader = Reader::new(bytes);
    let shard = match reader.u8("vote record version")? {
        VOTE_RECORD_VERSION => FIRST_SHARD,
        SHARD_VERSION => GroupId::new(reader.u32("shard of the vote")?),
        other => return Err(CodecError::undefined("vote record version", other)),
    };
    Ok((shard, Vote::decode(reader.take_rest())?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use kelp_state::testing::golden;

    #[test]
    fn a_vote_survives_the_log_and_keeps_its_bytes() {
        let vote = crate::testing::vote(5, 3, true);
        assert_eq!(decode(encode_in(FIRST_SHARD, &vote)).unwrap(), vote);
        golden::check("vote_record.bin", &encode_in(FIRST_SHARD, &vote));
        let (shard, record) = (GroupId::new(7), encode_in(GroupId::new(7), &vote));
        golden::check("vote_record_of_shard.bin", &record);
        assert_eq!(decode_with_shard(record).unwrap(), (shard, vote));
    }
}
