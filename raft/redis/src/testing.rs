//! A server in memory, and the comparison with recorded replies of redis-server.
//!
//! A transcript in `testdata/transcripts` holds a 16-bit hash of each reply, for RESP2 and then for
//! RESP3. `KELP_REDIS_RECORD=PORT cargo test -p kelp-redis NAME` records it again from the
//! redis-server on that loopback port, which is flushed, and prints each difference.
#![expect(
    clippy::disallowed_methods,
    reason = "transcripts are files, recorded from a real server"
)]

use std::cell::Cell;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Mutex;

use bytes::Bytes;
use kelp_wire::{RespLimits, RespParser, RespStep, RespVersion};
use xxhash_rust::xxh3::xxh3_64;

use crate::layout::{owner_of, record_key};
use crate::stored::Stored;
use crate::{
    Context, Direction, Environment, Event, MIGRATION_FEATURES, MemoryStore, Outcome, Overlay,
    Reply, Request, Result, Rows, Rules, Settings, Span, Store,
};

const CRATE: &str = env!("CARGO_MANIFEST_DIR");

/// Executes commands on a store in memory, and counts their reads and writes.
#[derive(Clone)]
pub(crate) struct Server {
    pub(crate) store: MemoryStore,
    pub(crate) environment: Environment,
    pub(crate) version: RespVersion,
    pub(crate) database: u8,
    pub(crate) features: u32,
    /// Reads and writes of the last request. A scan counts its rows, and at least one.
    pub(crate) cost: (usize, usize),
}

impl Server {
    pub(crate) fn new() -> Self {
        let environment = Environment::new(1, 1_800_000_000_000);
        Self {
            store: MemoryStore::default(),
            environment,
            version: RespVersion::V2,
            database: 0,
            features: MIGRATION_FEATURES,
            cost: (0, 0),
        }
    }

    /// A new server at a feature version.
    pub(crate) fn at(features: u32) -> Self {
        Self::new().with_features(features)
    }

    pub(crate) fn with_features(self, features: u32) -> Self {
        Self { features, ..self }
    }

    /// A server that stores a collection of more than `count` elements in rows.
    pub(crate) fn with_inline_count_max(count: usize) -> Self {
        let mut server = Self::new();
        server.environment.inline_count_max = count;
        server
    }

    /// A server that writes a row for each element, as it does below the feature version of pages.
    pub(crate) fn without_pages() -> Self {
        Self::at(last_without(Rules::has_pages))
    }

    /// A new server after `fill`.
    pub(crate) fn filled(command: &str, words: &str, count: usize) -> Self {
        Self::new().fill(command, words, count)
    }

    /// Runs one `command`, with `words` for each number below `count` in the place of `#`.
    pub(crate) fn fill(mut self, command: &str, words: &str, count: usize) -> Self {
        self.outcome(&format!(
            "{command} {}",
            numbered(words, 0..count).join(" ")
        ));
        self
    }

    /// Runs a command line with the quoting of redis-cli. Line ends in the RESP reply become spaces.
    pub(crate) fn run(&mut self, line: &str) -> String {
        let reply = self.outcome(line).reply.encode(self.version);
        String::from_utf8_lossy(&reply)
            .trim_end()
            .replace("\r\n", " ")
    }

    /// Runs `line` for each of the numbers, which takes the place of `#`.
    pub(crate) fn run_each(&mut self, line: &str, numbers: impl Iterator<Item = usize>) {
        for line in numbered(line, numbers) {
            self.outcome(&line);
        }
    }

    /// Asserts the reply to a command line, as `run` returns it.
    #[track_caller]
    pub(crate) fn check(&mut self, line: &str, reply: &str) {
        assert_eq!(self.run(line), reply, "{line:.200}");
    }

    /// Like `check`, for lines of the form `command => reply`.
    #[track_caller]
    pub(crate) fn check_lines(&mut self, lines: &str) {
        for line in lines.trim().lines() {
            let (command, reply) = line.trim().split_once(" => ").unwrap();
            self.check(command, reply);
        }
    }

    #[track_caller]
    pub(crate) fn check_start(&mut self, line: &str, start: &str) {
        let reply = self.run(line);
        assert!(reply.starts_with(start), "{line:.200}: {reply:.200}");
    }

