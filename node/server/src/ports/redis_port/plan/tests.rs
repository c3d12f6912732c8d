//! The plans of commands, by the facts.

use bytes::Bytes;
use kelp_redis::acl::Rights;

use super::facts::NodeFacts;
use super::*;
use crate::ports::redis_port::state::{Tracking, Transaction};
use crate::replica::features::KNOWN_FEATURES;

struct Case {
    node: NodeFacts,
    kind: ServerKind,
}

impl Case {
    fn new() -> Self {
        let mut node = NodeFacts::default();
        node.admission.features = KNOWN_FEATURES.newest;
        Self {
            node,
            kind: ServerKind::Standalone,
        }
    }

    /// The key `b` is in this shard, `c` is about to leave, and `a` is in another.
    fn sharded() -> Self {
        let mut case = Self::new();
        let served = Served {
            first: 0,
            end: 8_192,
            paused_end: 8_192,
            has_databases: true,
        };
        case.node.slots = Some(OwnSlots {
            served,
            leaving: Some(4_096),
        });
        case.node.checks_slots = true;
        case
    }

    /// Returns whether the arguments were copied.
    #[track_caller]
    fn check(&self, line: &'static str, start: &str) -> bool {
        let words: Vec<_> = line.split(' ').map(Bytes::from).collect();
        let (command, rights) = (Command::resolve(&words).unwrap(), Rights::all("default"));
        let facts = Facts {
            is_numbered: false,
            node: &self.node,
            kind: self.kind,
            database: 0,
            transaction: &Transaction::default(),
            only_receives: false,
            is_relayed: false,
            tracking: &Tracking::default(),
            rights: Some(&rights),
            passed: Passed::Nothing,
        };
        let (found, is_copied) = Arguments::of_words(words, |arguments| {
            let found = match plan(command, &arguments, &facts) {
                Ok(plan) => format!("{:?}", plan.place),
                Err(Obstacle::Refused(failure)) => failure.to_string(),
                Err(obstacle) => format!("{obstacle:?}"),
            };
            (found, arguments.is_copied())
        });
        assert!(found.starts_with(start), "{line}: {found}");
        is_copied
    }
}

#[test]
fn a_usual_command_is_planned_without_a_copy() {
    for mut case in [Case::new(), Case::sharded()] {
        for kind in [ServerKind::Standalone, ServerKind::Cluster] {
            case.kind = kind;
            assert!(!case.check("get b", "View(Get)"));
            assert!(!case.check("hget b f", "View(Handler)"));
            assert!(!case.check("set b v", "Log(Operation(Key(Set)))"));
            assert!(!case.check("hset b f v", "Log(Request)"));
        }
    }
}

#[test]
fn options_choose_the_place() {
    let case = Case::new();
    case.check("set k v get", "Log(Request)");
    case.check("del k l", "Log(Deletes)");
    case.check("sort k", "View");
    case.check("sort k STORE l", "Log");
    case.check("xread streams k 0", "View");
    case.check("xread block 0 streams k 0", "Blocking");
}

#[test]
fn a_command_of_the_node_holds_back_only_what_depends_on_it() {
    let case = Case::new();
    case.check("client id", "Node(Client(Id), AfterEarlier)");
    case.check("publish c m", "Publish(Channel, AfterEarlier)");
    case.check("subscribe c", "Node(Subscribe(Channel), Between)");
    case.check("hello 3", "Node(Connection(Hello), Alone)");
}

#[test]
fn the_ordinary_port_relays_what_the_cluster_mode_port_redirects() {
    let mut case = Case::sharded();
    case.check("set a v", "Shard(Slot(15495))");
    case.check("mget a b", "Spread");
    case.check("del c c", "Log(Deletes)");
    case.check("watch a", "Transaction(Watch)");
    case.check("spublish a m", "Publish");
    case.check("rename a b", "CrossSlot");
    case.kind = ServerKind::Cluster;
    case.check("set a v", "NotServed");
    case.check("dbsize", "Task(OwnSize)");
    case.check("select 1", "ERR SELECT is not allowed");
}

#[test]
fn the_disk_and_the_version_of_this_shard_do_not_stop_a_relay() {
    let mut case = Case::sharded();
    case.node.admission.features = 21;
    case.check("increx b", "TRYAGAIN this command needs feature version 23");
    case.check("increx a", "Shard");
    case.node.admission.full_disk = Some("no space".into());
    case.check("set b v", "OOM no space");
    case.check("del b", "Log");
    case.check("set a v", "Shard");
}
