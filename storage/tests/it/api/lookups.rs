//! The other forms of a lookup against `get`.

use std::time::Duration;

use bytes::Bytes;
use kelp_storage::{ConsecutiveKeys, Database, DatabaseOptions, ReadView, Result};

use super::Machine;

const KEY_COUNT: u64 = 600;

fn key(number: u64) -> Vec<u8> {
    [b"queue", &number.to_be_bytes()[..]].concat()
}

/// Two tables and a memtable. The newer ones replace, remove and expire some keys.
fn layered(machine: &Machine) -> Result<(Database, ReadView)> {
    let database = machine
        .builder()
        .options(DatabaseOptions::default())
        .open()?;
    let queue = database.keyspace("queue")?;
    (0..KEY_COUNT).try_for_each(|number| queue.insert(key(number), number.to_string()))?;
    for first in [100, 300] {
        machine.flush(&queue);
        queue.insert(key(first), "replaced")?;
        queue.remove(key(first + 10))?;
        queue.remove_range(key(first + 20)..key(first + 30))?;
        queue.insert_with_ttl(key(first + 40), "expired", Duration::from_secs(1))?;
        queue.insert_with_ttl(key(first + 50), "live", Duration::from_secs(9))?;
        queue.insert([key(first + 60), vec![0]].concat(), "between")?;
    }
    machine.clock.advance(Duration::from_secs(2));
    let view = queue.view();
    queue.insert(key(500), "too new")?;
    Ok((database, view))
}

#[test]
fn a_lent_value_is_that_of_get() -> Result<()> {
    let (_database, view) = layered(&Machine::new())?;
    for key in (0..=KEY_COUNT).map(key) {
        // The first lookup fills the row cache.
        let (mut first, mut cached) = (None, None);
        view.with_value(&key, &mut |value| {
            first = Some(Bytes::copy_from_slice(value));
        })?;
        assert!(view.with_cached_value(&key, &mut |value| cached =
            Some(Bytes::copy_from_slice(value))));
        assert_eq!([first, cached], [view.get(&key)?, view.get(&key)?]);
    }
    Ok(())
}

#[test]
fn consecutive_keys_have_the_values_of_get_and_share_their_blocks() -> Result<()> {
    let up: Vec<_> = (0..=KEY_COUNT).collect();
    let down = up.iter().copied().rev().collect();
    let turning = (0..400).chain((200..399).rev()).collect();
    for numbers in [up, down, turning] {
        let (database, view) = layered(&Machine::new())?;
        let mut previous = ConsecutiveKeys::default();
        let found = numbers
            .iter()
            .map(|number| view.get_following(&key(*number), &mut previous));
        let found = found.collect::<Result<Vec<_>>>()?;
        let hit_count = database.metrics().block_cache_hits;
        assert!((1..KEY_COUNT / 5).contains(&hit_count), "{hit_count}");
        for (number, found) in numbers.into_iter().zip(found) {
            assert_eq!(found, view.get(&key(number))?, "{number}");
        }
    }
    Ok(())
}
