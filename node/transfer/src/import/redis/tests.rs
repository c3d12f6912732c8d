//! Imports into a store in memory.

mod files;
mod large;
mod recent;
mod servers;
mod tls;

use std::io::Cursor;

use bytes::Bytes;
use kelp_redis::{Context, Environment, MemoryStore, Overlay};
use kelp_wire::{REDIS_COMMANDS_BYTES_MAX, RespVersion};

use super::connection::encode;
use super::*;
use crate::import::Opened;
use crate::text::Unpacked;

const NOW: u64 = 1_800_000_000_000;
/// The snapshot and the append-only file of the same commands.
const SNAPSHOT: &[u8] = include_bytes!("../../../../../raft/redis/testdata/rdb/redis-8.8.rdb");
const LOG: &[u8] = include_bytes!("../../../../../raft/redis/testdata/rdb/redis-8.8.aof");

#[derive(Clone, Default)]
struct Memory {
    store: MemoryStore,
    revision: u64,
}

impl Server for Memory {
    fn execute(&mut self, database: u8, commands: &[Command]) -> Result<Reply> {
        if commands[0][0] == "INFO" {
            return Ok(Reply::bulks(["db0:keys\r\ndb1:keys\r\n".into()]));
        }
        let request = kelp_redis::Request {
            is_transaction: true,
            commands: commands.to_vec(),
            ..kelp_redis::Request::command(Vec::new(), RespVersion::V2)
        };
        assert!(request.encode().len() < REDIS_COMMANDS_BYTES_MAX);
        self.revision += 1;
        let mut overlay = Overlay::default();
        let context = Context::new(
            &self.store,
            &mut overlay,
            Environment::new(self.revision, NOW),
            database,
        );
        let reply = context.execute(&request).unwrap().reply;
        self.store.commit(&mut overlay);
        Ok(Reply::decode(&mut reply.encode(RespVersion::V2).freeze()).unwrap())
    }
}

impl Memory {
    fn of(file: &[u8]) -> Self {
        let mut memory = Self::default();
        assert_eq!(memory.import(file), (Ok(Exit::Done), Vec::new()));
        memory
    }

    fn import(&mut self, file: &[u8]) -> (Result<Exit>, Vec<String>) {
        let contents = Unpacked::open(Box::new(Cursor::new(file.to_vec()))).unwrap();
        assert!(Files::recognise(&contents.head));
        let file = Opened {
            path: "file".into(),
            contents,
            bytes: None,
            start: None,
        };
        let files = Files::open(file).unwrap();
        self.with(|importer| files.import(importer, RedisOptions::default()))
    }

    /// The failure of importing `file`.
    fn failure(&mut self, file: &[u8]) -> Failure {
        self.import(file).0.unwrap_err()
    }

    /// Returns the result and the problems.
    fn with(
        &mut self,
        work: impl FnOnce(&mut Importer<'_>) -> Result<()>,
    ) -> (Result<Exit>, Vec<String>) {
        let mut importer = Importer::new(self, || NOW, |line| println!("{line}")).unwrap();
        let result = work(&mut importer);
        (importer.conclude(result), importer.problems)
    }

    /// Runs commands, and returns their replies without the lines that hold lengths.
    fn query(&mut self, database: u8, script: &str) -> String {
        let replies = self.execute(database, &commands(script)).unwrap();
        let replies = replies.encode(RespVersion::V2);
        let lines = str::from_utf8(&replies).unwrap().lines();
        let lines = lines.filter(|line| !line.starts_with(['*', '$']));
        lines.collect::<Vec<_>>().join(" ")
    }

    fn differences_from(&mut self, source: &mut Self) -> Vec<String> {
        let (result, problems) = self.with(|importer| {
            compare::Comparison::with_server(importer, source, &mut |_| Ok(())).map(drop)
        });
        assert_eq!(result.is_ok(), problems.is_empty(), "{result:?}");
        problems
    }
}

fn commands(script: &str) -> Vec<Command> {
    script
        .split("; ")
        .map(|line| line.split(' ').map(|word| word.to_owned().into()).collect())
        .collect()
}

fn log(script: &str) -> Bytes {
    encode(&commands(script))
}

#[test]
fn the_comparison_finds_each_kind_of_difference() {
    let mut source = Memory::of(SNAPSHOT);
    for (change, cause) in [
        ("del text", "it is missing in Kelp"),
        ("set list a", "the type differs"),
        ("append text a", "the value differs"),
        ("lmove list list left right", "the value differs"),
        ("zincrby large-zset 1e-16 a", "the value differs"),
        ("hset large-hash a 2", "the value differs"),
        (
            "hpersist large-ttls fields 1 c",
            "the TTL of a field differs",
        ),
        ("srem intset16 1", "the number of elements differs"),
        ("pexpireat compressed 4000000000001", "the TTL differs"),
        ("pexpire text 5", "the TTL differs"),
        (
            "xclaim stream readers alice 0 1-5",
            "pending entries differ",
        ),
        ("xgroup setid stream idle 0", "pending entries differ"),
    ] {
        let mut copy = source.clone();
        copy.query(0, change);
        let problems = copy.differences_from(&mut source);
        assert!(
            matches!(&problems[..], [only] if only.ends_with(cause)),
            "{change}: {problems:?}"
        );
    }
}

#[test]
fn a_hyperloglog_is_compared_by_its_registers() {
    let mut source = Memory::of(&log("pfadd k a b"));
    let mut copy = source.clone();
    assert_eq!(copy.query(0, "pfdebug todense k"), ":1");
    assert_eq!(copy.differences_from(&mut source), [""; 0]);
    copy.query(0, "pfadd k c");
    assert_eq!(copy.differences_from(&mut source).len(), 1);
}

#[test]
fn a_key_that_the_stream_changes_during_the_comparison_is_no_difference() {
    let mut source = Memory::of(&log("mset busy 2 wrong 2 same 1"));
    let (_, problems) = Memory::default().with(|importer| {
        let (mut replay, mut late) = (replay::Replay::default(), commands("incr busy"));
        replay.push(importer, commands("mset busy 1 wrong 1 same 1").remove(0))?;
        importer.flush()?;
        let counts = compare::Comparison::with_server(importer, &mut source, &mut |importer| {
            late.drain(..)
                .try_for_each(|command| replay.push(importer, command))
        })?;
        assert_eq!((counts.equal, counts.changed, counts.different), (1, 1, 1));
        Ok(())
    });
    assert_eq!(problems, ["database 0, key \"wrong\": the value differs"]);
}
