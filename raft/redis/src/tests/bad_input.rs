//! Every data command with mutated arguments, on keys of every type in both layouts.
//!
//! `KELP_REDIS_ROUNDS=N` runs N times as many cases.

use std::assert_matches;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use kelp_wire::{KEY_BYTES_MAX, RespVersion};

use super::fixture;
use crate::acl::Rights;
use crate::command::Command;
use crate::context::ROW_WORK;
use crate::layout::{owner_of, put_varint, record_key};
use crate::table::{self, Flag, Handler};
use crate::testing::{Random, Server, first_with, split};
use crate::{Context, Event, Kind, Overlay, Reply, Request, Rules};

const KEYS: &str = "s n t p h l k e i z y g x d ''";
const NUMBERS: &str = "0 1 -1 2 -2 5 64 -0 0.5 100000 2147483647 -2147483648 4294967295 4294967296 \
    9223372036854775 4611686018427387903 -4611686018427387903 9223372036854775806 9223372036854775807 \
    -9223372036854775807 -9223372036854775808 18446744073709551615 nan inf -inf 1e308 -1e308 5e-324 1e4932 \
    180 -85.05112878 18446744073709551615-18446744073709551615";
const ODD_WORDS: &str = r#"( [ (nan (0-0 0-0 (18446744073709551615-18446744073709551615 18446744073709551615-*
    #9223372036854775807 u63 u64 i0 i1 "\x00" "\xff\r\n" "\\" [^ [a- *-> HYLL"#;

/// The examples, and the words that replace their arguments.
struct Generator {
    random: Random,
    examples: Vec<Vec<Bytes>>,
    /// Keys, numbers and others.
    words: [Vec<Bytes>; 3],
}

impl Generator {
    fn new(seed: u64) -> Self {
        let mut examples: Vec<_> = super::examples().collect();
        let rows = table::all().iter();
        for spec in rows.filter(|spec| matches!(spec.handler, Handler::Data(_))) {
            let name = split(&spec.name.replace('|', " "));
            if !examples.iter().any(|example| example.starts_with(&name)) {
                assert!(
                    spec.describes_table(),
                    "add {name:?} to testdata/examples.txt"
                );
                examples.push(name);
            }
        }
        let mut words = [KEYS, NUMBERS, ODD_WORDS].map(|words| split(&words.replace('\n', " ")));
        let long = [
            "a".repeat(5_000),
            "\0".repeat(KEY_BYTES_MAX),
            "9".repeat(KEY_BYTES_MAX + 1),
            "a*".repeat(200) + "b",
        ];
        words[2].extend(long.map(Bytes::from));
        Self {
            random: Random::new(seed),
            examples,
            words,
        }
    }

    /// An example near the one at `index`, so mostly for the same type.
    fn near(&mut self, index: usize) -> Vec<Bytes> {
        let index = (index + self.random.below(21)).saturating_sub(10);
        self.examples[index % self.examples.len()].clone()
    }

    fn mutated(&mut self, mut command: Vec<Bytes>, index: usize) -> Vec<Bytes> {
        for _ in 0..self.random.pick(&[0, 1, 1, 1, 2, 2, 4]) {
            let at = 1 + self.random.below(command.len().max(2) - 1);
            let end = command.len().min(at + 1);
            let class = match command.get(at) {
                Some(word) if self.words[0].contains(word) => 0,
                Some(word) if word.last().is_some_and(u8::is_ascii_digit) => 1,
                _ => 2,
            };
            let (replaced, words) = match self.random.below(12) {
                0 => (at..end, Vec::new()),
                1 => (at..command.len(), Vec::new()),
                2 => (at..end, vec![self.random.pick(&command)]),
                3 => {
                    let mut other = self.near(index);
                    let options = other.split_off(self.random.below(other.len()));
                    let count = 1 + self.random.below(3);
                    (end..end, options.into_iter().take(count).collect())
                }
                choice @ 4..7 => (at..end, vec![self.random.pick(&self.words[choice - 4])]),
                _ => (at..end, vec![self.random.pick(&self.words[class])]),
            };
            command.splice(replaced, words);
        }
        command
    }
}

