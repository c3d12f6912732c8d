//! A buffer that one thread appends to while others read what it has so far.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use memmap2::{MmapMut, MmapRaw};

use crate::{HUGE_PAGE_BYTES, advise_huge_pages};

/// An append-only buffer of a fixed capacity. Neither appends nor reads take a lock.
///
/// Invariants:
/// - `start` points to `capacity` bytes of `memory`, which were zeroed and which no other chunk has.
/// - The bytes below `length` never change again.
/// - Only [`append`](Self::append) makes a reference to the other bytes. So `memory` is only
///   sliced, cloned and dropped, none of which touches its content.
pub struct Chunk {
    start: *mut u8,
    length: AtomicUsize,
    capacity: usize,
    memory: Memory,
}

#[derive(Clone)]
enum Memory {
    Own(Bytes),
    HugePage { _map: Arc<MmapRaw> },
}

/// The right to append to one [`Chunk`]. There is one for each chunk.
pub struct Appender {
    address: usize,
    /// Keeps a later chunk from getting the same address.
    _memory: Memory,
}

// SAFETY: `start` points into `memory`, which any thread may own.
unsafe impl Send for Chunk {}

// SAFETY: a byte is written under the one `Appender`, and read only after `length` has published it.
unsafe impl Sync for Chunk {}

impl Chunk {
    /// An empty chunk that allocates `bytes`. Its capacity is one less.
    ///
    /// # Panics
    /// If `bytes` is less than 2.
    pub fn new(bytes: usize) -> (Self, Appender) {
        assert!(bytes > 1, "a chunk of {bytes} bytes has no capacity");
        let mut zeros = vec![0; bytes];
        // `Bytes` turns a full vector into a `Box`, which invalidates other pointers to it.
        zeros.pop();
        let start = zeros.as_mut_ptr();
        let memory = Bytes::from(zeros);
        assert_eq!(memory.as_ptr(), start, "the buffer was moved");
        Self::at(start, memory.len(), Memory::Own(memory))
    }

    /// Divides a new huge page into empty chunks with a capacity of `bytes`. The system provides
    /// it with one fault instead of 512. It is freed with the last of them.
    ///
    /// # Errors
    /// The system has no memory for it.
    ///
    /// # Panics
    /// If `bytes` is 0.
    pub fn in_huge_page(bytes: usize) -> io::Result<Vec<(Self, Appender)>> {
        // What lies outside of the aligned page is never touched, and so takes no memory.
        let map = MmapMut::map_anon(2 * HUGE_PAGE_BYTES)?;
        let skipped = map.as_ptr().addr().wrapping_neg() % HUGE_PAGE_BYTES;
        advise_huge_pages(&map[skipped..][..HUGE_PAGE_BYTES]);
        let map = MmapRaw::from(map);
        let page = map.as_mut_ptr().wrapping_add(skipped);
        let memory = Memory::HugePage {
            _map: Arc::new(map),
        };
        let starts = (0..HUGE_PAGE_BYTES / bytes).map(|number| page.wrapping_add(number * bytes));
        Ok(starts
            .map(|start| Self::at(start, bytes, memory.clone()))
            .collect())
    }

    fn at(start: *mut u8, capacity: usize, memory: Memory) -> (Self, Appender) {
        let appender = Appender {
            address: start.addr(),
            _memory: memory.clone(),
        };
        let chunk = Self {
            start,
            length: AtomicUsize::new(0),
            capacity,
            memory,
        };
        (chunk, appender)
    }

    /// Lets `fill` write the next `count` bytes, and then shows them to readers. Returns their
    /// offset, or `None` if they do not fit.
    ///
    /// # Panics
    /// If `appender` is that of another chunk.
    #[inline]
    pub fn append(
        &self,
        appender: &mut Appender,
        count: usize,
        fill: impl FnOnce(&mut [u8]),
    ) -> Option<usize> {
        let is_own = appender.address == self.start.addr();
        assert!(is_own, "the appender is that of another chunk");
        let offset = self.length.load(Ordering::Relaxed);
        if count > self.capacity - offset {
            return None;
        }
        // SAFETY: the range is within `memory` and initialized. No reader has it, as it is not below
        // `length`, and no other writer, as the only appender is borrowed.
        fill(unsafe { std::slice::from_raw_parts_mut(self.start.add(offset), count) });
        self.length.store(offset + count, Ordering::Release);
        Some(offset)
    }

    /// The bytes that were appended so far.
    #[inline]
    pub fn as_slice(&self) -> &[u8] {
        let length = self.length.load(Ordering::Acquire);
        // SAFETY: these bytes are within `memory`, and never change again.
        unsafe { std::slice::from_raw_parts(self.start, length) }
    }

    /// A part of [`as_slice`](Self::as_slice) that keeps the memory of the chunk alive. From a huge
    /// page, which is too much to keep, it is a copy.
    ///
    /// # Panics
    /// If `range` is not within the appended bytes.
    #[inline]
    pub fn share(&self, range: Range<usize>) -> Bytes {
        assert!(range.end <= self.as_slice().len(), "the bytes may change");
        match &self.memory {
            Memory::Own(memory) => memory.slice(range),
            Memory::HugePage { .. } => Bytes::copy_from_slice(&self.as_slice()[range]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_bytes_outlive_later_appends_and_the_chunk() {
        let (chunk, mut appender) = Chunk::new(9);
        let mut append = |count, byte| chunk.append(&mut appender, count, |out| out.fill(byte));
        assert_eq!(append(3, b'a'), Some(0));
        let shared = chunk.share(1..3);
        assert_eq!([6, usize::MAX].map(|count| append(count, b'x')), [None; 2]);
        assert_eq!(append(5, b'b'), Some(3));
        assert_eq!(chunk.as_slice(), b"aaabbbbb");
        drop((chunk, appender));
        assert_eq!(shared, "aa");
    }

    #[test]
    fn the_chunks_of_a_huge_page_do_not_overlap() {
        let bytes = HUGE_PAGE_BYTES / 3;
        let mut chunks = Chunk::in_huge_page(bytes).unwrap();
        assert_eq!(chunks.len(), 3);
        for (byte, (chunk, appender)) in (1..).zip(&mut chunks) {
            assert_eq!(chunk.append(appender, bytes, |out| out.fill(byte)), Some(0));
            assert_eq!(chunk.append(appender, 1, |_| ()), None);
        }
        let shared: Vec<_> = chunks
            .into_iter()
            .map(|(chunk, _)| chunk.share(0..bytes))
            .collect();
        assert!(shared == [1, 2, 3].map(|byte| vec![byte; bytes]));
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "it tests real threads")]
    fn a_reader_sees_only_complete_appends() {
        let (chunk, mut appender) = Chunk::new(100_001);
        std::thread::scope(|scope| {
            let mut append = || chunk.append(&mut appender, 10, |out| out.fill(7));
            let reader = scope.spawn(|| {
                let mut seen = 0;
                while seen < 100_000 {
                    let added = &chunk.as_slice()[seen..];
                    assert!(added.len() % 10 == 0 && added.iter().all(|byte| *byte == 7));
                    seen += added.len();
                }
            });
            while append().is_some() {}
            reader.join().unwrap();
        });
    }

    #[test]
    #[should_panic(expected = "another chunk")]
    fn a_foreign_appender_is_refused() {
        let (_, mut foreign) = Chunk::new(8);
        Chunk::new(8).0.append(&mut foreign, 1, |_| ());
    }

    #[test]
    #[should_panic(expected = "may change")]
    fn unwritten_bytes_are_not_shared() {
        Chunk::new(8).0.share(0..1);
    }
}
