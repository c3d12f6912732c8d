//! Compares the runs with a log that changes randomly between updates.

use kelp_raft::{EntrySource, InspectedEntry, InspectedMembership, Inspection};
use kelp_storage::raft::LogPosition;

use super::*;
use crate::sim::SimRng;

/// A log with positions but no payloads.
#[derive(Default)]
struct Places {
    first: u64,
    terms: Vec<u64>,
    newest: u64,
}

impl Places {
    fn end(&self) -> u64 {
        u64::try_from(self.terms.len()).unwrap()
    }

    fn change(&mut self, rng: &SimRng) {
        match rng.below(4) {
            0 | 1 => {
                self.newest += rng.below(2);
                for _ in 0..rng.below(6) {
                    self.terms.push(self.newest);
                }
            }
            2 => {
                let end = rng.within(self.first, self.end());
                self.terms.truncate(usize::try_from(end).unwrap());
                // Only another leader truncates, and it has a term of its own.
                self.newest += 1;
                for _ in 0..rng.below(4) {
                    self.terms.push(self.newest);
                }
            }
            _ => self.first = rng.within(self.first, self.end()),
        }
    }
}

impl Observed for Places {
    fn inspect(&self) -> Inspection {
        unreachable!("runs look at places only")
    }

    fn membership(&self) -> InspectedMembership {
        unreachable!("runs look at places only")
    }

    fn position(&self, index: LogIndex) -> Option<LogPosition> {
        if index.get() < self.first {
            return None;
        }
        let term = *self.terms.get(usize::try_from(index.get()).unwrap())?;
        let term = EntryTerm { term, leader: 1 };
        Some(LogPosition { index, term })
    }

    fn entries(
        &self,
        _from: LogIndex,
        _count: u64,
        _source: EntrySource,
    ) -> Result<Option<Vec<InspectedEntry>>, String> {
        unreachable!("runs look at places only")
    }

    fn self_check(&self) -> Result<(), String> {
        unreachable!("runs look at places only")
    }
}

#[test]
fn runs_equal_the_log_whatever_happened_to_it_since_the_last_check() {
    for seed in 0..300 {
        let rng = SimRng::new(seed);
        let (mut log, mut runs) = (Places::default(), TermRuns::default());
        for _ in 0..60 {
            for _ in 0..rng.within(1, 4) {
                log.change(&rng);
            }
            runs.follow(&log, log.first, log.end());
            assert_eq!(runs.first().get(), log.first, "seed {seed}");
            for index in (0..log.end() + 2).map(LogIndex::new) {
                let expected = log.position(index).map(|position| position.term);
                assert_eq!(runs.term_at(index), expected, "seed {seed}, entry {index}");
            }
        }
    }
}
