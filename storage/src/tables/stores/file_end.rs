//! Plans which pages at the end of a file move to its free pages.

use std::ops::Range;

/// The unit of the plan.
const PAGE: u64 = 4096;

/// One update moves at most this much, because flushes wait for it.
pub(super) const MOVED_BYTES_MAX: u64 = 64 << 20;

/// The moved pages leave this part of the file, and so many pages more, for what refers to them.
const SPARE_DIVISOR: u64 = 32;
const SPARE_PAGES_MIN: u64 = 8;

/// All numbers are pages.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct EndPlan {
    /// The length of the file without the free pages at its end.
    pub(super) page_count: u64,
    /// What lies on or after this page moves.
    pub(super) limit: u64,
    /// The free runs before `limit`.
    pub(super) targets: Vec<Range<u64>>,
    /// The other free runs, which this update must not use.
    pub(super) withheld: Vec<Range<u64>>,
}

impl EndPlan {
    /// `free` is ascending, and no two runs touch.
    pub(super) fn new(mut free: Vec<Range<u64>>, page_count: u64) -> Self {
        let last = free.pop_if(|last| last.end == page_count);
        let page_count = last.map_or(page_count, |last| last.start);
        let all: u64 = free.iter().map(|run| run.end - run.start).sum();
        // Each page after the limit either needs a free one or is not one to use.
        let mut room = all.saturating_sub(page_count / SPARE_DIVISOR + SPARE_PAGES_MIN);
        let (mut limit, mut movable) = (page_count, MOVED_BYTES_MAX / PAGE);
        let mut withheld = Vec::new();
        while let Some(last) = free.last_mut() {
            let moved = (limit - last.end).min(room).min(movable);
            (limit, room, movable) = (limit - moved, room - moved, movable - moved);
            let passed = (last.end - last.start).min(room);
            if limit > last.end || passed == 0 {
                break;
            }
            (limit, room) = (limit - passed, room - passed);
            withheld.push(limit..last.end);
            last.end = limit;
            free.pop_if(|last| last.is_empty());
        }
        Self {
            page_count,
            limit,
            targets: free,
            withheld,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_lies_after_the_limit_fits_before_it() {
        let expected = EndPlan {
            page_count: 320,
            limit: 228,
            targets: vec![1..51, 100..150],
            withheld: vec![300..305, 250..255],
        };
        let free = vec![1..51, 100..150, 250..255, 300..305, 320..400];
        assert_eq!(EndPlan::new(free, 400), expected);
    }
}
