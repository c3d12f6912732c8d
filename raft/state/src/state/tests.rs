//! Tests of the state's encodings and reads.

mod codecs;
mod reads;

use kelp_storage::WriteBatch;

use super::*;
use crate::model::*;
use crate::testing::keyspace;
use crate::testing::operations::clock;

#[test]
fn the_rows_of_a_collection_are_grouped_by_its_prefix() {
    for (database, name) in [(0, &b"\x01"[..]), (1, b""), (0, b"a\0\x01\0"), (9, b"list")] {
        let prefix = kelp_redis::layout::element_prefix(database, name, 1);
        for row in [&b""[..], b"\0\x01 and more than an id"] {
            let key = [&prefix[..], row].concat();
            assert_eq!(collection_prefix_bytes(&key), Some(prefix.len()));
        }
        for length in 0..prefix.len() {
            assert_eq!(collection_prefix_bytes(&prefix[..length]), None);
        }
        let record = kelp_redis::layout::record_key(database, &prefix);
        assert_eq!(collection_prefix_bytes(&record), None);
    }
}
