use bytes::Bytes;

use super::{IndexedBatch, WriteBatch};

#[test]
fn a_batch_counts_every_operation_and_its_bytes() {
    let mut batch = WriteBatch::new();
    assert!(batch.is_empty());
    batch.put("key", "value");
    batch.put("key", "again");
    batch.delete("longer key");
    batch.put("", "");
    assert_eq!(
        (batch.len(), batch.bytes(), batch.key_bytes_longest()),
        (4, 26, 10)
    );
    assert!(!batch.is_empty());
}

#[test]
fn an_indexed_batch_answers_with_the_latest_operation() {
    let mut batch = IndexedBatch::new();
    assert_eq!(batch.get(b"a"), None);
    batch.put("a", "1");
    assert_eq!(batch.get(b"a"), Some(Some(Bytes::from("1"))));
    batch.put("a", "2");
    assert_eq!(batch.get(b"a"), Some(Some(Bytes::from("2"))));
    batch.delete("a");
    assert_eq!(batch.get(b"a"), Some(None));
    batch.put("a", "");
    assert_eq!(batch.get(b"a"), Some(Some(Bytes::new())));
    assert_eq!(batch.get(b"b"), None);
}

#[test]
fn a_lookup_built_late_knows_what_came_before() {
    let mut batch = IndexedBatch::new();
    batch.put("a", "1");
    batch.put("b", "1");
    batch.put("a", "2");
    batch.delete("b");
    assert_eq!(batch.get(b"a"), Some(Some(Bytes::from("2"))));
    assert_eq!(batch.get(b"b"), Some(None));
    assert_eq!(batch.clone().get(b"b"), Some(None));
    assert_eq!(batch.get(b"c"), None);
    batch.put("c", "3");
    assert_eq!(batch.get(b"c"), Some(Some(Bytes::from("3"))));
}

#[test]
fn an_indexed_batch_keeps_every_operation_in_order() {
    let mut indexed = IndexedBatch::new();
    let mut plain = WriteBatch::new();
    indexed.put("a", "1");
    plain.put("a", "1");
    indexed.delete("a");
    plain.delete("a");
    indexed.put("b", "2");
    plain.put("b", "2");
    assert_eq!(
        (indexed.len(), indexed.bytes()),
        (plain.len(), plain.bytes())
    );
    assert_eq!(
        indexed.into_batch().into_operations(),
        plain.into_operations()
    );
}

#[test]
fn operations_that_are_taken_back_leave_no_trace() {
    let mut batch = IndexedBatch::new();
    batch.put("a", "1");
    let before = batch.clone();
    batch.put("a", "22");
    batch.delete("a");
    batch.put("longer", "3");
    assert_eq!(batch.get(b"a"), Some(None));
    batch.truncate(before.len());
    assert_eq!(batch.get(b"a"), Some(Some(Bytes::from("1"))));
    assert_eq!(batch.get(b"longer"), None);
    assert_eq!(batch.bytes(), before.bytes());
    let (batch, before) = (batch.into_batch(), before.into_batch());
    assert_eq!(batch.key_bytes_longest(), before.key_bytes_longest());
}

#[test]
fn a_range_delete_hides_earlier_puts_and_not_later_ones() {
    let mut batch = IndexedBatch::new();
    batch.put("b", "old");
    batch.delete_range("a", "d");
    batch.put("c", "new");
    let found = [b"a", b"b", b"c", b"d"].map(|key| batch.get(key));
    assert_eq!(
        found,
        [Some(None), Some(None), Some(Some("new".into())), None]
    );
    batch.truncate(1);
    assert_eq!(
        [b"a", b"b"].map(|key| batch.get(key)),
        [None, Some(Some("old".into()))]
    );
}

#[test]
fn copied_and_owned_operations_keep_their_order_and_their_ttls() {
    let (mut mixed, mut owned) = (WriteBatch::new(), WriteBatch::new());
    mixed.insert("a", "1");
    mixed.remove("a");
    mixed.insert_with_ttl("a", "2", std::time::Duration::from_millis(5));
    mixed.insert("a", "3");
    mixed.start_ttls(crate::WallMillis::new(10));
    owned.put("a", "1");
    owned.delete("a");
    owned.put_until("a", b"2", crate::WallMillis::new(15));
    owned.put("a", "3");
    assert_eq!((mixed.len(), mixed.bytes()), (4, owned.bytes()));
    assert_eq!(mixed.into_operations(), owned.into_operations());
}