    pub(crate) fn outcome(&mut self, line: &str) -> Outcome {
        self.call(split(line))
    }

    /// The reply to a command line that returns a string.
    pub(crate) fn bulk(&mut self, line: &str) -> Bytes {
        match self.outcome(line).reply {
            Reply::Bulk(bytes) => bytes,
            other => panic!("{line}: {other:?}"),
        }
    }

    /// Sets `notify-keyspace-events`.
    pub(crate) fn notify(&mut self, classes: &[u8]) {
        let mut settings = Settings::default();
        settings.set(b"notify-keyspace-events", classes).unwrap();
        self.work(|context| settings.save(context));
    }

    /// Runs a command line, and returns the payloads of the messages that it publishes.
    pub(crate) fn messages(&mut self, line: &str) -> Vec<Bytes> {
        let events = self.outcome(line).events.into_iter();
        let payloads = events.filter_map(|event| match event {
            Event::Message { payload, .. } => Some(payload),
            _ => None,
        });
        payloads.collect()
    }

    /// Runs `work` in the place of a command, and returns its reply.
    pub(crate) fn work(&mut self, work: impl FnOnce(&mut Context<'_>) -> Result<Reply>) -> Reply {
        self.with(|context| context.run(work)).reply
    }

    /// Like `work`, for work without a reply, which must succeed.
    #[track_caller]
    pub(crate) fn prepare(&mut self, work: impl FnOnce(&mut Context<'_>) -> Result<()>) {
        let reply = self.work(|context| work(context).map(|()| Reply::ok()));
        assert_eq!(reply, Reply::ok());
    }

    pub(crate) fn call(&mut self, arguments: Vec<Bytes>) -> Outcome {
        self.execute(&Request::command(arguments, self.version))
    }

    /// Runs a command line with one more argument, which needs no quoting.
    pub(crate) fn call_with(&mut self, line: &str, last: impl Into<Bytes>) -> Outcome {
        self.call([split(line), vec![last.into()]].concat())
    }

    /// Runs one step of a staged command, and returns the reply if it was the last.
    pub(crate) fn stage(&mut self, state: &mut Bytes, line: &str) -> Option<Reply> {
        let command = [vec!["kelp.stage".into(), state.clone()], split(line)].concat();
        let reply = self.call(command).reply;
        if let Reply::Push(items) = &reply
            && let [Reply::Bulk(next)] = &items[..]
        {
            state.clone_from(next);
            return None;
        }
        Some(reply)
    }

    pub(crate) fn execute(&mut self, request: &Request) -> Outcome {
        self.with(|context| context.execute(request))
    }

    /// Runs one request and commits its writes.
    pub(crate) fn with(&mut self, run: impl FnOnce(Context<'_>) -> Result<Outcome>) -> Outcome {
        self.environment.revision += 1;
        self.environment.seed += 1;
        self.environment.settings = Settings::load(&self.store).unwrap();
        let (counted, mut overlay) = (Counted::new(&self.store), Overlay::default());
        let context = Context::new(&counted, &mut overlay, self.environment, self.database);
        let outcome = run(context.with_rules(Rules::at(self.features))).unwrap();
        self.cost = (counted.reads.get(), self.store.commit(&mut overlay));
        outcome
    }

    pub(crate) fn pass_millis(&mut self, millis: u64) {
        self.environment.clock += millis;
        self.environment.asked_at += millis;
    }

    /// Asserts that each row belongs to a key that exists.
    pub(crate) fn assert_no_orphans(&self) {
        for row in self.store.rows.keys() {
            let Some((database, key, _)) = owner_of(row) else {
                continue;
            };
            let record = self.store.rows.get(&record_key(database, &key));
            let rows = record.and_then(|record| {
                Stored::decode(record.clone())
                    .unwrap()
                    .rows(database, &key)
                    .unwrap()
            });
            assert!(
                rows.is_some_and(|(prefix, _)| row.starts_with(&prefix)),
                "orphan {row:?}"
            );
        }
    }
}

/// Counts the reads of a store, and checks that none starts while a value is lent.
pub(crate) struct Counted<'a> {
    store: &'a dyn Store,
    pub(crate) reads: Cell<usize>,
    is_lending: Cell<bool>,
}

impl<'a> Counted<'a> {
    pub(crate) fn new(store: &'a dyn Store) -> Self {
        Self {
            store,
            reads: Cell::new(0),
            is_lending: Cell::new(false),
        }
    }

    fn count(&self) {
        assert!(!self.is_lending.get(), "the row cache could deadlock");
        self.reads.update(|reads| reads + 1);
    }
}

impl Store for Counted<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.count();
        self.store.get(key)
    }

