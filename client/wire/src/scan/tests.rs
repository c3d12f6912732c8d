//! Where the keys with a prefix end.

use super::*;

#[test]
fn a_prefix_ends_where_the_next_one_begins() {
    let check = |prefix: &[u8], expected: Option<&'static [u8]>| {
        assert_eq!(key_after_prefix(prefix), expected.map(Bytes::from_static));
    };
    check(b"a", Some(b"b"));
    check(b"a\xff\xff", Some(b"b"));
    check(b"\xff", None);
    check(b"", None);
}

#[test]
fn the_longest_value_is_not_taken_for_a_collection() {
    let value = vec![7; crate::LARGE_VALUE_BYTES_MAX];
    let entry = ScanEntry {
        key: b"k",
        value: &value,
        revision: Revision::new(3),
    };
    let mut page = BytesMut::new();
    entry.encode(&mut page);
    assert!(ScanEntries::new(&page).eq([Ok(entry)]));
}
