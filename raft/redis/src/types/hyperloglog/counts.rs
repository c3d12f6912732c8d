//! The recent results of PFCOUNT, so that reading an unchanged `HyperLogLog` does not count it again.
//!
//! A result is found by a hash of the revisions and bytes of its strings. So it is never stale,
//! whichever view or node of the process asks. Apply does not use it, and it changes no charge.

use std::sync::{Mutex, MutexGuard, PoisonError};

use xxhash_rust::xxh3::{xxh3_128, xxh3_128_with_seed};

use crate::{Result, Value};

/// 128 KiB, for the counters that the dashboards of an application poll.
const SLOT_COUNT: usize = 4_096;

pub(super) static RECENT: Counts = Counts::new();

/// A new result replaces the one in its slot.
pub(super) struct Counts(Mutex<[(u128, i64); SLOT_COUNT]>);

impl Counts {
    #[expect(clippy::large_stack_arrays, reason = "it initialises a static")]
    const fn new() -> Self {
        Self(Mutex::new([(0, 0); SLOT_COUNT]))
    }

    /// The result of `count`, which depends only on the strings.
    pub(super) fn of(&self, strings: &[Value], count: impl FnOnce() -> Result<i64>) -> Result<i64> {
        let hash = strings.iter().fold(1, |hash: u128, string| {
            let both = [hash, xxh3_128(&string.body)].map(u128::to_le_bytes);
            xxh3_128_with_seed(both.as_flattened(), string.revision)
        });
        let slot = (hash % SLOT_COUNT as u128) as usize;
        let (known, result) = self.lock()[slot];
        if known == hash {
            return Ok(result);
        }
        let result = count()?;
        self.lock()[slot] = (hash, result);
        Ok(result)
    }

    fn lock(&self) -> MutexGuard<'_, [(u128, i64); SLOT_COUNT]> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Kind;
    use crate::testing::Server;

    #[test]
    fn only_the_same_strings_are_not_counted_again() {
        let string = |revision, body: &'static str| Value {
            kind: Kind::String,
            revision,
            deadline: None,
            body: body.into(),
        };
        let (counts, [a, b]) = (Counts::new(), [string(1, "a"), string(1, "b")]);
        for (strings, counted, expected) in [
            (vec![a.clone()], 1, 1),
            (vec![a.clone()], 2, 1),
            (vec![b.clone()], 3, 3),
            (vec![string(2, "a")], 4, 4),
            (vec![a.clone(), b.clone()], 5, 5),
            (vec![a, b], 6, 5),
        ] {
            assert_eq!(counts.of(&strings, || Ok(counted)), Ok(expected));
        }
    }

    #[test]
    fn reads_return_what_apply_returns_at_the_same_work_each_time() {
        let mut server = Server::filled("pfadd dense", "#", 5_000);
        server.run("rpush list x");
        server.run(
            r#"set broken "HYLL\x01\0\0\0\0\0\0\0\0\0\0\x80\x01""#
                .replace(r"\0", r"\x00")
                .as_str(),
        );
        for element in 0..3 {
            server.run(&format!("pfadd sparse new{element}"));
            let mut view = server.clone();
            view.environment.is_replicated = false;
            for keys in [
                "sparse",
                "dense",
                "absent",
                "dense absent sparse",
                "broken list",
                "list",
                "broken",
            ] {
                let line = format!("pfcount {keys}");
                let [first, second] = [(); 2].map(|()| view.outcome(&line));
                assert_eq!(first.reply, server.outcome(&line).reply, "{line}");
                assert_eq!((first.reply, first.work), (second.reply, second.work));
            }
        }
    }
}
