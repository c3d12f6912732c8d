//! No read may return a key after its deadline, not even by a millisecond.
//!
//! The clock of a client cannot show that, because a change of leader shifts TTLs. So the server's
//! own clock is the witness: the remaining TTL of a second key, which is written after the first.
//!
//! ```text
//! write   key with a short TTL, witness
//! read    age of the witness, lookup of the key, age of the witness
//! ```
//!
//! The lookup is late if the first age is above the TTL, and so is the second age minus the time of
//! the call. One of the two holds even if the clock has jumped once during the call.

mod lookups;

use std::collections::BTreeSet;
use std::time::Duration;

use kelp_history::{Anomaly, Finding};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep_until};

use super::call::{Call, Recorded};
use super::expiring::{Caller, Port};
use super::session::Session;
use super::{Shared, Traffic};
use lookups::{Lookup, Prober};

/// The TTL of a key is up to this long.
const TTL_MILLIS_MAX: u64 = 50;

/// A witness outlasts its reads.
const WITNESS_MILLIS: u64 = 10_000;

/// A longer call proves nothing, because the leader may have changed twice during it.
const CALL_TIME_MAX: Duration = Duration::from_millis(200);

/// The most reads of one key. They end with the first that is certainly late.
const READ_COUNT_MAX: usize = 8;

#[derive(Default)]
pub(super) struct Deadlines;

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Request {
    port: Port,
    key: String,
    /// The TTL of the key.
    ms: u64,
    /// `None` writes the key and its witness.
    lookup: Option<Lookup>,
}

/// The reply to a read. The ages are those of the witness in milliseconds; 0 if it is absent.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Sighting {
    age_before: u64,
    is_found: bool,
    age_after: u64,
}

impl Traffic for Deadlines {
    type Request = Request;

    const NAME: &'static str = "expiry";
    const ENDS_AT_EACH_NODE: bool = false;

    async fn client(_: &Shared<Self>, mut session: Session, number: usize) {
        let mut prober = Prober::new(Caller::new(&mut session, Some(number)));
        while prober.caller.session.pause().await {
            let port = *prober.caller.session.rng().pick(prober.caller.ports());
            probe(&mut prober, port).await;
        }
    }

    async fn last_read(_: &Shared<Self>, session: &mut Session) -> Option<()> {
        let mut prober = Prober::new(Caller::new(session, None));
        for &port in prober.caller.ports() {
            probe(&mut prober, port).await?;
        }
        Some(())
    }

    fn check(calls: Vec<(Request, &Recorded)>) -> Result<(), Finding> {
        let mut untested: BTreeSet<Port> = calls.iter().map(|(own, _)| own.port).collect();
        for (request, call) in &calls {
            let (Some(lookup), Some(ended)) = (request.lookup, call.ended()) else {
                continue;
            };
            let time = ended.time.saturating_duration_since(call.began.time);
            let sighting = Call::<Sighting>::of(call)?.outcome.done();
            let Some(sighting) = sighting.filter(|own| own.is_late(request.ms, time)) else {
                continue;
            };
            if sighting.is_found {
                let reason = format!(
                    "the lookup {lookup:?} found {} after the server's clock had passed its TTL",
                    request.key
                );
                let writes = calls.iter();
                let writes =
                    writes.filter(|(own, _)| own.key == request.key && own.lookup.is_none());
                let proof = writes.map(|(_, write)| write.id).chain([call.id]);
                return Err(Finding::new(Anomaly::LateExpiry, reason).by(proof));
            }
            untested.remove(&request.port);
        }
        untested.first().map_or(Ok(()), |port| {
            let reason = format!(
                "no call on the {} port read a key right after its deadline",
                port.name()
            );
            Err(Finding::new(Anomaly::Undecided, reason))
        })
    }
}

impl Sighting {
    /// Whether a TTL of `ms` had ended before the lookup, in a call that took `time`.
    fn is_late(self, ms: u64, time: Duration) -> bool {
        let [ttl, age_after] = [ms, self.age_after].map(Duration::from_millis);
        // Both ages are rounded down to milliseconds.
        time <= CALL_TIME_MAX
            && self.age_before > ms
            && age_after > ttl + time + Duration::from_millis(1)
    }
}

/// Writes a key, and reads it around its deadline. Returns `None` if no read was certainly late.
async fn probe(prober: &mut Prober<'_>, port: Port) -> Option<()> {
    let env = prober.caller.session.env.clone();
    let mut request = Request {
        port,
        key: format!("expiry/{}", env.next_delta()),
        ms: env.rng().within(1, TTL_MILLIS_MAX),
        lookup: None,
    };
    let ttl = Duration::from_millis(request.ms);
    let earliest = Instant::now() + ttl;
    prober.write(&request).await?;
    // The TTL has begun within the write, and the last read is certainly behind its end.
    let latest = Instant::now() + ttl;
    request.lookup = Some(*env.rng().pick(Lookup::all(port, env.target())));
    sleep_until(earliest).await;
    for left in (0..READ_COUNT_MAX).rev() {
        if left == 0 {
            sleep_until(latest + CALL_TIME_MAX).await;
        }
        let began = Instant::now();
        if prober
            .read(&request)
            .await?
            .is_late(request.ms, began.elapsed())
        {
            return Some(());
        }
        sleep_until(began + Duration::from_millis(1)).await;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lookup_is_not_late_if_a_jump_of_the_clock_explains_it() {
        let is_late = |age_before, age_after, call_millis| {
            let sighting = Sighting {
                age_before,
                is_found: true,
                age_after,
            };
            sighting.is_late(50, Duration::from_millis(call_millis))
        };
        assert!(is_late(51, 53, 1));
        assert!(!is_late(40, 500, 1), "it jumped ahead after the lookup");
        assert!(!is_late(60, 55, 20), "it jumped back before the lookup");
        assert!(!is_late(60, 900, 201), "it may have done both");
    }
}
