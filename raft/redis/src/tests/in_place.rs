//! Borrowed records, kept collections and patched pages against an oracle that copies (docs/adr/0084).

use std::cell::Cell;

use kelp_wire::RespVersion;

use crate::testing::{Counted, Random, first_with, split};
use crate::{Context, Direction, Environment, MemoryStore, Overlay, Request, Rules, table};

thread_local! {
    static IS_ORACLE: Cell<bool> = const { Cell::new(false) };
}

/// Whether this thread opens collections with `lookup_as`, and copies each page that it edits.
pub(crate) fn is_oracle() -> bool {
    IS_ORACLE.get()
}

const COMMANDS: &[&str] = &[
    "zadd z SCORED",
    "zadd z SCORED SCORED SCORED SCORED",
    "zadd z SCORED SCORED SCORED SCORED",
    "zincrby z SCORED",
    "zrem z NAME NAME NAME",
    "zpopmin|zpopmax z 1|6",
    "zrank z|z|s|absent NAME",
    "hset h NAME NAME NAME NAME",
    "hdel|hget h NAME",
    "hpexpire h 20 fields 1 NAME",
    "sadd|sadd|srem s NAME NAME NAME",
    "rpush l NAME NAME",
    "linsert l before NAME NAME",
    "lpop l",
    "RARE",
];

const RARE: &[&str] = &[
    "zremrangebyrank z 5 20",
    "pexpire s 30",
    "spop s 4",
    "lrem l 0 NAME",
];

/// One replica within a sub-batch.
struct Replica {
    store: MemoryStore,
    overlay: Overlay,
    environment: Environment,
    features: u32,
}

impl Replica {
    /// The pending values, which it must not share: a patch would then copy them.
    fn pending(&self) -> Vec<Vec<u8>> {
        let (none, all) = (MemoryStore::default(), vec![0].into()..vec![0xFF].into());
        // `scan_uncharged` would return cached rows of the real store.
        let rows = self
            .overlay
            .scan(&none, all, Direction::Forward, |_| Ok(()));
        rows.map(|row| <[_; 2]>::from(row.unwrap()).concat())
            .collect()
    }

    /// Lets a command fail at each of its charges in turn, and returns the work at each.
    fn fail_at_each_charge(&mut self, line: &str) -> Vec<u64> {
        let (before, arguments, mut charges) = (self.pending(), split(line), vec![0]);
        let mut work_max = 0;
        loop {
            let environment = Environment {
                work_max,
                ..self.environment
            };
            let context = Context::new(&self.store, &mut self.overlay, environment, 0);
            let outcome = context.with_rules(Rules::at(self.features)).run(|context| {
                let result = context.call(table::resolve(&arguments)?, &arguments);
                charges.push(context.work());
                result
            });
            self.overlay.roll_back();
            assert_eq!(self.pending(), before, "{line} within {work_max}");
            if !outcome.unwrap().is_over_budget {
                return charges;
            }
            // A copy can fail by an estimate, which charges nothing.
            let work = charges[charges.len() - 1];
            work_max = if work > work_max { work } else { 2 * work_max };
        }
    }

    /// Returns all that apply takes from a request.
    fn execute(&mut self, line: &str) -> String {
        let store = Counted::new(&self.store);
        let context = Context::new(&store, &mut self.overlay, self.environment, 0);
        let request = Request::command(split(line), RespVersion::V2);
        let outcome = context
            .with_rules(Rules::at(self.features))
            .execute(&request)
            .unwrap();
        let held = (self.overlay.written_bytes(), self.overlay.added_bytes(256));
        self.environment.revision += 1;
        self.environment.clock += 1;
        self.environment.asked_at += 1;
        format!("{outcome:?} {held:?}")
    }
}

#[test]
fn rows_replies_changes_and_charges_equal_those_of_the_oracle_and_each_step_rolls_back() {
    // Long names leave halves that are still too large.
    let name = |number: usize| format!("{}{number}", "n".repeat([0, 0, 4, 40][number % 4]));
    let names: Vec<_> = (0..120).map(name).collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    let words = [
        ("NAME", &names[..]),
        ("SCORED", &["0|1|2|3.5 NAME"]),
        ("RARE", RARE),
    ];
    for (features, inline_count_max) in [
        (first_with(Rules::has_pages), 16),
        (first_with(Rules::has_large_set_trees), 3),
    ] {
        compare(features, inline_count_max, COMMANDS, &words);
    }
}

#[test]
fn a_kept_collection_follows_each_other_change_of_its_key() {
    let types: [&[&str]; 5] = [
        &[
            "hset k NAME NAME",
            "hincrby k NAME 1",
            "hdel k NAME",
            "hpexpire k 3 fields 1 NAME",
        ],
        &["sadd k NAME", "sadd k NAME NAME NAME", "srem k NAME"],
        &["zadd k 1|2|3 NAME", "zincrby k 1 NAME", "zpopmin k"],
        &["rpush k NAME NAME", "lpop k", "lmove k k|o left right"],
        &["xadd k * NAME NAME", "xtrim k maxlen 0|5"],
    ];
    let others = [
        "pexpire k 2|3",
        "del|persist|llen|hlen k",
        "rename k o",
        "copy o k replace",
        "set k v px 2",
        "flushdb",
        "swapdb 0 1",
        "eval \"redis.call('select', 1) redis.call('del', 'k') redis.call('rpush', 'k', 1)\" 0",
    ];
    for own in types {
        let words = [
            ("OWN", own),
            ("OTHER", &others),
            ("NAME", &["a|b|c|1|2|3|4|5"]),
        ];
        compare(
            first_with(Rules::scans_small_trees),
            3,
            &["OWN", "OWN", "OWN", "OWN", "OTHER"],
            &words,
        );
    }
}

fn compare(features: u32, inline_count_max: usize, commands: &[&str], words: &[(&str, &[&str])]) {
    let mut replicas = [(); 2].map(|()| Replica {
        store: MemoryStore::default(),
        overlay: Overlay::default(),
        environment: Environment {
            inline_count_max,
            ..Environment::new(1, 1_000)
        },
        features,
    });
    let mut random = Random::new(features.into());
    for line in random.lines(500, commands, words) {
        let (fails_first, ends_sub_batch) = (random.below(4) == 0, random.below(8) == 0);
        let [own, oracle] = [false, true].map(|is_oracle| {
            IS_ORACLE.set(is_oracle);
            let replica = &mut replicas[usize::from(is_oracle)];
            let charges = fails_first.then(|| replica.fail_at_each_charge(&line));
            let found = (charges, replica.execute(&line), replica.pending());
            if ends_sub_batch {
                replica.store.commit(&mut replica.overlay);
            }
            IS_ORACLE.set(false);
            found
        });
        assert_eq!(own, oracle, "{line}");
    }
    assert_eq!(replicas[0].store, replicas[1].store);
}
