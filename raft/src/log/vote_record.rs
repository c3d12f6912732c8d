//! The vote's encoding in the log's metadata: version u8 | term u64 | node u16 | committed u8.

use bytes::{BufMut, Bytes, BytesMut};

use crate::base::codec::{Codec, CodecError, Reader};
use crate::base::type_config::Vote;

const VOTE_RECORD_VERSION: u8 = 1;

/// Encodes a vote for the log.
pub(crate) fn encode(vote: &Vote) -> Bytes {
    let mut out = BytesMut::with_capacity(16);
    out.put_u8(VOTE_RECORD_VERSION);
    vote.put(&mut out);
    out.freeze()
}

/// Decodes what [`encode`] wrote.
pub(crate) fn decode(bytes: Bytes) -> Result<Vote, CodecError> {
    let mut reader = Reader::new(bytes);
    reader.version(VOTE_RECORD_VERSION, "vote record version")?;
    Vote::decode(reader.take_rest())
}

#[cfg(test)]
mod tests {
    use super::*;
    use kelp_state::testing::golden;

    #[test]
    fn a_vote_survives_the_log_and_keeps_its_bytes() {
        let vote = crate::testing::vote(5, 3, true);
        assert_eq!(decode(encode(&vote)).unwrap(), vote);
        golden::check("vote_record.bin", &encode(&vote));
    }
}