    fn with_value(&self, key: &[u8], read: &mut dyn FnMut(&[u8])) -> Result<()> {
        self.count();
        self.is_lending.set(true);
        let result = self.store.with_value(key, read);
        self.is_lending.set(false);
        result
    }

    fn scan(&self, span: Span, direction: Direction) -> Rows<'_> {
        self.count();
        let rows = self.store.scan(span, direction).enumerate();
        Box::new(rows.map(|(index, row)| {
            self.reads.update(|reads| reads + usize::from(index > 0));
            row
        }))
    }
}

/// Seeded random choices.
pub(crate) struct Random(u64);

impl Random {
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed << 32)
    }

    pub(crate) fn below(&mut self, end: usize) -> usize {
        self.0 += 1;
        usize::try_from(xxh3_64(&self.0.to_be_bytes()) % end as u64).unwrap()
    }

    pub(crate) fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())].clone()
    }

    /// Makes `count` command lines from templates. A word `a|b|` becomes one of its alternatives, and
    /// a word named in `words` becomes one of that name's alternatives, which are templates again.
    pub(crate) fn lines(
        &mut self,
        count: usize,
        templates: &[&str],
        words: &[(&str, &[&str])],
    ) -> Vec<String> {
        (0..count).map(|_| self.expand(templates, words)).collect()
    }

    fn expand(&mut self, templates: &[&str], words: &[(&str, &[&str])]) -> String {
        let parts = self.pick(templates).split(' ').map(|word| {
            let word = self.pick(&word.split('|').collect::<Vec<_>>());
            match words.iter().find(|(name, _)| *name == word) {
                Some((_, choices)) => self.expand(choices, words),
                None => word.to_owned(),
            }
        });
        parts.collect::<Vec<_>>().join(" ")
    }
}

/// Splits a command line with the quoting of redis-cli.
pub(crate) fn split(line: &str) -> Vec<Bytes> {
    let mut parser = RespParser::new(RespLimits {
        inline_bytes_max: 64 << 20,
        ..RespLimits::NODE
    });
    let line = format!("{line}\n");
    let Ok(RespStep::Command { arguments, .. }) = parser.parse(line.as_bytes()) else {
        panic!("malformed line {line}");
    };
    arguments.from(0).map(Bytes::copy_from_slice).collect()
}

/// `text` for each of the numbers, which takes the place of `#`.
pub(crate) fn numbered(text: &str, numbers: impl Iterator<Item = usize>) -> Vec<String> {
    let with = |number: usize| text.replace('#', &number.to_string());
    numbers.map(with).collect()
}

/// Asserts the contents of a file, by its path from the crate. `KELP_UPDATE_GOLDEN` writes it.
#[track_caller]
pub(crate) fn assert_golden(path: &str, text: &str) {
    let path = format!("{CRATE}/{path}");
    if std::env::var_os("KELP_UPDATE_GOLDEN").is_some() {
        std::fs::write(&path, text).unwrap();
    }
    let stored = std::fs::read_to_string(&path).unwrap();
    assert_eq!(stored, text, "KELP_UPDATE_GOLDEN=1 writes {path}");
}

pub(crate) fn transaction(commands: Vec<Vec<Bytes>>) -> Request {
    Request {
        is_transaction: true,
        commands,
        ..Request::command(Vec::new(), RespVersion::V2)
    }
}

/// Asserts that the replies to `lines` equal those of redis-server, in both protocols and all
/// layouts. `normalize` receives each line and removes from its reply what Redis leaves unspecified.
pub(crate) fn assert_as_recorded(
    name: &str,
    lines: &[String],
    normalize: impl Fn(&str, &mut Reply),
) {
    assert_as_recorded_at(last_without(Rules::has_pages), name, lines, &normalize);
    assert_as_recorded_at(
        last_without(Rules::has_large_set_trees),
        name,
        lines,
        &normalize,
    );
    assert_as_recorded_at(MIGRATION_FEATURES, name, lines, &normalize);
}

