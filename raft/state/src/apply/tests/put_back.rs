//! A pop that is undone, after all that may have happened to its key.

use kelp_redis::Request;

use super::*;
use crate::features::{EXACT_FEATURES, MIGRATION_FEATURES};
use crate::state::POP_JOURNAL;

const GENERATION_MILLIS: u64 = 600_000;

/// A replica whose clock a test sets.
struct Scenario {
    replica: Replica,
    now: u64,
}

impl Scenario {
    fn new() -> Self {
        Self::at(MIGRATION_FEATURES)
    }

    fn at(features: u32) -> Self {
        let mut replica = Replica::new();
        replica.run_at(NOW, &[raise(features)]);
        Self { replica, now: NOW }
    }

    fn apply(&mut self, operations: &[Operation]) -> CommandReply {
        self.replica.run_at(self.now, operations).pop().unwrap()
    }

    /// Runs commands that are separated by `;`, and returns the last reply.
    fn run(&mut self, lines: &str) -> CommandReply {
        self.apply(&lines.split("; ").map(redis).collect::<Vec<_>>())
    }

    fn put_back(&mut self, pop: &CommandReply, push: &str) {
        let reply = self.run(&format!(
            "kelp.put-back after {} {push}",
            pop.revision.get()
        ));
        assert!(!reply.value.starts_with(b"-"), "{reply:?}");
    }

    fn show(&mut self, line: &str) -> String {
        let reply = self.run(line).value;
        let words = str::from_utf8(&reply).unwrap().split_whitespace();
        let words: Vec<_> = words.filter(|word| !word.starts_with(['*', '$'])).collect();
        words.join(" ")
    }

    fn journal_rows(&self) -> Vec<(Bytes, Bytes)> {
        let mut rows = self.replica.dump();
        rows.retain(|(key, _)| key.starts_with(&POP_JOURNAL));
        rows
    }
}

fn in_transaction(lines: &str) -> Operation {
    operation_of(&Request {
        is_transaction: true,
        commands: lines.split("; ").map(split).collect(),
        ..request("ping")
    })
}

/// Pops `a` from the list `q`, runs `meanwhile`, and undoes the pop.
fn undone(elements: &str, meanwhile: &[Operation]) -> Scenario {
    let mut scenario = Scenario::new();
    let pop = scenario.run(&format!("rpush other x; rpush q {elements}; lpop q"));
    scenario.apply(meanwhile);
    scenario.put_back(&pop, "lpush q a");
    scenario
}

#[test]
fn no_element_returns_to_a_key_that_was_deleted_or_overwritten() {
    let deletions = [
        vec![remove("q")],
        vec![batch(&[("p", None::<&str>), ("q", None)])],
        vec![delete_range(10, "p", "r")],
        vec![delete_range(10, "", "")],
        vec![transaction(&[], &[remove("q")], &[])],
        vec![set("q", "text"), remove("q")],
        vec![redis("del q")],
        vec![redis("unlink p q")],
        vec![redis("flushdb")],
        vec![redis("flushall")],
        vec![redis("rename other q")],
        vec![redis("copy other q replace")],
        vec![redis("sort other by nosort store q")],
        vec![redis("sunionstore q absent")],
        vec![redis("rpush q c"), redis("pexpire q 0")],
        vec![redis("eval \"redis.call('del', 'q')\" 0")],
        vec![in_transaction("del q; rpush q new")],
        vec![remove("q"), redis("rpush q c d"), redis("lpop q")],
    ];
    for meanwhile in deletions {
        for elements in ["a", "a b"] {
            let list = undone(elements, &meanwhile).show("lrange q 0 -1");
            assert!(!list.contains('a'), "{elements}, {meanwhile:?}: {list}");
        }
    }
}

#[test]
fn an_element_returns_if_nothing_has_deleted_its_key() {
    let refused = transaction(&[], &[remove("q"), get("other")], &[]);
    let others = [
        vec![redis("lpop q")],
        vec![redis("rpush q c"), redis("lpop q 9")],
        vec![redis("lmove q other left left")],
        vec![redis("ltrim q 1 0")],
        vec![redis("del other qq")],
        vec![delete_range(10, "a", "q"), delete_range(10, "qq", "")],
        vec![delete_range(0, "", "")],
        vec![in_transaction("select 1; del q; flushdb")],
        vec![redis("rename q q")],
        vec![refused],
    ];
    for meanwhile in others {
        for elements in ["a", "a b"] {
            let first = undone(elements, &meanwhile).show("lindex q 0");
            assert_eq!(first, "a", "{elements}, {meanwhile:?}");
        }
    }
}

