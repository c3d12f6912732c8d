//! The format stays as it is.

use kelp_seams::WallMillis;

use super::*;
use crate::disk::testing::put_file;
use crate::entries::expiring::Expiring;
use crate::golden;

#[test]
fn the_golden_store_is_written_and_read() {
    let mut store = empty_store();
    let expiring = Change::PutUntil(Expiring::new(WallMillis::new(1234), b"soon"));
    let mut first = puts(0..4, 1, 8);
    first.extend([(Bytes::new(), expiring), (key(9), value(9, 16_400))]);
    store.write(first);
    store.write(puts([0], 2, 8).into_iter().chain(deletes([2])));
    golden::check("hash.store", &store.bytes());
    golden::check("hash_detail.bin", &store.root().detail);

    let bytes = golden::load("hash.store");
    put_file(&store.disk, store.file.path(), &bytes);
    let root = Root {
        edition: 2,
        file_bytes: bytes.len() as u64,
        used_bytes: 10 * 4096,
        entries: 5,
        detail: golden::load("hash_detail.bin").into(),
    };
    assert_eq!(root, store.root());
    store.file.check_header(root.file_bytes).unwrap();
    store.reopened().assert_holds_model();
}
