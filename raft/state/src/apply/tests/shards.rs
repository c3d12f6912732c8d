//! A split in the logs of its parent and its child. The key `a` goes to the child, and `b` stays.

mod adoption;
mod numbered;
mod rejoin;

use kelp_redis::{Reply, Rules};

use super::*;
use crate::model::{CommandIdentity, GroupId, SessionId};
use crate::shard::{
    Codec, FIRST_SHARD, MapChange, RuleChange, ShardCommand, ShardState, SharedTable,
};
use crate::state::MetaKey;
use crate::testing::golden;
use crate::testing::redis::entry_of;

const CHILD: GroupId = GroupId::new(1);
const SUSPEND: ShardCommand = ShardCommand::Suspend { child: CHILD };
const COMMIT: ShardCommand = ShardCommand::ChangeMap(MapChange::Commit { child: CHILD });

fn abort() -> ShardCommand {
    let cause = "test".to_owned();
    ShardCommand::ChangeMap(MapChange::Abort {
        child: CHILD,
        cause,
    })
}

fn member(id: u16) -> Member {
    Member {
        peer: format!("n{id}:1"),
        client: format!("n{id}:2"),
        ..Member::default()
    }
}

fn plan(first_slot: Option<u16>, id: u16) -> ShardCommand {
    let (parent, members) = (FIRST_SHARD, vec![member(id)]);
    ShardCommand::ChangeMap(MapChange::Plan {
        parent,
        first_slot,
        members,
        numbers: None,
    })
}

impl Replica {
    fn planned() -> Self {
        let mut replica = Self::new();
        replica.apply(&membership(&[1]));
        replica.run(&[raise(first_with(Rules::has_shards))]);
        replica.refuses(&plan(None, 2), "needs the slot rule");
        replica.run(&[Operation::SlotRule {
            change: RuleChange::Enable,
        }]);
        replica.refuses(&plan(Some(0), 2), "leaves one side without any");
        replica.log(&plan(None, 2));
        replica.refuses(&SUSPEND, "not all new nodes are learners");
        let learner = Member {
            stays_learner: true,
            ..member(2)
        };
        let members = [
            (NodeId::new(1), Member::default()),
            (NodeId::new(2), learner),
        ]
        .into();
        let voters = vec![[NodeId::new(1)].into()];
        replica.apply(&MembershipPayload { voters, members }.encode());
        replica
    }

    /// Suspends, and returns a copy that has become the child.
    fn fork(&mut self) -> Self {
        self.log(&SUSPEND);
        let (mut child, mut batch) = (Self::new(), kelp_storage::WriteBatch::new());
        for (key, value) in self.dump() {
            batch.put(key, value);
        }
        child.keyspace.write(batch).unwrap();
        child.put_shards(
            &self
                .shards()
                .for_child(CHILD, self.view().revision().unwrap(), NOW),
        );
        child
    }

    fn put_shards(&mut self, state: &ShardState) {
        self.write(&StateKey::Meta(MetaKey::ShardState), state.record());
    }

    fn commit(&mut self, child: &mut Self) {
        self.log(&COMMIT);
        child.log(&ShardCommand::CopyMap(self.shards().map));
    }

    fn shards(&self) -> ShardState {
        self.view().shard_state().unwrap().unwrap()
    }

    #[track_caller]
    fn log(&mut self, command: &ShardCommand) {
        let reply = self.run(&[command.operation()]).remove(0);
        assert_eq!(reply.status, ReplyStatus::Ok, "{reply:?}");
        self.restart();
    }

    #[track_caller]
    fn refuses(&mut self, command: &ShardCommand, cause: &str) {
        let reply = self.run(&[command.operation()]).remove(0);
        assert_eq!(reply.status, ReplyStatus::ConditionFalse);
        assert!(
            String::from_utf8_lossy(&reply.value).contains(cause),
            "{reply:?}"
        );
    }

    fn moves(&mut self, operation: Operation) -> bool {
        self.run(&[operation])[0].status == ReplyStatus::Moved
    }

