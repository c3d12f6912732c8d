//! A log that calls every Redis data command gives the same results in every build and on every replica.

use std::collections::BTreeSet;
use std::fmt::Write;

use kelp_redis::layout::{element_prefix, owner_of};
use kelp_redis::table::{self, Flag, Handler};
use kelp_redis::{Request, Rules};
use kelp_wire::RespVersion;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::redis::{LARGE, filled, sweeps};
use super::*;
use crate::features::{EXACT_FEATURES, MIGRATION_FEATURES};
use crate::testing::redis::{EXAMPLES, FlushedState, NEW_EXAMPLES, entry_of, fixture};

/// Commands whose handlers, not their rows, refuse them under older rules.
const LATER_COMMANDS: [&str; 2] = ["kelp.maintain", "kelp.prune"];

/// The commands and options of feature version 13.
const OWN_EXAMPLES: &str = include_str!("../../../../redis/testdata/examples_own.txt");
const EXAMPLES_19: &str = include_str!("../../../../redis/testdata/examples_19.txt");

fn hash<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> u64 {
    parts
        .into_iter()
        .fold(0, |hash, part| xxh3_64_with_seed(part, hash))
}

/// A hash of the writes. They include the chain hash, which covers the complete reply.
fn writes_hash(batch: &IndexedBatch) -> u64 {
    let points = batch
        .operations()
        .flat_map(|(key, value)| [Some(key), value])
        .flatten();
    let ends = batch.deleted_ranges().iter().map(|(_, range)| &range.end);
    hash(points.chain(ends).map(|part| &part[..]))
}

/// A line of a golden file: the hash of the writes, the work, and the start of the reply.
fn result_line(writes: u64, work: u64, reply: &[u8]) -> String {
    let reply = reply.escape_ascii().to_string().replace("\\r\\n", " ");
    let reply = format!("{reply:.60}");
    format!("  writes {writes:016x} work {work} {}\n", reply.trim_end())
}

/// The line of a golden file for `operations`, which leave `replica` unchanged.
fn trial_line(replica: &Replica, operations: &[Operation]) -> String {
    let (replies, batch, effects) = replica.trial(operations);
    result_line(writes_hash(&batch), effects.work, &replies[0].value)
}

fn raised(mut replica: Replica, version: u32) -> Replica {
    replica.run_at(NOW, &[raise(version)]);
    replica
}

/// Runs `lines` in order on both replicas, and compares the results with the golden file `name`.
fn check_in_sequence<'a>(
    name: &str,
    mut replicas: [Replica; 2],
    lines: impl Iterator<Item = &'a str>,
) {
    let mut golden = String::new();
    for line in lines {
        writeln!(golden, "{line:.80}").unwrap();
        for replica in &mut replicas {
            golden += &trial_line(replica, &[redis(line)]);
            replica.run_at(NOW, &[redis(line)]);
        }
    }
    crate::testing::golden::check_text(name, &golden);
}

/// After a release, a difference here needs a new feature version, not a new golden file.
#[test]
fn every_data_command_has_its_golden_reply_work_and_writes() {
    SORTS_WRITES.set(true);
    let mut golden = String::new();
    let mut replicas = [2, LARGE].map(|count| filled(Replica::new(), count));
    let mut lines: Vec<_> = EXAMPLES.lines().map(|line| (line, split(line))).collect();
    for spec in table::all()
        .iter()
        .filter(|spec| matches!(spec.handler, Handler::Data(_)) && !spec.describes_table())
        .filter(|spec| spec.is_known(Rules::at(8)) && !LATER_COMMANDS.contains(&spec.name))
    {
        let flags = [Flag::Write, Flag::DenyOom, Flag::NoScript, Flag::Internal];
        let flags: Vec<_> = flags.into_iter().filter(|flag| spec.has(*flag)).collect();
        let name = split(&spec.name.replace('|', " "));
        let examples: Vec<_> = lines
            .extract_if(.., |(_, command)| command.starts_with(&name))
            .collect();
        assert!(
            !examples.is_empty(),
            "add {} to raft/redis/testdata/examples.txt",
            spec.name
        );
        for (line, command) in examples {
            writeln!(golden, "{line:.80} | arity {} {flags:?}", spec.arity).unwrap();
            for replica in &replicas {
                let trial = |version| {
                    replica.trial(&[operation_of(&Request::command(command.clone(), version))])
                };
                let (replies, two, effects) = trial(RespVersion::V2);
                let writes = writes_hash(&two) ^ writes_hash(&trial(RespVersion::V3).1);
                golden += &result_line(writes, effects.work, &replies[0].value);
            }
        }
    }
    for replica in &mut replicas {
        for (stamp, operation) in (NOW..).step_by(20).zip(logged_examples()) {
            replica.run_at(stamp, &[operation]);
        }
        let rows = replica.dump();
        let state = hash(rows.iter().flat_map(|(key, value)| [&key[..], &value[..]]));
        writeln!(golden, "state after all in sequence {state:016x}").unwrap();
    }
    crate::testing::golden::check_text("applied_redis.txt", &golden);
}

