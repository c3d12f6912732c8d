//! A log that calls every Redis data command gives the same results in every build and on every replica.

use std::fmt::Write;

use kelp_redis::Request;
use kelp_redis::table::{self, Flag, Handler};
use kelp_wire::RespVersion;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::operations::set;
use super::redis::{LARGE, NOW, delete_range, filled, run, sweeps, trial};
use super::*;
use crate::features::RELEASE_0_3_FEATURES;
use crate::testing::redis::{
    EXAMPLES, FlushedState, NEW_EXAMPLES, entry_of, fixture, redis, split,
};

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
    hash(
        points
            .chain(batch.deleted_ranges().iter().map(|(_, range)| &range.end))
            .map(|part| &part[..]),
    )
}

/// After a release, a difference here needs a new feature version, not a new golden file.
#[test]
fn every_data_command_has_its_golden_reply_work_and_writes() {
    let mut golden = String::new();
    let mut replicas = [2, LARGE].map(|count| filled(Replica::new(), count));
    let mut lines: Vec<_> = EXAMPLES.lines().map(|line| (line, split(line))).collect();
    for spec in table::all()
        .iter()
        .filter(|spec| matches!(spec.handler, Handler::Data(_)) && !spec.describes_table())
        .filter(|spec| !spec.is_new_in_0_3())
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
                let [(replies, two, effects), (_, three, _)] = [RespVersion::V2, RespVersion::V3]
                    .map(|version| {
                        trial(
                            replica,
                            &[Operation::Redis {
                                request: Request::command(command.clone(), version).encode(),
                            }],
                        )
                    });
                let reply = replies[0]
                    .value
                    .escape_ascii()
                    .to_string()
                    .replace("\\r\\n", " ");
                let (writes, reply) = (
                    writes_hash(&two) ^ writes_hash(&three),
                    format!("{reply:.60}"),
                );
                writeln!(
                    golden,
                    "  writes {writes:016x} work {} {}",
                    effects.work,
                    reply.trim_end()
                )
                .unwrap();
            }
        }
    }
    for replica in &mut replicas {
        for (stamp, operation) in (NOW..).step_by(20).zip(logged_examples()) {
            run(replica, stamp, &[operation]);
        }
        let state = hash(
            replica
                .dump()
                .iter()
                .flat_map(|(key, value)| [&key[..], &value[..]]),
        );
        writeln!(golden, "state after all in sequence {state:016x}").unwrap();
    }
    crate::testing::golden::check_text("applied_redis.txt", &golden);
}

/// Each line has the results below feature version 9, which are those of release 0.2.0, and at it.
#[test]
fn version_9_has_its_golden_replies_work_and_writes() {
    let mut replicas = [(); 2].map(|()| filled(Replica::new(), LARGE));
    let version = RELEASE_0_3_FEATURES;
    run(
        &mut replicas[1],
        NOW,
        &[Operation::RaiseFeatures { version }],
    );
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
            let (replies, batch, effects) = trial(replica, &[redis(line)]);
            let reply = replies[0].value.escape_ascii().to_string();
            let reply = format!("{:.60}", reply.replace("\\r\\n", " "));
            let (writes, work) = (writes_hash(&batch), effects.work);
            writeln!(
                golden,
                "  writes {writes:016x} work {work} {}",
                reply.trim_end()
            )
            .unwrap();
        }
    }
    crate::testing::golden::check_text("applied_redis_9.txt", &golden);
}

/// The examples, except those that are slow, never logged, or would leave no state to compare.
fn logged_examples() -> impl Iterator<Item = Operation> {
    let skipped = [
        "pfselftest",
        "command",
        "flush",
        "swapdb",
        "kelp.subscribers",
    ];
    EXAMPLES
        .lines()
        .filter(move |line| !skipped.iter().any(|name| line.starts_with(name)))
        .map(redis)
}

#[test]
fn replicas_agree_however_entries_are_batched_and_flushed() {
    let mut operations: Vec<_> = logged_examples().collect();
    operations.extend(NEW_EXAMPLES.lines().map(redis));
    operations.extend([
        set("k", "blind"),
        delete_range("x", "z"),
        Operation::Delete { key: "e".into() },
        redis("flushdb"),
    ]);
    operations.extend([sweeps(), sweeps(), sweeps()].concat());
    let mut draws = (0_u64..).map(|count| xxh3_64(&count.to_be_bytes()));
    let mut below = |end: usize| usize::try_from(draws.next().unwrap() % end as u64).unwrap();
    let log: Vec<_> = (0..400)
        .map(|index| {
            let commands = match index % 80 {
                _ if index == 200 => vec![Operation::RaiseFeatures {
                    version: RELEASE_0_3_FEATURES,
                }],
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
            let chunk = rest
                .split_off(..rest.len().min(1 + below(length_max)))
                .unwrap();
            results.extend(
                replica
                    .apply_together(chunk)
                    .into_iter()
                    .map(|applied| (applied.outcome, applied.changes)),
            );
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
