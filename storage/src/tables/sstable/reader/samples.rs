//! Keys that divide a table evenly, from its index in memory.

use bytes::Bytes;

use super::SstableReader;
use crate::tables::sstable::block::BlockCursor;

impl SstableReader {
    /// At most `count_max` ascending keys, each the end of about as many bytes of the table. The
    /// table need not contain them. A damaged index gives fewer: the read of the table reports it.
    pub(crate) fn sample_keys(&self, count_max: usize) -> Vec<Bytes> {
        let walk = |visit: &mut dyn FnMut(&[u8])| {
            let mut cursor = BlockCursor::new(self.index.clone());
            let mut moved = cursor.seek_first();
            while moved.is_ok() && cursor.is_valid() {
                visit(cursor.user_key());
                moved = cursor.next();
            }
        };
        let (mut total, mut passed, mut keys) = (0, 0, Vec::new());
        walk(&mut |_| total += 1);
        walk(&mut |key| {
            passed += 1;
            if passed * count_max >= total * (keys.len() + 1) {
                keys.push(Bytes::copy_from_slice(key));
            }
        });
        keys
    }
}
