//! Keys and records of the `state` keyspace, length-prefixed as in the golden files.

use std::sync::LazyLock;

use bytes::Bytes;
use kelp_state::fuzzing::state_records;
use kelp_state::{
    AppliedRecord, ChainRecord, Limits, MembershipRecord, NodeProgress, Record, StateKey,
};

/// The memory of an empty access table, which has the built-in users.
static TABLE_BYTES: LazyLock<usize> = LazyLock::new(|| {
    // The first call also builds the process's table of Redis commands.
    state_records(&[]);
    let used = allocation_counter::measure(|| state_records(&[]));
    usize::try_from(used.bytes_max).expect("it is small")
});

pub(super) fn run(bytes: &[u8]) {
    for part in crate::parts(bytes) {
        let part = Bytes::copy_from_slice(part);
        crate::bounded(&part, || check(&part));
        crate::bounded_beyond(*TABLE_BYTES, &part, || state_records(&part));
    }
}

fn check(part: &Bytes) {
    if let Ok(key) = StateKey::decode(part) {
        assert_eq!(key.encode(), part);
    }
    if let Ok(record) = Record::decode(part) {
        assert_eq!(record.encode(), part);
    }
    if let Ok(record) = AppliedRecord::decode(part) {
        assert_eq!(record.encode(), part);
    }
    if let Ok(record) = ChainRecord::decode(part) {
        assert_eq!(record.encode(), part);
    }
    if let Ok(record) = MembershipRecord::decode(part) {
        assert_eq!(record.encode(), part);
    }
    if let Ok(limits) = Limits::decode(part) {
        assert_eq!(limits.encode(), part);
    }
    if let Ok(progress) = NodeProgress::decode(part) {
        assert_eq!(progress.encode(), part);
    }
}