/// Each line has the results below feature version 9, which are those of release 0.2.0, and at it.
#[test]
fn version_9_has_its_golden_replies_work_and_writes() {
    SORTS_WRITES.set(true);
    let mut replicas = [(); 2].map(|()| filled(Replica::new(), LARGE));
    replicas[1].run_at(NOW, &[raise(9)]);
    let changed = [
        "sscan e 0",
        "scan 0 count 2",
        "eval \"return redis.call('info')\" 0",
        "eval \"redis.call('del', 's', 'n') return #redis.call('keys', '*')\" 0",
    ];
    let mut golden = String::new();
    for line in NEW_EXAMPLES.lines().chain(changed) {
        writeln!(golden, "{line}").unwrap();
        for replica in &replicas {
            golden += &trial_line(replica, &[redis(line)]);
        }
    }
    crate::testing::golden::check_text("applied_redis_9.txt", &golden);
}

/// Each line has the results below feature version 13, and at it.
#[test]
fn version_13_has_its_golden_replies_work_and_writes() {
    SORTS_WRITES.set(true);
    let replicas = [12, 13].map(|version| raised(filled(Replica::new(), LARGE), version));
    let mut golden = String::new();
    for line in OWN_EXAMPLES.lines() {
        writeln!(golden, "{line}").unwrap();
        for replica in &replicas {
            golden += &trial_line(replica, &[redis(line)]);
        }
    }
    crate::testing::golden::check_text("applied_redis_13.txt", &golden);
}

/// Each line follows the earlier ones, and has the results below feature version 19 and at it.
#[test]
fn version_19_has_its_golden_replies_work_and_writes() {
    SORTS_WRITES.set(true);
    let replicas = [18, 19].map(|version| raised(Replica::new(), version));
    check_in_sequence("applied_redis_19.txt", replicas, EXAMPLES_19.lines());
}

/// Each line follows the earlier ones, and has the results below feature version 22 and at it.
#[test]
fn the_bounds_of_version_22_have_their_golden_replies_work_and_writes() {
    SORTS_WRITES.set(true);
    let replicas =
        [EXACT_FEATURES - 1, EXACT_FEATURES].map(|version| raised(Replica::new(), version));
    let lines = include_str!("../../../../redis/testdata/examples_bounds.txt").lines();
    check_in_sequence("applied_bounds_22.txt", replicas, lines);
}

/// Each line follows the earlier ones, and has the results below feature version 23 and at it.
#[test]
fn the_commands_of_version_23_have_their_golden_replies_work_and_writes() {
    SORTS_WRITES.set(true);
    let replicas = [EXACT_FEATURES, MIGRATION_FEATURES]
        .map(|version| raised(filled(Replica::new(), LARGE), version));
    let effects = [
        "xinfo stream x",
        "eval \"return {tostring({}), tostring(pcall), server.call('get', 'n')}\" 0",
        "eval \"cjson.decode_array_with_array_mt(true) return cjson.encode(cjson.decode('[]'))\" 0",
    ];
    let lines = include_str!("../../../../redis/testdata/examples_commands_23.txt").lines();
    check_in_sequence("applied_commands_23.txt", replicas, lines.chain(effects));
}

#[test]
fn segments_and_renewals_of_version_11_have_their_golden_replies_work_and_writes() {
    SORTS_WRITES.set(true);
    let (mut replica, mut golden) = (Replica::new(), String::new());
    let whole = set("whole", "0123456789".repeat(7_000));
    replica.run_at(NOW, &[raise(11), whole]);
    let lines = include_str!("../../../../redis/testdata/examples_segments.txt").lines();
    let opcodes = [
        ("opcode append", append("whole", "x")),
        ("opcode expire", expire("whole", Expiry::After(90_000))),
        ("opcode put", set_expiring("small", Expiry::After(90_000))),
        ("opcode delete", remove("big")),
    ];
    for (line, operation) in lines.map(|line| (line, redis(line))).chain(opcodes) {
        let operations = [operation];
        writeln!(golden, "{line}").unwrap();
        golden += &trial_line(&replica, &operations);
        replica.run_at(NOW, &operations);
    }
    for stamp in (NOW..NOW + 200_000).step_by(50_000) {
        replica.run_at(stamp, &sweeps());
        writeln!(
            golden,
            "state after sweeps {:016x}",
            hash([&replica.joined()[..]])
        )
        .unwrap();
    }
    crate::testing::golden::check_text("applied_segments_11.txt", &golden);
}

