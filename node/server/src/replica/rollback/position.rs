//! Disk positions, and the comparison that detects a rollback.

use kelp_raft::DiskEnd;
use kelp_state::Boot;
use kelp_storage::raft::{EntryTerm, LogIndex, LogPosition};

/// The durable progress of a node's disk. It never decreases if the disk keeps synced data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DiskPosition {
    pub(crate) boot: Boot,
    /// The last entry that is durable and was proposed by the leader that the node last voted for.
    pub(crate) last: Option<LogPosition>,
}

impl DiskPosition {
    /// The later one of two positions of a disk.
    pub(crate) fn later(self, other: Self) -> Self {
        let order = |position: &Self| (position.boot, order(position.last));
        if order(&other) > order(&self) {
            other
        } else {
            self
        }
    }
}

/// The disk state at startup, before the boot number is incremented.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FoundDisk {
    pub(crate) boot: Boot,
    pub(crate) end: DiskEnd,
}

impl FoundDisk {
    /// Whether the disk was at `known` once and does not hold it any more.
    pub(crate) fn lacks(&self, known: &DiskPosition) -> bool {
        if self.boot != known.boot {
            // A disk with a later boot also has everything that was durable before it.
            return self.boot < known.boot;
        }
        let Some(kept) = known.last else {
            return false;
        };
        // A later leader may have replaced the end of the log.
        order(self.end.last) < order(Some(kept)) && self.end.vote <= Some(kept.term)
    }

    /// Whether the disk lacks entries of its current leader that it acknowledged in this boot.
    pub(crate) fn lacks_of_its_leader(&self, known: &DiskPosition) -> bool {
        let proposer = known.last.map(|last| last.term);
        proposer.is_some()
            && proposer == self.end.vote
            && known.boot == self.boot
            && self.lacks(known)
    }
}

/// Raft's order of entries: by term and leader, then by index.
fn order(position: Option<LogPosition>) -> Option<(EntryTerm, LogIndex)> {
    position.map(|position| (position.term, position.index))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(term: u64, index: u64) -> LogPosition {
        LogPosition {
            index: LogIndex::new(index),
            term: EntryTerm { term, leader: 1 },
        }
    }

    fn known(boot: u64, last: Option<(u64, u64)>) -> DiskPosition {
        DiskPosition {
            boot: Boot::new(boot),
            last: last.map(|(term, index)| entry(term, index)),
        }
    }

    /// A disk in boot 3 that has voted in term 5 and ends with entry 40 of term 5.
    fn found() -> FoundDisk {
        FoundDisk {
            boot: Boot::new(3),
            end: DiskEnd {
                vote: Some(entry(5, 0).term),
                last: Some(entry(5, 40)),
            },
        }
    }

    #[test]
    fn a_disk_lacks_later_starts_votes_and_entries() {
        let cases = [
            (known(3, Some((5, 40))), false, "as it is"),
            (
                known(3, Some((4, 90))),
                false,
                "longer, of an earlier leader",
            ),
            (known(2, Some((7, 90))), false, "before a later start"),
            (known(3, None), false, "no entry was told"),
            (known(4, None), true, "a later start"),
            (known(3, Some((5, 41))), true, "a later entry"),
            (known(3, Some((6, 10))), true, "shorter, of a later leader"),
        ];
        for (known, expected, what) in cases {
            assert_eq!(found().lacks(&known), expected, "{what}");
        }
    }

    #[test]
    fn an_end_of_the_log_that_a_later_leader_removed_is_not_missed() {
        let mut found = found();
        found.end.vote = Some(entry(6, 0).term);
        found.end.last = Some(entry(5, 30));
        assert!(!found.lacks(&known(3, Some((5, 40)))));
        assert!(found.lacks(&known(3, Some((6, 31)))), "it was replaced");
    }

    #[test]
    fn an_emptied_log_lacks_everything_unless_it_was_counted_as_a_start() {
        let mut found = found();
        found.end.last = None;
        assert!(found.lacks(&known(3, Some((5, 1)))));
        found.boot = Boot::new(4);
        assert!(!found.lacks(&known(3, Some((5, 1)))));
    }

    #[test]
    fn only_its_leader_can_tell_a_running_node_that_it_lacks_something() {
        let found = found();
        assert!(found.lacks_of_its_leader(&known(3, Some((5, 41)))));
        let others = [
            (known(3, Some((5, 40))), "as it is"),
            (
                known(3, Some((6, 41))),
                "of a leader that it has not voted for",
            ),
            (known(2, Some((5, 41))), "before the directory was renewed"),
            (known(4, Some((5, 41))), "of another start"),
            (known(3, None), "no entry"),
        ];
        for (known, what) in others {
            assert!(!found.lacks_of_its_leader(&known), "{what}");
        }
    }

    #[test]
    fn the_later_of_two_positions_is_kept() {
        let (old, new) = (known(2, Some((9, 90))), known(3, None));
        assert_eq!([old.later(new), new.later(old)], [new, new]);
        let (long, late) = (known(3, Some((4, 90))), known(3, Some((5, 10))));
        assert_eq!([long.later(late), late.later(long)], [late, late]);
    }
}