#[test]
fn a_deletion_concerns_only_the_pops_before_it() {
    let mut scenario = Scenario::new();
    let early = scenario.run("sadd s a; spop s");
    let late = scenario.run("del s; flushall; sadd s b; spop s");
    scenario.put_back(&late, "sadd s b");
    scenario.put_back(&early, "sadd s a");
    assert_eq!(scenario.show("smembers s"), "b");
}

#[test]
fn an_element_follows_its_key_to_another_name_or_database() {
    for (meanwhile, place, expected) in [
        ("rename q r", "lrange r 0 -1", "a b"),
        (
            "rename q other; rename other r; del q",
            "lrange r 0 -1",
            "a b",
        ),
        ("rename q r; rename r q", "lrange q 0 -1", "a b"),
        ("renamenx q r; del r", "lrange r 0 -1", ""),
        ("move q 1", "select 1; lrange q 0 -1", "+OK a b"),
        ("swapdb 0 1", "select 1; lrange q 0 -1", "+OK a b"),
        (
            "swapdb 0 1; select 1; del q",
            "select 1; exists q",
            "+OK :0",
        ),
    ] {
        let mut scenario = undone("a b", &[in_transaction(meanwhile)]);
        let reply = scenario.apply(&[in_transaction(place)]).value;
        let words = str::from_utf8(&reply).unwrap().split_whitespace();
        let words: Vec<_> = words.filter(|word| !word.starts_with(['*', '$'])).collect();
        assert_eq!(words.join(" "), expected, "{meanwhile}");
        assert_eq!(scenario.show("exists q") == ":1", place == "lrange q 0 -1");
    }
}

#[test]
fn an_emptied_key_returns_with_its_deadline() {
    for (fill, pop, push) in [
        ("rpush k a", "blpop absent k 0", "lpush k a"),
        ("sadd k a", "spop k 5", "sadd k a"),
        ("zadd k 1 a", "zpopmin k", "zadd k nx 1 a"),
    ] {
        for expire in ["pexpire k 900", &format!("pexpireat k {}", NOW + 900)] {
            let mut scenario = Scenario::new();
            let pop = scenario.run(&format!("{fill}; {expire}; {pop}"));
            scenario.now += 400;
            scenario.put_back(&pop, push);
            assert_eq!(scenario.show("pttl k"), ":500", "{push}, {expire}");
        }
    }
    for (meanwhile, expected) in [
        ("pexpire q 70; lrem q 0 b", ":70"),
        ("persist q; lpop q", ":-1"),
        ("lpop q; rpush q c", ":-1"),
        ("lpop q; rpush q c; lpop q", ":900"),
    ] {
        let mut scenario = Scenario::new();
        let pop = scenario.run("rpush q a b; pexpire q 900; lpop q");
        scenario.run(meanwhile);
        scenario.put_back(&pop, "lpush q a");
        assert_eq!(scenario.show("pttl q"), expected, "{meanwhile}");
    }
}

#[test]
fn no_element_returns_after_the_deadline_of_its_key() {
    let later = [
        vec![get("other")],
        vec![sweep(clock(0), 100)],
        vec![redis("rpush q c")],
        vec![redis("rpush q c"), redis("expire q 9"), redis("lpop q")],
    ];
    for meanwhile in later {
        for elements in ["a", "a b"] {
            let mut scenario = Scenario::new();
            let pop = scenario.run(&format!("rpush q {elements}; pexpire q 900; lpop q"));
            scenario.now += 900;
            scenario.apply(&meanwhile);
            scenario.put_back(&pop, "lpush q a");
            assert_eq!(scenario.show("lpos q a"), "", "{elements}, {meanwhile:?}");
        }
    }
}

#[test]
fn no_element_returns_to_an_evicted_key() {
    let mut scenario = Scenario::new();
    let pop = scenario.run("rpush q a b; lpop q");
    scenario.run("kelp.configure maxmemory 1000000 maxmemory-policy allkeys-lru");
    let any_revision = "\\xff".repeat(8);
    let evict = format!("kelp.evict 1000000 allkeys-lru 0 q \"{any_revision}\"");
    assert_eq!(scenario.show(&evict), ":1");
    scenario.put_back(&pop, "lpush q a");
    assert_eq!(scenario.show("exists q"), ":0");
}

