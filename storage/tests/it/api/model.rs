//! Every way to write and to read, compared with a `BTreeMap`.

use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};
use std::time::Duration;

use kelp_storage::{Bytes, IndexedBatch, Iter, Keyspace, Result, WriteBatch};
use proptest::collection::vec;
use proptest::prelude::*;

use super::Machine;

type Key = Vec<u8>;
type Bounds = (Bound<Key>, Bound<Key>);

#[derive(Clone, Debug)]
enum Write {
    Insert(Key, u8),
    InsertWithTtl(Key, u8, Duration),
    Remove(Key),
    RemoveRange(Bounds),
    RemovePrefix(Key),
}

/// Writes, then reads, then time passes.
#[derive(Clone, Debug)]
struct Round {
    writes: Vec<Write>,
    key: Key,
    bounds: Bounds,
    /// For each step of an iterator, whether it is at the back. It is repeated.
    ends: Vec<bool>,
    flushes: bool,
    pops: bool,
    pause: Duration,
}

/// Values with their remaining TTLs.
#[derive(Default)]
struct Model(BTreeMap<Bytes, (Bytes, Option<Duration>)>);

impl Model {
    fn write(&mut self, write: &Write) {
        let mut set = |key: &Key, value: u8, ttl| {
            self.0.insert(key.clone().into(), (vec![value].into(), ttl));
        };
        match write {
            Write::Insert(key, value) => set(key, *value, None),
            Write::InsertWithTtl(key, value, ttl) => set(key, *value, Some(*ttl)),
            Write::Remove(key) => drop(self.0.remove(&key[..])),
            Write::RemoveRange(range) => self.0.retain(|key, _| !range.contains(&key.to_vec())),
            Write::RemovePrefix(prefix) => self.0.retain(|key, _| !key.starts_with(prefix)),
        }
    }

    fn pass(&mut self, pause: Duration) {
        self.0.retain(|_, (_, ttl)| {
            *ttl = ttl.map(|ttl| ttl.saturating_sub(pause));
            *ttl != Some(Duration::ZERO)
        });
    }

    fn entries(&self) -> impl DoubleEndedIterator<Item = (Bytes, Bytes)> {
        let entries = self.0.iter();
        entries.map(|(key, (value, _))| (key.clone(), value.clone()))
    }

    /// Reads `iter` from both ends, and on after they have met.
    fn check(&self, mut iter: Iter, ends: &[bool], contains: impl Fn(&Key) -> bool) -> Result<()> {
        let mut expected = self.entries().filter(|(key, _)| contains(&key.to_vec()));
        for is_back in ends.iter().cycle().take(self.0.len() + ends.len()) {
            if *is_back {
                assert_eq!(iter.next_back().transpose()?, expected.next_back());
            } else {
                assert_eq!(iter.next().transpose()?, expected.next());
            }
        }
        Ok(())
    }
}

/// Applies the writes through `target`. The same text compiles for all targets, which shows that
/// their calls are alike. `$mark` is the `?` of those that can fail.
macro_rules! write_all {
    ($writes:expr, $target:ident, ($($keyspace:expr)?) $($mark:tt)?) => {
        for write in $writes {
            match write {
                Write::Insert(key, value) => $target.insert($($keyspace,)? key, [*value])$($mark)?,
                Write::InsertWithTtl(key, value, ttl) => {
                    $target.insert_with_ttl($($keyspace,)? key, [*value], *ttl)$($mark)?;
                }
                Write::Remove(key) => $target.remove($($keyspace,)? key)$($mark)?,
                Write::RemoveRange(range) => $target.remove_range($($keyspace,)? range)$($mark)?,
                Write::RemovePrefix(prefix) => $target.remove_prefix($($keyspace,)? prefix)$($mark)?,
            }
        }
    };
}