/// Like `assert_as_recorded`, at a feature version.
pub(crate) fn assert_as_recorded_at(
    features: u32,
    name: &str,
    lines: &[String],
    normalize: impl Fn(&str, &mut Reply),
) {
    let path = format!("{CRATE}/testdata/transcripts/{name}.bin");
    let versions = [RespVersion::V2, RespVersion::V3];
    let normal = |line: &str, encoded: Bytes, version| {
        let reply = Reply::decode(&mut encoded.clone()).unwrap();
        let mut changed = reply.clone();
        normalize(line, &mut changed);
        if changed == reply {
            encoded
        } else {
            changed.encode(version).freeze()
        }
    };
    let hash = |reply: &Bytes| xxh3_64(reply).to_be_bytes().into_iter().take(2);
    let mut live = Vec::new();
    if let Ok(port) = std::env::var("KELP_REDIS_RECORD") {
        for version in versions {
            let replies = record(&port, lines, version).into_iter().zip(lines);
            live.extend(replies.map(|(reply, line)| normal(line, reply, version)));
        }
        std::fs::write(&path, live.iter().flat_map(hash).collect::<Vec<_>>()).unwrap();
    }
    let recorded = std::fs::read(&path).unwrap();
    assert_eq!(recorded.len(), lines.len() * 4, "record {name} again");
    for (round, inline_count_max) in [(0, 128), (1, 128), (0, 3), (1, 3)] {
        let mut server = Server {
            version: versions[round],
            features,
            ..Server::with_inline_count_max(inline_count_max)
        };
        let mut differences = Vec::new();
        for (at, line) in (round * lines.len()..).zip(lines) {
            let encoded = server.outcome(line).reply.encode(server.version);
            let reply = normal(line, encoded.freeze(), server.version);
            if !hash(&reply).eq(recorded[2 * at..][..2].iter().copied()) && differences.len() < 12 {
                let (own, theirs) = (format!("{reply:?}"), format!("{:?}", live.get(at)));
                differences.push(format!(
                    "{at}: {line:.300}\n  kelp  {own:.300}\n  redis {theirs:.300}"
                ));
            }
        }
        let report = differences.join("\n");
        assert!(
            report.is_empty(),
            "inline up to {inline_count_max}:\n{report}"
        );
        server.assert_no_orphans();
    }
}

/// Sorts the items of a reply in groups of `width`.
pub(crate) fn sort_items(reply: &mut Reply, width: usize) {
    if let Reply::Array(items) | Reply::Set(items) | Reply::Map(items) = reply {
        let mut groups: Vec<_> = items.chunks(width).collect();
        groups.sort_by_cached_key(|group| group[0].encode(RespVersion::V3));
        *items = groups.concat();
    }
}

fn record(port: &str, lines: &[String], version: RespVersion) -> Vec<Bytes> {
    static SERVER: Mutex<()> = Mutex::new(());
    let _alone = SERVER.lock();
    let mut stream = TcpStream::connect(format!("127.0.0.1:{port}")).unwrap();
    let hello = format!("hello {}", version.number());
    let start = ["flushall", "script flush", "function flush", &hello];
    let all = start.into_iter().chain(lines.iter().map(String::as_str));
    for line in all.chain(["quit"]) {
        let command = Reply::bulks(split(line)).encode(version);
        stream.write_all(&command).unwrap();
    }
    let mut received = Vec::new();
    stream.read_to_end(&mut received).unwrap();
    let mut rest = Bytes::from(received);
    let replies = std::iter::from_fn(|| {
        let before = rest.clone();
        Reply::decode(&mut rest)?;
        Some(before.slice(..before.len() - rest.len()))
    });
    replies.skip(start.len()).take(lines.len()).collect()
}

/// The first feature version with `rule`.
pub(crate) fn first_with(rule: fn(Rules) -> bool) -> u32 {
    Rules::first_version_with(rule)
}

/// The last feature version without `rule`.
pub(crate) fn last_without(rule: fn(Rules) -> bool) -> u32 {
    first_with(rule) - 1
}
