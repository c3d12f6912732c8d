//! A loser tree for k-way merging.
//!
//! Each inner node holds the source that lost there. After the winner advances, only its path to
//! the root is replayed, in log2(k) comparisons (Knuth, The Art of Computer Programming 3, 5.4.1).

/// A tournament of sources, numbered from 0.
///
/// Invariants:
/// - Node 0 holds the winner.
/// - Every source is in exactly one node.
pub(crate) struct LoserTree(Vec<usize>);

impl LoserTree {
    /// Builds the tree. The order `comes_first` may change only for a source that has advanced.
    pub(crate) fn new(count: usize, comes_first: impl Fn(usize, usize) -> bool) -> Self {
        let mut losers = vec![0; count];
        // The winner of each node; the leaves follow the inner nodes.
        let mut winners: Vec<usize> = vec![0; count];
        winners.extend(0..count);
        for node in (1..count).rev() {
            let (left, right) = (winners[2 * node], winners[2 * node + 1]);
            (winners[node], losers[node]) = if comes_first(left, right) {
                (left, right)
            } else {
                (right, left)
            };
        }
        if let Some(first) = losers.first_mut() {
            // With a single source, node 1 is its leaf.
            *first = winners[1];
        }
        Self(losers)
    }

    /// The source that comes first; none without sources.
    pub(crate) fn winner(&self) -> Option<usize> {
        self.0.first().copied()
    }

    /// Finds the new winner after the old one has advanced.
    pub(crate) fn replay(&mut self, comes_first: impl Fn(usize, usize) -> bool) {
        let Some(mut contender) = self.winner() else {
            return;
        };
        let mut node = usize::midpoint(self.0.len(), contender);
        while node > 0 {
            if comes_first(self.0[node], contender) {
                std::mem::swap(&mut self.0[node], &mut contender);
            }
            node /= 2;
        }
        self.0[0] = contender;
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn sources_are_merged_in_order(sources in vec(vec(0..20_u8, 0..9), 0..20)) {
            let mut expected: Vec<(u8, usize)> = Vec::new();
            let mut left = Vec::new();
            for (number, mut source) in sources.into_iter().enumerate() {
                source.sort_unstable();
                expected.extend(source.iter().map(|value| (*value, number)));
                left.push(std::collections::VecDeque::from(source));
            }
            expected.sort_unstable();
            let first = |left: &[std::collections::VecDeque<u8>], one: usize, other: usize| {
                let key = |source: usize| (left[source].is_empty(), left[source].front().copied(), source);
                key(one) < key(other)
            };
            let mut tree = LoserTree::new(left.len(), |one, other| first(&left, one, other));
            let mut merged = Vec::new();
            while let Some(winner) = tree.winner() {
                let Some(value) = left[winner].pop_front() else { break };
                merged.push((value, winner));
                tree.replay(|one, other| first(&left, one, other));
            }
            prop_assert_eq!(merged, expected);
        }
    }
}
