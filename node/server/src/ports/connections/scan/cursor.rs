//! The scan cursor, which a client sends back to get the next page.
//!
//! The cursor is opaque to clients:
//!
//! ```text
//! version u8 | group u32 | epoch u64 | prefix bytes u16 | last key
//! version 2: as version 1, but before the last key: node u16 | snapshot u64
//! ```
//!
//! A version 2 cursor belongs to a snapshot scan; the named node holds the snapshot.
//!
//! `prefix bytes` is the length of the scan's prefix within the last key. A reverse scan, whose
//! cursor replaces the prefix in the request, derives its lower bound from it.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kelp_state::NodeId;

use crate::ports::connections::EPOCH;

const CURSOR_VERSION: u8 = 1;
const CURSOR_VERSION_SNAPSHOT: u8 = 2;

/// The one Raft group that there is today.
const GROUP: u32 = 0;

/// Invariant: in a decoded cursor, `prefix_bytes` is at most the length of `last_key`, which is not
/// empty. Test: `a_cursor_needs_a_key_that_holds_its_prefix`.
pub(crate) struct Cursor<'a> {
    pub(crate) prefix_bytes: u16,
    /// The node that holds the scan snapshot, and the snapshot's number.
    pub(crate) snapshot_id: Option<(NodeId, u64)>,
    pub(crate) last_key: &'a [u8],
}

impl<'a> Cursor<'a> {
    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::with_capacity(32 + self.last_key.len());
        bytes.put_u8(
            self.snapshot_id
                .map_or(CURSOR_VERSION, |_| CURSOR_VERSION_SNAPSHOT),
        );
        bytes.put_u32(GROUP);
        bytes.put_u64(EPOCH);
        bytes.put_u16(self.prefix_bytes);
        if let Some((node, number)) = self.snapshot_id {
            bytes.put_u16(node.get());
            bytes.put_u64(number);
        }
        bytes.put_slice(self.last_key);
        bytes.freeze()
    }

    pub(crate) fn decode(mut bytes: &'a [u8]) -> Option<Self> {
        let version = bytes.try_get_u8().ok()?;
        let history = (bytes.try_get_u32().ok()?, bytes.try_get_u64().ok()?);
        let prefix_bytes = bytes.try_get_u16().ok()?;
        let snapshot_id = match version {
            CURSOR_VERSION => None,
            CURSOR_VERSION_SNAPSHOT => {
                let node = NodeId::new(bytes.try_get_u16().ok()?);
                Some((node, bytes.try_get_u64().ok()?))
            }
            _ => return None,
        };
        let is_ours = history == (GROUP, EPOCH);
        let is_whole = !bytes.is_empty() && usize::from(prefix_bytes) <= bytes.len();
        (is_ours && is_whole).then_some(Self {
            prefix_bytes,
            snapshot_id,
            last_key: bytes,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_needs_a_key_that_holds_its_prefix() {
        for (prefix_bytes, key, is_valid) in [
            (0, "", false),
            (0, "a", true),
            (2, "ab", true),
            (3, "ab", false),
        ] {
            let cursor = Cursor {
                prefix_bytes,
                snapshot_id: None,
                last_key: key.as_bytes(),
            };
            assert_eq!(
                Cursor::decode(&cursor.encode()).is_some(),
                is_valid,
                "{prefix_bytes} of {key:?}"
            );
        }
    }
}
