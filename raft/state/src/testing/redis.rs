//! Entries with Redis requests, and a state whose flushes and disk a test controls.

use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::{Request, Rules};
use kelp_seams::SteppedExecutor;
use kelp_storage::testing::{FaultFs, MemFs};
use kelp_storage::{Database, DatabaseOptions, Keyspace};
use kelp_wire::{RespLimits, RespParser, RespStep, RespVersion};

use crate::model::Operation;
use crate::testing::{SteppedDatabase, commands, entry, id, sub_batch};

/// A line for each data command, on the keys of [`fixture`].
pub const EXAMPLES: &str = include_str!("../../../redis/testdata/examples.txt");

/// The same for the commands and options of feature version 9.
pub const NEW_EXAMPLES: &str = include_str!("../../../redis/testdata/examples_0_3.txt");

/// Splits a command line with the quoting of redis-cli.
pub fn split(line: &str) -> Vec<Bytes> {
    let (mut parser, line) = (RespParser::new(RespLimits::NODE), format!("{line}\n"));
    let Ok(RespStep::Command { arguments, .. }) = parser.parse(line.as_bytes()) else {
        panic!("malformed line {line}");
    };
    arguments.from(0).map(Bytes::copy_from_slice).collect()
}

/// The request of a command line, in RESP2.
pub fn request(line: &str) -> Request {
    Request::command(split(line), RespVersion::V2)
}

pub fn operation_of(request: &Request) -> Operation {
    let request = request.encode();
    Operation::Redis { request }
}

pub fn redis(line: &str) -> Operation {
    operation_of(&request(line))
}

/// Enables Redis requests and creates keys of all types, with at least `count` elements each.
pub fn fixture(count: usize) -> Vec<Operation> {
    let mut operations = vec![Operation::RaiseFeatures {
        version: super::first_with(Rules::has_redis),
    }];
    for line in include_str!("../../../redis/testdata/fixture.txt").lines() {
        let numbers = 0..if line.contains('#') { count } else { 1 };
        operations.extend(numbers.map(|number| redis(&line.replace('#', &number.to_string()))));
    }
    operations
}

/// The entry at `index` of a log in which each entry has one sub-batch.
pub fn entry_of(index: u64, stamp: u64, operations: &[Operation]) -> Bytes {
    let batch = index + 1;
    let own = sub_batch(id(1, 1, batch), batch, &commands(operations));
    entry(stamp, vec![own])
}

/// A `state` keyspace whose caches can hold all data of a test.
pub struct FlushedState {
    pub keyspace: Keyspace,
    pub executor: Arc<SteppedExecutor>,
    pub disk: Arc<FaultFs>,
    files: MemFs,
    pub database: Database,
}

impl Default for FlushedState {
    fn default() -> Self {
        Self::open(MemFs::new())
    }
}

impl FlushedState {
    pub fn flush(&self) {
        self.keyspace.flush();
        self.executor.run_until_idle();
    }

    /// The same data with empty caches.
    #[must_use]
    pub fn reopened(self) -> Self {
        self.flush();
        Self::open(self.files.kill_clone())
    }

    fn open(files: MemFs) -> Self {
        let disk = Arc::new(FaultFs::over(files.clone()));
        let options = DatabaseOptions {
            block_cache_bytes: 16 << 20,
            ..DatabaseOptions::for_tests()
        };
        let opened = SteppedDatabase::open(disk.clone(), options);
        let (keyspace, executor) = (opened.keyspace(), opened.executor);
        executor.run_until_idle();
        Self {
            keyspace,
            executor,
            disk,
            files,
            database: opened.database,
        }
    }
}