    fn sweep_at(&mut self, stamp: u64) {
        let batch = self.applier.progress_of(NodeId::new(1)).unwrap().last.get() + 1;
        let commands = [sweep(clock(0), 100).command(0)];
        self.apply(&entry(
            stamp,
            vec![sub_batch(id(1, 1, batch), 0, &commands)],
        ));
    }

    fn stores(&self, key: &str) -> bool {
        let key = kelp_redis::layout::record_key(0, key.as_bytes());
        self.keyspace.view().get(&key).unwrap().is_some()
    }
}

#[test]
fn a_slot_is_served_by_nobody_from_suspend_until_the_decision() {
    for operation in [
        set("a", "1"),
        batch::<&str>(&[("{a}1", None), ("a", None)]),
        transaction(&[], &[get("a")], &[]),
        delete_range(10, "{a}", "{a}z"),
        redis("lpush a 1"),
        redis("eval \"return redis.pcall('incr', 'a')\" 0"),
        redis("kelp.once id incr a"),
        redis("kelp.put-back lpush a 1"),
        redis("kelp.stage 12345678 copy a {a}1"),
    ] {
        let mut parent = Replica::planned();
        let mut child = parent.fork();
        assert!(
            parent.moves(operation.clone()) && child.moves(operation.clone()),
            "{operation:?}"
        );
        assert!(!parent.stores("a") && !child.stores("a"));
        assert!(!parent.moves(set("b", "1")) && parent.moves(redis("flushall")));
        parent.commit(&mut child);
        assert!(
            parent.moves(operation.clone()) && !child.moves(operation.clone()),
            "{operation:?}"
        );
        assert!(child.moves(set("b", "1")) && !parent.moves(redis("flushdb")));
    }
}

#[test]
fn the_first_suspend_and_the_first_decision_stand() {
    let mut parent = Replica::planned();
    parent.refuses(&plan(None, 3), "being split already");
    parent.log(&SUSPEND);
    parent.refuses(&SUSPEND, "another step");
    parent.log(&abort());
    parent.refuses(&COMMIT, "aborted already");
    parent.refuses(&SUSPEND, "another step");
    assert!(!parent.moves(set("a", "1")) && parent.shards().cleanup.is_none());
    parent.log(&plan(None, 2));
    assert_eq!(
        parent.shards().map.shard_of(NodeId::new(3)),
        Some(GroupId::new(2))
    );

    let mut parent = Replica::planned();
    let (mut child, older) = (parent.fork(), parent.shards().map);
    parent.commit(&mut child);
    parent.refuses(&abort(), "committed already");
    parent.refuses(&plan(None, 2), "node 2 has the address n2:1");
    child.refuses(&ShardCommand::CopyMap(older), "another step");
    child.refuses(&plan(None, 3), "another step");
}

#[test]
fn an_admission_can_be_repeated_and_an_abort_drops_no_member() {
    let (mut parent, shard) = (Replica::planned(), FIRST_SHARD);
    for node in [None, None, Some(NodeId::new(3))] {
        parent.log(&ShardCommand::ChangeMap(MapChange::Admit {
            shard,
            node,
            member: member(3),
        }));
        assert_eq!(parent.shards().map.newest_node, NodeId::new(3));
    }
    parent.apply(&membership(&[1, 2]));
    parent.log(&abort());
    assert!(parent.shards().leaving.is_empty());
}

#[test]
fn a_session_keeps_its_replies_through_a_split_and_new_ids_differ() {
    let mut parent = Replica::planned();
    let open = |replica: &mut Replica| replica.run(&[Operation::OpenSession])[0].revision.get();
    let session = SessionId::new(open(&mut parent));
    let add = |replica: &mut Replica, sequence| {
        let mut command = increment("a", 1, Expiry::Never).command(0);
        command.identity = Some(CommandIdentity {
            session,
            sequence,
            floor: 1,
        });
        replica.execute(&[command]).remove(0)
    };
    let first = add(&mut parent, 1);
    let mut child = parent.fork();
    assert_eq!(open(&mut child), open(&mut parent) + (1 << 56));
    assert_eq!(add(&mut child, 2).status, ReplyStatus::Moved);
    parent.commit(&mut child);
    assert_eq!(
        [add(&mut parent, 1), add(&mut child, 1)],
        [first.clone(), first]
    );
    assert_eq!(add(&mut child, 2).value, "2");
}