/// Compares all reads of `target` with the model.
macro_rules! read_all {
    ($model:expr, $round:expr, $target:ident, ($($keyspace:expr)?) $($mark:tt)?) => {
        let (model, Round { key, bounds, ends, .. }) = ($model, $round);
        let found = model.0.get(&key[..]).cloned();
        assert_eq!($target.get_with_ttl($($keyspace,)? key)?, found);
        assert_eq!($target.contains_key($($keyspace,)? key)?, found.is_some());
        let (value, ttl) = found.unzip();
        assert_eq!($target.get($($keyspace,)? key)?, value);
        assert_eq!($target.ttl($($keyspace,)? key)?, ttl.flatten());
        assert_eq!($target.first_key_value($($keyspace)?)?, model.entries().next());
        assert_eq!($target.last_key_value($($keyspace)?)?, model.entries().next_back());
        assert_eq!($target.len($($keyspace)?)?, model.0.len());
        assert_eq!($target.is_empty($($keyspace)?)?, model.0.is_empty());
        model.check($target.iter($($keyspace)?)$($mark)?, ends, |_| true)?;
        let range = $target.range($($keyspace,)? bounds)$($mark)?;
        model.check(range, ends, |other| bounds.contains(other))?;
        let prefix = $target.prefix($($keyspace,)? key)$($mark)?;
        model.check(prefix, ends, |other| other.starts_with(key))?;
    };
}

fn read(model: &Model, round: &Round, keyspace: &Keyspace) -> Result<()> {
    read_all!(model, round, keyspace, ());
    let snapshot = keyspace.snapshot();
    read_all!(model, round, snapshot, ());
    Ok(())
}

/// Writes each round to five keyspaces, each in another way.
fn run(rounds: &[Round]) -> Result<()> {
    let (machine, mut model) = (Machine::new(), Model::default());
    let database = machine.builder().memtable_bytes(1 << 20).open()?;
    let names = ["single", "batch", "indexed", "atomic", "transaction"];
    let all = names.map(|name| database.keyspace(name));
    let all = all.into_iter().collect::<Result<Vec<_>>>()?;
    for round in rounds {
        let (writes, single) = (&round.writes, &all[0]);
        for write in writes {
            model.write(write);
        }
        write_all!(writes, single, ()?);
        let (mut batch, mut indexed) = (WriteBatch::new(), IndexedBatch::new());
        write_all!(writes, batch, ());
        all[1].write(batch)?;
        write_all!(writes, indexed, ());
        all[2].write(indexed.into_batch())?;
        let mut atomic = database.batch();
        write_all!(writes, atomic, (&all[3]));
        atomic.commit()?;
        database.transaction(&[&all[4]], |attempt| {
            write_all!(writes, attempt, (&all[4])?);
            read_all!(&model, round, attempt, (&all[4])?);
            Ok(())
        })?;
        if round.pops {
            let first = model.0.pop_first().map(|(key, (value, _))| (key, value));
            let last = model.0.pop_last().map(|(key, (value, _))| (key, value));
            for keyspace in &all {
                assert_eq!(keyspace.pop_first()?, first);
                assert_eq!(keyspace.pop_last()?, last);
            }
        }
        machine.clock.advance(round.pause);
        model.pass(round.pause);
        for keyspace in &all {
            if round.flushes {
                machine.flush(keyspace);
            }
            read(&model, round, keyspace)?;
        }
    }
    Ok(())
}

/// Few keys, so that they meet, with the bytes at which prefixes and successors are special.
fn key() -> impl Strategy<Value = Key> {
    vec(prop::sample::select(&[0, 1, 0xFE, 0xFF][..]), 0..4)
}

fn bound() -> impl Strategy<Value = Bound<Key>> {
    prop_oneof![
        4 => key().prop_map(Bound::Included),
        4 => key().prop_map(Bound::Excluded),
        1 => Just(Bound::Unbounded),
    ]
}

fn write() -> impl Strategy<Value = Write> {
    let ttl = (1..300_u64).prop_map(Duration::from_millis);
    prop_oneof![
        12 => (key(), any::<u8>()).prop_map(|(key, value)| Write::Insert(key, value)),
        6 => (key(), any::<u8>(), ttl).prop_map(|(key, value, ttl)| {
            Write::InsertWithTtl(key, value, ttl)
        }),
        3 => key().prop_map(Write::Remove),
        3 => (bound(), bound()).prop_map(Write::RemoveRange),
        1 => key().prop_map(Write::RemovePrefix),
    ]
}

fn round() -> impl Strategy<Value = Round> {
    let reads = (key(), (bound(), bound()), vec(any::<bool>(), 1..5));
    let after = (prop::bool::weighted(0.4), any::<bool>(), 0..100_u64);
    (vec(write(), 0..16), reads, after).prop_map(|(writes, (key, bounds, ends), after)| Round {
        writes,
        key,
        bounds,
        ends,
        flushes: after.0,
        pops: after.1,
        pause: Duration::from_millis(after.2),
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn all_ways_to_write_and_read_agree_with_a_map(rounds in vec(round(), 1..10)) {
        run(&rounds)?;
    }
}
