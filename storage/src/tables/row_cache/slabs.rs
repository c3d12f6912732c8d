//! The memory of the row cache, which the shards take in segments and never give back.
//!
//! A random read of much memory misses the TLB, unless that memory has huge pages. A huge page is
//! resident from its first use, so all shards share one slab until it is used up.

use bytes::BytesMut;
use kelp_mapped::{HUGE_PAGE_BYTES, advise_huge_pages};

use crate::base::sync::{Mutex, lock};

/// The TLB covers about this much in ordinary pages, so the first slab comes after it.
const ORDINARY_BYTES: usize = 8 << 20;

/// A slab is not aligned, so one huge page of it is lost to ordinary ones.
const SLAB_BYTES: usize = 16 * HUGE_PAGE_BYTES;

pub(super) struct Slabs {
    bytes_max: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    taken_bytes: usize,
    /// Its capacity is the rest of the newest slab.
    unused: BytesMut,
}

impl Slabs {
    /// The shards will take at most `bytes_max`.
    pub(super) fn new(bytes_max: usize) -> Self {
        let state = Mutex::default();
        Self { bytes_max, state }
    }

    /// An empty buffer with a capacity of `bytes`.
    pub(super) fn take(&self, bytes: usize) -> BytesMut {
        let mut state = lock(&self.state);
        let left = self.bytes_max - state.taken_bytes;
        state.taken_bytes += bytes;
        if state.taken_bytes <= ORDINARY_BYTES {
            return BytesMut::with_capacity(bytes);
        }
        if state.unused.capacity() < bytes {
            state.unused = BytesMut::with_capacity(left.min(SLAB_BYTES));
            advise_huge_pages(state.unused.spare_capacity_mut());
        }
        let rest = state.unused.split_off(bytes);
        std::mem::replace(&mut state.unused, rest)
    }
}
