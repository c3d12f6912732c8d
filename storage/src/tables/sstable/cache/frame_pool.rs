//! Memory for the nodes of trees in a large cache: frames in slabs of one huge page each.
//!
//! A slab costs one page fault instead of 512, and a lookup in it rarely misses the TLB. A frame is
//! reused when the last reference to it is dropped. Free frames are limited: beyond the limit, the
//! slab that has most of them is retired, and gives each frame back to the system once it is free.

use std::collections::BTreeMap;
// Not the lock of `base::sync`: frames are dropped under the locks of `quick_cache`.
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use kelp_mapped::Frame;

/// Each slab may be a mapping of its own, and Linux allows a process 65,530.
const SLAB_COUNT_MAX: usize = 8192;

pub(super) struct FramePool {
    free_count_max: usize,
    slabs: Mutex<Slabs>,
}

/// The maps have the numbers of slabs as their keys.
#[derive(Default)]
struct Slabs {
    /// The frames to reuse. No list is empty.
    free: BTreeMap<u64, Vec<Frame>>,
    free_count: usize,
    /// The count of frames that a retired slab still has in use.
    retired: BTreeMap<u64, usize>,
    /// The count of slabs that are mapped.
    count: usize,
    last_number: u64,
}

/// A frame in use.
struct Lease {
    pool: Arc<FramePool>,
    slab: u64,
    /// Taken by the drop.
    frame: Option<Frame>,
}

impl FramePool {
    /// A pool that keeps up to `free_bytes_max`, at least one slab, of unused memory.
    pub(super) fn new(free_bytes_max: usize) -> Arc<Self> {
        Arc::new(Self {
            free_count_max: free_bytes_max / Frame::BYTES,
            slabs: Mutex::default(),
        })
    }

    /// A copy of `bytes`, which must fit a frame; `None` if no further slab can be mapped.
    pub(super) fn copy(self: &Arc<Self>, bytes: &[u8]) -> Option<Bytes> {
        let (slab, mut frame) = self.slabs().take()?;
        frame.bytes_mut()[..bytes.len()].copy_from_slice(bytes);
        let (pool, frame) = (Arc::clone(self), Some(frame));
        let mut copy = Bytes::from_owner(Lease { pool, slab, frame });
        copy.truncate(bytes.len());
        Some(copy)
    }

    pub(super) fn free_bytes(&self) -> usize {
        self.slabs().free_count * Frame::BYTES
    }

    fn release(&self, slab: u64, frame: Frame) {
        let surplus = self.slabs().put(slab, frame, self.free_count_max);
        // Dropping all frames of a slab unmaps it.
        if surplus.len() < Frame::PER_SLAB
            && let Err(error) = surplus.into_iter().try_for_each(Frame::discard)
        {
            tracing::debug!(%error, "cached memory stays resident until its slab is unused");
        }
    }

    fn slabs(&self) -> MutexGuard<'_, Slabs> {
        self.slabs.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Slabs {
    fn take(&mut self) -> Option<(u64, Frame)> {
        if self.free.is_empty() && self.count < SLAB_COUNT_MAX {
            let log = |error: &_| tracing::debug!(%error, "no slab; a node is cached on the heap");
            let mut frames = Frame::slab().inspect_err(log).ok()?;
            frames.reverse();
            self.count += 1;
            self.last_number += 1;
            self.free_count += frames.len();
            self.free.insert(self.last_number, frames);
        }
        let mut first = self.free.first_entry()?;
        let taken = (*first.key(), first.get_mut().pop()?);
        if first.get().is_empty() {
            first.remove();
        }
        self.free_count -= 1;
        Some(taken)
    }

    /// Takes `frame` back. Returns the frames, all of one slab, that the system should get.
    fn put(&mut self, slab: u64, frame: Frame, free_count_max: usize) -> Vec<Frame> {
        if let Some(used_count) = self.retired.remove(&slab) {
            self.retire(slab, used_count - 1);
            return vec![frame];
        }
        self.free.entry(slab).or_default().push(frame);
        self.free_count += 1;
        if self.free_count <= free_count_max {
            return Vec::new();
        }
        let emptiest = self.free.iter().max_by_key(|(_, frames)| frames.len());
        let emptiest = emptiest.map_or(slab, |(number, _)| *number);
        let frames = self.free.remove(&emptiest).unwrap_or_default();
        self.free_count -= frames.len();
        self.retire(emptiest, Frame::PER_SLAB - frames.len());
        frames
    }

    fn retire(&mut self, slab: u64, used_count: usize) {
        if used_count == 0 {
            self.count -= 1;
        } else {
            self.retired.insert(slab, used_count);
        }
    }
}

impl AsRef<[u8]> for Lease {
    fn as_ref(&self) -> &[u8] {
        self.frame.as_ref().expect("it is not dropped").bytes()
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if let Some(frame) = self.frame.take() {
            self.pool.release(self.slab, frame);
        }
    }
}

#[cfg(test)]
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
mod tests {
    use kelp_mapped::HUGE_PAGE_BYTES;

    use super::*;

    fn contents(number: usize) -> Vec<u8> {
        number.to_le_bytes().repeat(512 - number % 3)
    }

    fn filled(pool: &Arc<FramePool>, slab_count: usize) -> Vec<(usize, Bytes)> {
        let copy = |number| (number, pool.copy(&contents(number)).unwrap());
        (0..slab_count * Frame::PER_SLAB).map(copy).collect()
    }

    #[test]
    fn a_frame_is_reused_only_after_its_last_reference() {
        let pool = FramePool::new(2 * HUGE_PAGE_BYTES);
        let kept = filled(&pool, 1)[7].1.slice(8..16);
        (0..4).for_each(|_| drop(filled(&pool, 1)));
        assert_eq!(*kept, 7_usize.to_le_bytes());
        assert_eq!(pool.slabs().last_number, 2);
    }

    #[test]
    fn scattered_free_frames_go_back_to_the_system_and_leave_the_others_intact() {
        let pool = FramePool::new(HUGE_PAGE_BYTES);
        let mut copies = filled(&pool, 6);
        for step in [2, 10, 100] {
            copies.retain(|(number, _)| number % step == 0);
            assert!(pool.free_bytes() <= HUGE_PAGE_BYTES);
            drop(filled(&pool, 1));
            assert!(
                copies
                    .iter()
                    .all(|(number, copy)| *copy == contents(*number))
            );
        }
        assert!(pool.slabs().retired.len() >= 5);
        drop(copies);
        let slabs = pool.slabs();
        assert!(slabs.retired.is_empty() && slabs.count <= 1);
    }
}
