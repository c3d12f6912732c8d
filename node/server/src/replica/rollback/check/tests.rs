use kelp_raft::DiskEnd;

use super::*;

/// The state of a node 3 that was started four times before.
struct Case {
    is_new: bool,
    boot: u64,
    wrote: u64,
    voters: Vec<BTreeSet<NodeId>>,
    others: BTreeSet<NodeId>,
    heard: BTreeMap<NodeId, PositionReport>,
    had_time: bool,
}

fn nodes(nodes: impl IntoIterator<Item = u16>) -> BTreeSet<NodeId> {
    nodes.into_iter().map(NodeId::new).collect()
}

impl Case {
    fn of(voters: u16) -> Self {
        Self {
            is_new: false,
            boot: 4,
            wrote: 0,
            voters: vec![nodes(1..=voters)],
            others: nodes((1..=voters).filter(|node| *node != 3)),
            heard: BTreeMap::new(),
            had_time: false,
        }
    }

    fn hears(mut self, node: u16, boot: u64) -> Self {
        let remembered = DiskPosition {
            boot: Boot::new(boot),
            last: None,
        };
        let heard = PositionReport {
            remembered,
            has_leader: false,
        };
        self.heard.insert(NodeId::new(node), heard);
        self
    }

    fn waits(mut self) -> Self {
        self.had_time = true;
        self
    }

    fn verdict(&self) -> Verdict {
        StartCheck {
            own: NodeId::new(3),
            disk: FoundDisk {
                boot: Boot::new(self.boot),
                end: DiskEnd::default(),
            },
            is_new: self.is_new,
            wrote: Boot::new(self.wrote),
            voters: &self.voters,
            others: &self.others,
            heard: &self.heard,
            had_time: self.had_time,
        }
        .verdict()
    }
}

#[test]
fn a_node_proceeds_after_all_replies_or_a_majority_and_a_timeout() {
    assert_eq!(Case::of(3).verdict(), Verdict::Wait);
    assert_eq!(Case::of(3).waits().verdict(), Verdict::Wait, "alone");
    let one = Case::of(3).hears(2, 4);
    assert_eq!(one.verdict(), Verdict::Wait, "the other may answer yet");
    assert_eq!(one.waits().verdict(), Verdict::Proceed, "it may be gone");
    let all = Case::of(3).hears(1, 0).hears(2, 4);
    assert_eq!(all.verdict(), Verdict::Proceed);
    let two_of_five = Case::of(5).hears(1, 4).waits();
    assert_eq!(two_of_five.verdict(), Verdict::Wait);
    assert_eq!(two_of_five.hears(5, 4).verdict(), Verdict::Proceed);
}

#[test]
fn one_later_position_is_enough_and_the_latest_is_reported() {
    let case = Case::of(5).hears(1, 4).hears(2, 5);
    let gone_back = |by, boot| Verdict::RolledBack {
        by: NodeId::new(by),
        known: DiskPosition {
            boot: Boot::new(boot),
            last: None,
        },
    };
    assert_eq!(case.verdict(), gone_back(2, 5));
    let case = case.hears(4, 7).hears(5, 6);
    assert_eq!(case.verdict(), gone_back(4, 7));
}

#[test]
fn a_single_voter_or_a_new_node_does_not_wait() {
    assert_eq!(Case::of(3).verdict(), Verdict::Wait);
    let mut alone = Case::of(3);
    alone.voters = vec![nodes([3])];
    assert_eq!(alone.verdict(), Verdict::Proceed);
    let mut new = Case::of(3);
    new.boot = 0;
    assert_eq!(new.verdict(), Verdict::Wait, "it may have gone back");
    new.is_new = true;
    assert_eq!(new.verdict(), Verdict::Proceed);
}

#[test]
fn a_majority_of_both_sets_of_voters_is_needed_during_a_change() {
    let mut case = Case::of(3).hears(2, 4).waits();
    case.voters.push(nodes([3, 4, 5]));
    assert_eq!(case.verdict(), Verdict::Wait);
    assert_eq!(case.hears(4, 4).verdict(), Verdict::Proceed);
}

#[test]
fn a_leader_that_needs_nobody_else_is_joined_though_all_known_members_are_gone() {
    let mut case = Case::of(3).hears(9, 4).waits();
    assert_eq!(case.verdict(), Verdict::Wait);
    let heard = case.heard.get_mut(&NodeId::new(9)).unwrap();
    heard.has_leader = true;
    assert_eq!(case.verdict(), Verdict::Proceed);
    case.had_time = false;
    assert_eq!(case.verdict(), Verdict::Wait, "others may know more");
}

#[test]
fn a_node_without_a_log_waits_for_its_configured_peers() {
    let mut case = Case::of(3);
    case.voters.clear();
    assert_eq!(case.verdict(), Verdict::Wait);
    assert_eq!(case.waits().verdict(), Verdict::Proceed);
}

#[test]
fn a_boot_counter_behind_the_own_data_is_a_rollback() {
    let rolled_back = |by, boot| Verdict::RolledBack {
        by: NodeId::new(by),
        known: DiskPosition {
            boot: Boot::new(boot),
            last: None,
        },
    };
    let mut seems_new = Case::of(3);
    (seems_new.boot, seems_new.wrote) = (0, 1);
    assert_eq!(seems_new.verdict(), rolled_back(3, 1));
    assert_eq!(seems_new.hears(1, 2).verdict(), rolled_back(1, 2));

    let mut alone = Case::of(0);
    (alone.voters, alone.wrote) = (vec![nodes([3])], 4);
    assert_eq!(alone.verdict(), Verdict::Proceed);
    alone.wrote = 5;
    assert_eq!(alone.verdict(), rolled_back(3, 5));
}
