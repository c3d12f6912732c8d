//! Finds the nodes whose wall clocks differ from those of most others.
//!
//! TTLs do not depend on wall clocks, but absolute deadlines follow the majority of them, so each
//! wrong clock reduces fault tolerance. `kelp status` lists them; only the affected node logs it.

use std::collections::BTreeMap;

/// Synchronized clocks differ by a few milliseconds.
pub const OFFSET_MAX_MILLIS: u64 = 250;

/// Returns the skewed nodes with their offsets from the median, in milliseconds. `offsets` are
/// relative to any one clock. Needs at least three clocks.
pub(crate) fn skewed_clocks(offsets: &BTreeMap<u16, i64>) -> BTreeMap<u16, i64> {
    let Some(median) = median(offsets.values().copied().collect()) else {
        return BTreeMap::new();
    };
    let ahead = offsets
        .iter()
        .map(|(node, offset)| (*node, offset - median));
    ahead
        .filter(|(_, ahead)| ahead.unsigned_abs() >= OFFSET_MAX_MILLIS)
        .collect()
}

/// The median offset; `None` with fewer than three clocks.
pub fn median(mut offsets: Vec<i64>) -> Option<i64> {
    offsets.sort_unstable();
    (offsets.len() >= 3).then(|| offsets[offsets.len() / 2])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_node_finds_the_same_skewed_clock() {
        // Node 3 is two seconds ahead, as each of the three sees it.
        for own in [0, 10, 2_000] {
            let offsets = BTreeMap::from([(1, -own), (2, 10 - own), (3, 2_000 - own)]);
            assert_eq!(skewed_clocks(&offsets), BTreeMap::from([(3, 1_990)]));
        }
        assert!(skewed_clocks(&BTreeMap::from([(1, 0), (2, 249), (3, -249)])).is_empty());
        assert!(skewed_clocks(&BTreeMap::from([(1, 0), (2, 9_000)])).is_empty());
    }
}
