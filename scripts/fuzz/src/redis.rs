//! A store with keys of every Redis type, for the targets that execute commands.

use std::sync::LazyLock;

use bytes::Bytes;
use kelp_redis::{
    Context, Environment, MemoryStore, Overlay, Reply, Request, Result, find_orphans,
};
use kelp_wire::{RespLimits, RespParser, RespStep, RespVersion};

/// Small, so that a command that uses all of it takes milliseconds.
const WORK_MAX: u64 = 1 << 20;

/// A line for each data command, on the keys of [`Server::filled`].
pub const EXAMPLES: &str = concat!(
    include_str!("../../../raft/redis/testdata/examples.txt"),
    include_str!("../../../raft/redis/testdata/examples_segments.txt"),
    include_str!("../../../raft/redis/testdata/examples_19.txt"),
    include_str!("../../../raft/redis/testdata/examples_commands_23.txt"),
);

/// A string in segments, a list that may get pages, and a group with its index by time.
const LATER_LAYOUTS: &str = "setrange big 70000 text
setbit big 9 1
rpush long 1 2 3 200 250
linsert long after 200 x
xadd jobs 1 f v
xgroup create jobs g 0
xreadgroup group g one claim 0 streams jobs >
";

/// Executes requests on a store in memory.
#[derive(Clone)]
pub struct Server {
    /// All rows.
    pub store: MemoryStore,
    environment: Environment,
}

impl Server {
    /// Keys of every type, with the collections inline or apart.
    pub fn filled(is_apart: bool) -> Self {
        static FILLED: LazyLock<[Server; 2]> = LazyLock::new(|| [128, 2].map(Server::new));
        FILLED[usize::from(is_apart)].clone()
    }

    /// Executes a request, and checks that its reply is one RESP value.
    ///
    /// # Errors
    /// A row is malformed.
    pub fn execute(&mut self, request: &Request) -> Result<Reply> {
        self.environment.revision += 1;
        let mut overlay = Overlay::default();
        let outcome =
            Context::new(&self.store, &mut overlay, self.environment, 0).execute(request)?;
        assert!(!outcome.is_over_budget || overlay.is_empty(), "no rollback");
        self.store.commit(&mut overlay);
        let mut encoded = outcome.reply.encode(request.version).freeze();
        assert!(
            Reply::decode(&mut encoded).is_some() && encoded.is_empty(),
            "a malformed reply"
        );
        Ok(outcome.reply)
    }

    /// Executes a command on intact rows.
    pub fn call(&mut self, arguments: Vec<Bytes>) -> Reply {
        self.execute(&Request::command(arguments, RespVersion::V3))
            .expect("no command damages rows")
    }

    /// Checks that each row belongs to a collection.
    pub fn assert_no_orphans(&self) {
        let found = find_orphans(
            &self.store,
            Bytes::new(),
            self.environment.clock,
            usize::MAX,
        );
        assert_eq!(found, Ok((Vec::new(), None)));
    }

    fn new(inline_count_max: usize) -> Self {
        let environment = Environment {
            inline_count_max,
            work_max: WORK_MAX,
            ..Environment::new(1, 1_800_000_000_000)
        };
        let mut server = Self {
            store: MemoryStore::default(),
            environment,
        };
        for line in include_str!("../../../raft/redis/testdata/fixture.txt").split_inclusive('\n') {
            let lines = (0..if line.contains('#') { 3 } else { 1 })
                .map(|number| line.replace('#', &number.to_string()));
            for command in commands(lines.collect::<String>().as_bytes()) {
                server.call(command);
            }
        }
        for command in commands(LATER_LAYOUTS.as_bytes()) {
            server.call(command);
        }
        server
    }
}

/// The well-formed lines of `text`, split with the quoting of redis-cli.
pub fn commands(text: &[u8]) -> impl Iterator<Item = Vec<Bytes>> {
    text.split_inclusive(|byte| *byte == b'\n')
        .filter_map(|line| match RespParser::new(RespLimits::NODE).parse(line) {
            Ok(RespStep::Command { arguments, .. }) => {
                Some(arguments.from(0).map(Bytes::copy_from_slice).collect())
            }
            _ => None,
        })
}