#[test]
fn a_repeated_sub_batch_keeps_its_moved_after_an_abort() {
    let mut parent = Replica::planned();
    parent.log(&SUSPEND);
    let repeated = sub_batch(id(5, 1, 1), 0, &[put(b"a", b"1")]);
    let replies = executed(parent.send(repeated.clone()));
    parent.log(&abort());
    assert_eq!(
        parent.send(repeated),
        SubBatchOutcome::ExecutedEarlier(replies)
    );
    assert!(!parent.stores("a"));
}

#[test]
fn sweep_and_eviction_leave_suspended_keys_to_the_shard_that_gets_them() {
    let mut parent = Replica::planned();
    parent.run(&["set a 1 px 10", "set b 1 px 10", "set {a}1 1", "set {b}1 1"].map(redis));
    parent.run(&[redis(
        "kelp.configure maxmemory 999999 maxmemory-policy allkeys-lru",
    )]);
    parent.log(&SUSPEND);
    let mut evict = request("kelp.evict 999999 allkeys-lru");
    for key in ["{a}1", "{b}1"] {
        evict.commands[0].extend(["0".into(), key.into(), Bytes::from_static(&[0xFF; 8])]);
    }
    parent.run(&[Operation::Redis {
        request: evict.encode(),
    }]);
    parent.sweep_at(100);
    assert_eq!(
        ["a", "{a}1", "b", "{b}1"].map(|key| parent.stores(key)),
        [true, true, false, false]
    );
    parent.log(&abort());
    parent.sweep_at(1_000);
    assert!(!parent.stores("a"));
}

#[test]
fn the_cleanup_leaves_each_row_in_one_shard() {
    let mut parent = Replica::planned();
    let members: Vec<_> = (0..1_000).map(|number| format!("member{number}")).collect();
    for key in ["a", "b"] {
        parent.run(&[
            redis(&format!("sadd {key} {}", members.join(" "))),
            redis(&format!("expire {key} 99")),
        ]);
    }
    parent.run(
        &(0..9_000)
            .map(|number| set(format!("key{number}"), "v"))
            .collect::<Vec<_>>(),
    );
    parent.execute(&[set("a", "1").command(3)]);
    let rows = |replica: &Replica| {
        let mut rows = replica.dump();
        rows.retain(|(key, _)| [1, 2, 5, 6].contains(&key[0]));
        rows
    };
    let (before, mut child) = (rows(&parent), parent.fork());
    parent.commit(&mut child);
    for replica in [&mut parent, &mut child] {
        while let Some(step) = replica.view().next_cleanup().unwrap() {
            replica.log(&step);
            replica.refuses(&step, "another step");
        }
    }
    let mut after = [rows(&parent), rows(&child)].concat();
    after.sort();
    assert!(after == before);
    assert!(parent.view().get(3, b"a").unwrap().is_some());
    assert_eq!(child.run(&[redis("sintercard 1 a")])[0].value, ":1000\r\n");
}

#[test]
fn a_staged_copy_ends_in_the_child_and_leaves_no_row_in_the_parent() {
    let mut parent = Replica::planned();
    for field in 0..150 {
        parent.run(&[redis(&format!("hset a {field} {}", "v".repeat(1 << 15)))]);
    }
    let step = |state| {
        let mut step = request("kelp.stage state copy a {a}1");
        step.commands[0][1] = state;
        Operation::Redis {
            request: step.encode(),
        }
    };
    let mut reply = parent.run(&[step(Bytes::new())]).remove(0).value;
    let Some(Reply::Array(state)) = Reply::decode(&mut reply) else {
        panic!("the copy has only one step");
    };
    let [Reply::Bulk(id)] = &state[..] else {
        panic!("{state:?}");
    };
    let mut child = parent.fork();
    parent.commit(&mut child);
    while let Some(cleanup) = parent.view().next_cleanup().unwrap() {
        assert!(parent.moves(step(id.clone())));
        parent.log(&cleanup);
    }
    assert!(parent.dump().iter().all(|(_, value)| value.len() < 1 << 15));
    let replies = child.run(&[step(id.clone()), redis("hlen {a}1")]);
    assert_eq!(
        [&replies[0].value, &replies[1].value],
        [":1\r\n", ":150\r\n"]
    );
}

