//! Counters of the Redis port that every pass over a connection changes. Each thread has its own.

use std::sync::atomic::{AtomicU64, Ordering};

use kelp_redis::Lookups;

use super::requests::{STRIPES, stripe_of_thread};

/// What the Redis port has done, in one pass or since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Activity {
    /// Commands that were not refused.
    pub(crate) commands: u64,
    pub(crate) lookups: Lookups,
    /// The bytes of complete commands, without TLS.
    pub(crate) input_bytes: u64,
    /// The bytes of replies and messages, without TLS.
    pub(crate) output_bytes: u64,
}

#[derive(Default)]
pub(crate) struct ActivityCounters {
    stripes: [Stripe; STRIPES],
}

/// The fields of [`Activity`] in order.
#[derive(Default)]
#[repr(align(128))]
struct Stripe([AtomicU64; 5]);

impl ActivityCounters {
    #[inline]
    pub(crate) fn add(&self, more: Activity) {
        let counts = [
            more.commands,
            more.lookups.hits,
            more.lookups.misses,
            more.input_bytes,
            more.output_bytes,
        ];
        for (counter, count) in self.stripes[stripe_of_thread()].0.iter().zip(counts) {
            if count > 0 {
                counter.fetch_add(count, Ordering::Relaxed);
            }
        }
    }

    pub(crate) fn add_lookups(&self, lookups: Lookups) {
        self.add(Activity {
            lookups,
            ..Activity::default()
        });
    }

    pub(crate) fn add_output(&self, bytes: usize) {
        self.add(Activity {
            output_bytes: bytes as u64,
            ..Activity::default()
        });
    }

    pub(crate) fn load(&self) -> Activity {
        let [commands, hits, misses, input_bytes, output_bytes] = std::array::from_fn(|at| {
            let load = |stripe: &Stripe| stripe.0[at].load(Ordering::Relaxed);
            self.stripes.iter().map(load).sum()
        });
        Activity {
            commands,
            lookups: Lookups { hits, misses },
            input_bytes,
            output_bytes,
        }
    }
}