/// Each line has the results on collections in pages, and on those that are not yet converted.
#[test]
fn pages_of_version_11_have_their_golden_replies_work_and_writes() {
    SORTS_WRITES.set(true);
    let paged = raised(Replica::new(), 11);
    let unconverted = raised(filled(Replica::new(), LARGE), 11);
    let (mut replicas, mut golden) = ([filled(paged, LARGE), unconverted], String::new());
    for line in EXAMPLES.lines().filter(|line| !line.starts_with("command")) {
        writeln!(golden, "{line:.80}").unwrap();
        for replica in &replicas {
            golden += &trial_line(replica, &[redis(line)]);
        }
    }
    let [_, unconverted] = &mut replicas;
    let rows = unconverted.dump();
    let owners: BTreeSet<_> = rows.iter().filter_map(|row| owner_of(&row.0)).collect();
    let prefixes = (owners.iter()).map(|(database, key, id)| element_prefix(*database, key, *id));
    let command = [split("kelp.maintain"), prefixes.collect()].concat();
    let step = [operation_of(&Request::command(command, RespVersion::V2))];
    let (replies, batch, effects) = unconverted.trial(&step);
    assert_eq!(replies[0].value, format!(":{}\r\n", owners.len()));
    golden += "kelp.maintain of all\n";
    golden += &result_line(writes_hash(&batch), effects.work, &replies[0].value);
    crate::testing::golden::check_text("applied_redis_11.txt", &golden);
}

/// The examples, except those that are slow, never logged, or would leave no state to compare.
fn logged_examples() -> impl Iterator<Item = Operation> {
    let skipped = [
        "pfselftest",
        "command",
        "flush",
        "swapdb",
        "kelp.subscribers",
        "kelp.maintain",
    ];
    EXAMPLES
        .lines()
        .filter(move |line| !skipped.iter().any(|name| line.starts_with(name)))
        .map(redis)
}

#[test]
fn replicas_agree_however_entries_are_batched_and_flushed() {
    let mut operations: Vec<_> = logged_examples().collect();
    operations.extend(NEW_EXAMPLES.lines().chain(OWN_EXAMPLES.lines()).map(redis));
    operations.extend([
        set("k", "blind"),
        delete_range(100, "x", "z"),
        remove("e"),
        redis("flushdb"),
    ]);
    operations.extend([sweeps(), sweeps(), sweeps()].concat());
    let mut draws = (0_u64..).map(|count| xxh3_64(&count.to_be_bytes()));
    let mut below = |end: usize| usize::try_from(draws.next().unwrap() % end as u64).unwrap();
    let log: Vec<_> = (0..720)
        .map(|index| {
            let commands = match index % 80 {
                _ if index == 200 => vec![raise(9)],
                _ if index == 330 => vec![raise(11)],
                _ if index == 450 => vec![raise(12)],
                _ if index == 550 => vec![raise(13)],
                _ if index == 630 => vec![raise(19)],
                10 | 40 if index > 560 => EXAMPLES_19.lines().map(redis).collect(),
                0 => vec![redis("flushall")],
                1 => fixture(LARGE),
                _ => (0..below(8))
                    .map(|_| operations[below(operations.len())].clone())
                    .collect(),
            };
            entry_of(index, NOW + 100 * index, &commands)
        })
        .collect();

    let results = [1, 30, log.len()].map(|length_max| {
        let state = FlushedState::default();
        let mut replica = Replica::on(state.keyspace.clone());
        let (mut rest, mut results) = (&log[..], Vec::new());
        while !rest.is_empty() {
            let length = rest.len().min(1 + below(length_max));
            for applied in replica.apply_together(rest.split_off(..length).unwrap()) {
                results.push((applied.outcome, applied.changes));
            }
            if length_max > 1 && below(2) == 0 {
                state.flush();
                replica.restart();
            }
        }
        (results, replica.applier.chain_hash(), replica.dump())
    });
    for (entries, chain, rows) in &results[1..] {
        for (entry, expected) in entries.iter().zip(&results[0].0) {
            assert_eq!(entry, expected);
        }
        assert_eq!(*chain, results[0].1);
        assert!(rows.eq(&results[0].2), "the states differ");
    }
}