#[test]
fn a_plan_can_choose_numbers_that_were_never_used() {
    let mut parent = Replica::planned();
    parent.log(&abort());
    let plan = |child, node| {
        let numbers = Some((GroupId::new(child), NodeId::new(node)));
        ShardCommand::ChangeMap(MapChange::Plan {
            parent: FIRST_SHARD,
            first_slot: None,
            members: vec![member(7)],
            numbers,
        })
    };
    parent.refuses(&plan(1, 11), "the highest are 1 and 2");
    parent.refuses(&plan(2, 2), "was used before");
    parent.refuses(&plan(256, 11), "shard numbers are used");
    parent.log(&plan(4, 41));
    assert_eq!(
        parent.shards().map.shard_of(NodeId::new(41)),
        Some(GroupId::new(4))
    );
}

#[test]
fn only_a_newer_table_is_copied() {
    let mut parent = Replica::planned();
    let (mut child, table) = (parent.fork(), SharedTable::Settings);
    parent.commit(&mut child);
    let [older, newer] = [7_000_000, 8_000_000].map(|bytes| {
        let change = redis(&format!("kelp.configure maxmemory {bytes}"));
        assert!(child.moves(change.clone()) && !parent.moves(change));
        let (version, rows) = (
            parent.shards().tables[table as usize],
            parent.view().shared_rows(table).unwrap(),
        );
        ShardCommand::CopyTable {
            table,
            version,
            rows,
        }
    });
    child.log(&newer);
    child.refuses(&older, "another step");
    assert_eq!(child.applier.redis_settings().maxmemory, 8_000_000);
}

#[test]
fn the_record_and_the_commands_keep_their_bytes() {
    let mut parent = Replica::planned();
    parent.log(&SUSPEND);
    let (state, node, shard) = (parent.shards(), NodeId::new(9), CHILD);
    golden::check(
        "shard_state.bin",
        &state.for_child(CHILD, Revision::new(7), 8).encode(),
    );
    let rejoin = state.rejoin(&[(node, member(9))].into());
    let (since, members) = (LogIndex::new(5), [(node, member(9))].into());
    let (table, version) = (SharedTable::Functions, Revision::new(7));
    let all = [
        plan(Some(77), 2),
        COMMIT,
        abort(),
        ShardCommand::ChangeMap(MapChange::Admit {
            shard,
            node: Some(node),
            member: member(9),
        }),
        ShardCommand::ChangeMap(MapChange::Report {
            shard,
            since,
            newest_node: node,
            members,
        }),
        ShardCommand::CopyMap(state.map),
        ShardCommand::CopyTable {
            table,
            version,
            rows: vec![(table.span().start, "v".into())],
        },
        SUSPEND,
        ShardCommand::Cleanup {
            slot_end: 8_192,
            from: "f".into(),
            rows: vec!["r".into()],
            next: None,
        },
        ShardCommand::ChangeMap(rejoin),
        ShardCommand::Resume,
    ];
    let payload = entry_of(1, NOW, &all.each_ref().map(ShardCommand::operation));
    golden::check("entry_shard.bin", &payload);
    assert_eq!(ShardCommand::all_in(&payload), all);
}

#[test]
fn a_suspension_ends_with_the_decision_about_its_split() {
    for decision in [COMMIT, abort()] {
        let mut parent = Replica::planned();
        let other = GroupId::new(2);
        parent.refuses(&ShardCommand::Suspend { child: other }, "another step");
        let mut child = parent.fork();
        assert_eq!(child.shards().suspension.unwrap().child, CHILD);
        parent.log(&decision);
        child.log(&ShardCommand::CopyMap(parent.shards().map));
        assert_eq!(parent.shards().suspension, None);
        assert_eq!(child.shards().suspension, None);
    }
}