#[test]
fn a_deletion_is_known_for_a_generation_and_the_journal_then_ends() {
    let mut scenario = Scenario::new();
    scenario.run("rpush q first a b; lpop q");
    scenario.now += GENERATION_MILLIS - 1;
    let pop = scenario.run("lpop q");
    scenario.now += 1;
    scenario.run("del other");
    scenario.now += GENERATION_MILLIS - 1;
    scenario.run("del q");
    scenario.put_back(&pop, "lpush q a");
    assert_eq!(scenario.show("exists q"), ":0");
    scenario.now += 1;
    scenario.run("del other");
    assert_eq!(scenario.journal_rows(), []);
}

#[test]
fn only_pops_at_its_feature_version_begin_a_journal() {
    let mut scenario = Scenario::new();
    scenario.run("rpush q a b c; lmove q r left left; del q; flushall");
    scenario.apply(&[in_transaction("rpush q a; lpop q"), redis("lpop absent")]);
    assert_eq!(scenario.journal_rows(), []);
    scenario.replica = Replica::new();
    scenario.apply(&[raise(EXACT_FEATURES - 1)]);
    let reply = scenario.run("rpush q a; lpop q; del q; kelp.put-back after 1 lpush q a");
    assert!(reply.value.starts_with(b"-ERR unknown command"));
    assert_eq!(scenario.journal_rows(), []);
}

#[test]
fn a_pop_reports_its_revision_if_it_is_asked_and_takes_something() {
    let mut scenario = Scenario::new();
    let pop = operation_of(&Request {
        reports_revision: true,
        ..request("lpop q")
    });
    let reply = scenario.apply(&[redis("rpush q a"), pop.clone()]);
    let expected = format!("*2\r\n:{}\r\n$1\r\na\r\n", reply.revision.get());
    assert_eq!(reply.value, expected);
    assert_eq!(scenario.apply(std::slice::from_ref(&pop)).value, "$-1\r\n");
    let older = Replica::new().run_at(NOW, &[raise(EXACT_FEATURES - 1), pop]);
    assert_eq!(older[1].status, ReplyStatus::Malformed);
}

#[test]
fn an_old_pop_is_undone_only_if_its_key_was_surely_not_deleted() {
    let (busy, idle) = ("rpush q x; rpop q", "rpush other x; lpop other");
    for (first, each_generation, returns) in [
        ("ping", busy, true),
        ("lpop q", busy, true),
        ("ping", idle, true),
        ("ping", "del other", true),
        ("del q", busy, false),
        ("flushall", busy, false),
        ("del q", idle, false),
        ("del q; rpush q new", idle, false),
        ("del q", "del other", false),
    ] {
        let mut scenario = Scenario::new();
        let pop = scenario.run("rpush q a b; lpop q");
        scenario.run(first);
        for _ in 0..4 {
            scenario.now += GENERATION_MILLIS;
            scenario.run(each_generation);
        }
        let reply = scenario.run(&format!(
            "kelp.put-back after {} lpush q a",
            pop.revision.get()
        ));
        let found = (
            reply.value.starts_with(b":"),
            scenario.show("lindex q 0") == "a",
        );
        assert_eq!(found, (returns, returns), "{first}, {each_generation}");
    }
}

#[test]
fn a_journal_of_the_version_before_still_decides() {
    let mut scenario = Scenario::at(EXACT_FEATURES);
    let pops =
        ["rpush kept a; lpop kept", "rpush gone a; lpop gone"].map(|lines| scenario.run(lines));
    scenario.apply(&[raise(MIGRATION_FEATURES)]);
    scenario.now += GENERATION_MILLIS;
    scenario.run("del gone");
    scenario.put_back(&pops[0], "lpush kept a");
    scenario.put_back(&pops[1], "lpush gone a");
    assert_eq!(
        ["exists kept", "exists gone"].map(|line| scenario.show(line)),
        [":1", ":0"]
    );
}

#[test]
fn the_journal_keeps_its_format() {
    for (features, file) in [
        (EXACT_FEATURES, "pop_journal.bin"),
        (MIGRATION_FEATURES, "pop_journal_23.bin"),
    ] {
        let mut scenario = Scenario::at(features);
        scenario.run("rpush q a b; rpush t a; pexpire t 900; lpop q; lpop t; rename q r; del r");
        scenario.apply(&[delete_range(1, "a", "b"), redis("swapdb 1 2")]);
        let rows = scenario.journal_rows().into_iter();
        let joined = crate::testing::golden::join(rows.flat_map(<[Bytes; 2]>::from));
        crate::testing::golden::check(file, &joined);
    }
}
