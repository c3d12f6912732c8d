//! Finds a cycle in the dependencies of transactions, and names it as Adya does.
//!
//! A path from a transaction to one that had ended before it began is a cycle too: real time
//! closes it.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Write as _;

use kelp_history::{Anomaly, CallId, Finding};

/// Why one transaction precedes another. The lowest of several reasons gives the strongest anomaly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Dependency {
    /// The second appended after the first.
    WriteWrite,
    /// The second read what the first appended.
    WriteRead,
    /// The first did not see what the second appended.
    ReadWrite,
    /// The first had ended before the second began.
    RealTime,
}

/// A transaction. Times are milliseconds.
#[derive(Clone, Copy)]
pub(super) struct Vertex {
    pub(super) call: CallId,
    pub(super) began: u64,
    /// `None` without a reply.
    pub(super) done: Option<u64>,
}

/// Each transaction of a cycle, and why it precedes the next.
type Cycle = Vec<(usize, Dependency)>;

pub(super) struct Graph {
    vertices: Vec<Vertex>,
    /// The direct successors of each.
    later: Vec<BTreeMap<usize, Dependency>>,
}

impl Graph {
    pub(super) fn new(vertices: Vec<Vertex>) -> Self {
        let later = vec![BTreeMap::new(); vertices.len()];
        Self { vertices, later }
    }

    pub(super) fn add(&mut self, first: usize, second: usize, dependency: Dependency) {
        let known = self.later[first].entry(second).or_insert(dependency);
        *known = dependency.min(*known);
    }

    pub(super) fn verify(&self) -> Result<(), Finding> {
        self.find_cycle()
            .map_or(Ok(()), |cycle| Err(self.describe(&cycle)))
    }

    /// Visits the transactions in topological order.
    fn find_cycle(&self) -> Option<Cycle> {
        let mut earlier_counts = vec![0_usize; self.later.len()];
        for index in self.later.iter().flat_map(BTreeMap::keys) {
            earlier_counts[*index] += 1;
        }
        let all = 0..self.later.len();
        let mut ready: Vec<_> = all
            .clone()
            .filter(|index| earlier_counts[*index] == 0)
            .collect();
        // Of each transaction and all that precede it, the one that began last.
        let mut newest: Vec<_> = all.collect();
        let began = |index: usize| self.vertices[index].began;
        while let Some(index) = ready.pop() {
            let before = newest[index];
            if self.vertices[index]
                .done
                .is_some_and(|done| done < began(before))
            {
                let mut cycle = self.shortest_path(before, index)?;
                cycle.push((index, Dependency::RealTime));
                return Some(cycle);
            }
            for &next in self.later[index].keys() {
                if began(newest[next]) < began(before) {
                    newest[next] = before;
                }
                earlier_counts[next] -= 1;
                ready.extend((earlier_counts[next] == 0).then_some(next));
            }
        }
        self.cycle_among(|index| earlier_counts[index] > 0)
    }

    /// A short cycle among the transactions that were not visited. Each has a predecessor there.
    fn cycle_among(&self, is_left: impl Fn(usize) -> bool) -> Option<Cycle> {
        let left = (0..self.later.len()).filter(|index| is_left(*index));
        let edges =
            left.flat_map(|first| self.later[first].keys().map(move |second| (*second, first)));
        let mut predecessors: BTreeMap<_, _> = edges.collect();
        let mut index = *predecessors.keys().next()?;
        while let Some(earlier) = predecessors.remove(&index) {
            index = earlier;
        }
        let cycle = self.shortest_path(index, index)?;
        let through_each = cycle
            .iter()
            .filter_map(|(index, _)| self.shortest_path(*index, *index));
        through_each.min_by_key(Vec::len)
    }

    /// At least one step, without `to` itself.
    fn shortest_path(&self, from: usize, to: usize) -> Option<Cycle> {
        let (mut reached_from, mut queue) = (BTreeMap::new(), VecDeque::from([from]));
        while !reached_from.contains_key(&to) {
            let index = queue.pop_front()?;
            for (next, dependency) in &self.later[index] {
                reached_from.entry(*next).or_insert_with(|| {
                    queue.push_back(*next);
                    (index, *dependency)
                });
            }
        }
        let mut path = vec![reached_from[&to]];
        while let Some((index, _)) = path.last().filter(|(index, _)| *index != from) {
            path.push(reached_from[index]);
        }
        path.reverse();
        Some(path)
    }

    fn describe(&self, cycle: &Cycle) -> Finding {
        let count = |wanted| {
            cycle
                .iter()
                .filter(|(_, dependency)| *dependency == wanted)
                .count()
        };
        let anomaly = match (count(Dependency::ReadWrite), count(Dependency::WriteRead)) {
            (0, 0) => Anomaly::G0,
            (0, _) => Anomaly::G1c,
            (1, _) => Anomaly::GSingle,
            _ => Anomaly::G2,
        };
        let calls = cycle.iter().map(|(index, _)| self.vertices[*index].call);
        let mut reason = "transactions form a cycle".to_owned();
        let pairs = calls.clone().zip(calls.clone().cycle().skip(1));
        for (place, ((first, second), (_, dependency))) in pairs.zip(cycle).enumerate() {
            let relation = match dependency {
                Dependency::WriteWrite => "appended before",
                Dependency::WriteRead => "was read by",
                Dependency::ReadWrite => "missed an append of",
                Dependency::RealTime => "ended, in real time, before the start of",
            };
            let separator = if place == 0 { ':' } else { ';' };
            write!(reason, "{separator} {first} {relation} {second}")
                .expect("a string takes all writes");
        }
        Finding::new(anomaly, reason).by(calls)
    }
}

#[cfg(test)]
mod tests {
    use super::Dependency::{ReadWrite, WriteRead, WriteWrite};
    use super::*;

    fn found(edges: &[(usize, usize, Dependency)]) -> Option<(Anomaly, usize)> {
        let vertex = |index| Vertex {
            call: CallId::new(index),
            began: 0,
            done: Some(1),
        };
        let mut graph = Graph::new((0..5).map(vertex).collect());
        for (first, second, dependency) in edges {
            graph.add(*first, *second, *dependency);
        }
        graph
            .verify()
            .err()
            .map(|finding| (finding.anomaly, finding.proof.len()))
    }

    #[test]
    fn a_cycle_is_named_by_its_dependencies_and_is_short() {
        let pair = |there, back| found(&[(2, 0, WriteRead), (1, 2, there), (2, 1, back)]);
        assert_eq!(pair(WriteWrite, WriteWrite), Some((Anomaly::G0, 2)));
        assert_eq!(pair(WriteWrite, WriteRead), Some((Anomaly::G1c, 2)));
        assert_eq!(pair(ReadWrite, WriteRead), Some((Anomaly::GSingle, 2)));
        assert_eq!(pair(ReadWrite, ReadWrite), Some((Anomaly::G2, 2)));
        let chain = [0, 1, 2, 3].map(|index| (index, index + 1, WriteWrite));
        assert_eq!(found(&chain), None);
        let closed = [&chain[..], &[(4, 0, WriteWrite), (3, 2, WriteWrite)]].concat();
        assert_eq!(found(&closed), Some((Anomaly::G0, 2)));
    }
}