/// Runs `case` on the fixture, `count` times for each example and layout. Reports the commands of
/// the shortest failure of each command.
#[expect(
    clippy::disallowed_methods,
    reason = "a developer asks for a longer run"
)]
fn for_each_example(
    count: u64,
    case: impl Fn(&mut Server, &mut Generator, usize, &mut Vec<Vec<Bytes>>),
) {
    let rounds: u64 = std::env::var("KELP_REDIS_ROUNDS").map_or(1, |text| text.parse().unwrap());
    let (mut generator, mut failures) = (Generator::new(rounds), BTreeMap::new());
    let unconverted =
        super::fixture_in(Server::without_pages(), 2).with_features(first_with(Rules::has_pages));
    for fixture in [fixture(2), fixture(128), unconverted] {
        for index in
            (0..generator.examples.len()).flat_map(|index| (0..rounds * count).map(move |_| index))
        {
            let version = generator.random.pick(&[RespVersion::V2, RespVersion::V3]);
            let mut server = fixture.clone();
            server.version = version;
            let mut history = Vec::new();
            if catch_unwind(AssertUnwindSafe(|| {
                case(&mut server, &mut generator, index, &mut history);
            }))
            .is_err()
            {
                let lines = history.iter().map(|command| {
                    let words = command
                        .iter()
                        .map(|word| format!("{:.44}", word.escape_ascii().to_string()));
                    words.collect::<Vec<_>>().join(" ")
                });
                let text = lines.collect::<Vec<_>>().join("; ");
                let known = failures
                    .entry(history.pop().unwrap().remove(0))
                    .or_insert_with(|| text.clone());
                if text.len() < known.len() {
                    *known = text;
                }
            }
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

/// `Server` itself fails on `Error::Corrupt`.
fn check(server: &mut Server, command: &[Bytes]) {
    let Ok(spec) = Command::resolve_any(command) else {
        return;
    };
    assert!(spec.keys_of(command).len() < command.len());
    if !spec.is_known(Rules::at(server.features)) {
        return;
    }
    let may_write = spec.has(Flag::Write) || spec.has(Flag::MayWrite);
    server.environment.is_replicated = may_write;
    let outcome = server.call(command.to_vec());
    let (reads, writes) = server.cost;
    assert!(may_write || !outcome.needs_log, "a read needs the log");
    assert!(
        !(spec.has(Flag::ReadOnly) && outcome.has_changed_data),
        "a read changed data"
    );
    assert!(!outcome.is_over_budget || writes == 0, "no rollback");
    // As in Redis, a script that fails keeps its source and its earlier writes. KELP.ONCE keeps the error.
    let may_write_first = spec.name.starts_with("eval") || spec.name == "kelp.once";
    if matches!(outcome.reply, Reply::Error(_)) && !may_write_first {
        assert!(!outcome.needs_log, "a write before {:?}", outcome.reply);
    }
    assert!(
        (reads + writes) as u64 * ROW_WORK <= outcome.work,
        "rows were not charged"
    );
    // A full store refuses a command before it runs.
    let has_run = outcome.reply != crate::Error::out_of_memory().into();
    assert!(
        spec.describes_table() || !has_run || outcome.reply.bytes() as u64 <= 4 * outcome.work,
        "the reply was not charged"
    );
    let mut encoded = outcome.reply.encode(server.version).freeze();
    assert!(
        Reply::decode(&mut encoded).is_some() && encoded.is_empty(),
        "a malformed reply"
    );
    for event in outcome.events {
        if let Event::Changed {
            database: 0, key, ..
        } = event
        {
            server.call_with("dump", key);
        }
    }
}

#[test]
fn bad_arguments_are_refused_without_effect_and_within_the_budget() {
    for_each_example(4, |server, generator, index, history| {
        for step in 0..8 {
            let example = if step % 2 == 0 {
                generator.examples[index].clone()
            } else {
                generator.near(index)
            };
            history.push(generator.mutated(example, index));
            check(server, &history[step]);
            server.pass_millis(generator.random.pick(&[0, 0, 1, 2_000]));
        }
        server.assert_no_orphans();
    });
}

#[test]
fn command_that_runs_out_of_budget_at_any_point_changes_nothing() {
    for_each_example(2, |server, generator, index, history| {
        history.push(generator.examples[index].clone());
        let request = Request::command(history[0].clone(), server.version);
        server.environment.revision += 1;
        let run = |environment| {
            let mut overlay = Overlay::default();
            let outcome =
                Context::new(&server.store, &mut overlay, environment, 0).execute(&request);
            (outcome.unwrap(), overlay.is_empty())
        };
        let mut environment = server.environment;
        // With a tight budget a write leaves out its step of a conversion, and needs less.
        environment.work_max = run(environment).0.work;
        let work = usize::try_from(run(environment).0.work).unwrap();
        environment.work_max = generator.random.below(work) as u64;
        let (outcome, is_unchanged) = run(environment);
        assert_matches!(outcome.reply, Reply::Error(_), "the budget was ignored");
        assert!(is_unchanged && outcome.events.is_empty());
    });
}

#[test]
fn damaged_rows_cause_no_panic() {
    for_each_example(8, |server, generator, index, history| {
        history.push(generator.examples[index].clone());
        let random = &mut generator.random;
        server.store.rows.retain(|_, value| {
            if !value.is_empty() && random.below(2) == 0 {
                let mut bytes = value.to_vec();
                bytes[random.below(value.len())] = random.pick(&[0, 1, 2, 9, 0x7F, 0x80, 0xFF]);
                *value = bytes.into();
            }
            random.below(12) > 0
        });
        execute_on_damage(server, &history[0]);
    });
}

/// Random damage rarely hits the one count that a command changes, and never makes it huge.
#[test]
fn a_wrong_number_at_any_place_of_a_row_causes_no_panic() {
    const LEADING_BYTES: usize = 48;
    let mut varint_max = Vec::new();
    put_varint(&mut varint_max, u64::MAX);
    // The new bytes, and how many they replace. The kind of a stream makes any record a stream's.
    let changes: [(&[u8], usize); 4] = [
        (&[0], 1),
        (&varint_max, 1),
        (&[0xFF; 8], 8),
        (&[Kind::Stream as u8], 1),
    ];
    for_each_example(1, |server, generator, index, history| {
        let command = &generator.examples[index];
        history.push(command.clone());
        let mut rows = server.store.rows.clone();
        rows.retain(|row, _| match owner_of(row) {
            Some((_, key, _)) => command.contains(&key),
            None => command.iter().any(|key| *row == record_key(0, key)),
        });
        for (row, intact) in rows {
            for at in 0..intact.len().min(LEADING_BYTES) {
                for (new, length) in changes {
                    let rest = intact.get(at + length..).unwrap_or_default();
                    let damaged = [&intact[..at], new, rest].concat();
                    server.store.rows.insert(row.clone(), damaged.into());
                    execute_on_damage(server, command);
                }
            }
            server.store.rows.insert(row, intact);
        }
    });
}

/// The command must reply or report the damage. The store stays as it is.
fn execute_on_damage(server: &Server, command: &[Bytes]) {
    let request = Request::command(command.to_vec(), server.version);
    let mut overlay = Overlay::default();
    let result = Context::new(&server.store, &mut overlay, server.environment, 0).execute(&request);
    assert_matches!(result, Ok(_) | Err(crate::Error::Corrupt(_)));
}

/// The table names the keys of a command separately from its handler, which may parse differently.
#[test]
fn no_command_reveals_or_changes_a_key_that_its_user_may_not_use() {
    let mut commands = Rights::none("u");
    commands.apply(b"+@all").unwrap();
    for_each_example(3, |server, generator, index, history| {
        let command = generator.mutated(generator.examples[index].clone(), index);
        history.push(command.clone());
        // Which keys these two visit depends on all keys; `acl::tests` covers what they show.
        if command[0] == "randomkey" || command[0] == "scan" {
            return;
        }
        let keys = &generator.words[0];
        let named = keys
            .iter()
            .filter(|key| !key.is_empty() && command.contains(key));
        for secret in named {
            let mut rights = commands.clone();
            for key in keys.iter().filter(|key| *key != secret) {
                rights.apply(&[b"~", &key[..]].concat()).unwrap();
            }
            let request = Request::command(command.clone(), server.version);
            let [mut with, mut without] = [server.clone(), server.clone()];
            let dump = |server: &mut Server| server.call_with("dump", secret.clone()).reply;
            let before = dump(&mut with);
            without.call_with("del", secret.clone());
            let [first, second] = [&mut with, &mut without]
                .map(|server| server.with(|context| context.execute_as(&request, Some(&rights))));
            assert_eq!(first.reply, second.reply);
            assert_eq!((dump(&mut with), dump(&mut without)), (before, Reply::Null));
        }
    });
}
