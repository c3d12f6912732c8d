//! A key must stay until its TTL ends, and no longer.
//!
//! Each client keeps one key for each length of TTL, and reads it until it is gone. So every fault
//! strikes some keys that are about to expire, and some that are not.

use std::time::Duration;

use kelp_history::Finding;
use tokio::time::Instant;

use super::call::{Id, Outcome, Recorded};
use super::expiring::{self, Caller, Evidence, Request, Step};
use super::session::Session;
use super::{Shared, Traffic};

/// The longest outlasts a fault, and is shorter than a jump of a clock.
const TTL_MILLIS: [u64; 6] = [100, 1_000, 2_500, 4_000, 6_500, 10_000];

/// A key is given up at this age. One with a TTL is overdue by then.
const AGE_MAX: Duration = Duration::from_secs(13);

/// How many keys get another TTL, and how many of those get none.
const CHANGE_PERMILLE: u64 = 400;
const PERSIST_PERMILLE: u64 = 150;

#[derive(Default)]
pub(super) struct Ttls;

#[derive(Clone, Copy)]
struct Written {
    id: Id,
    at: Instant,
    is_to_change: bool,
}

impl Traffic for Ttls {
    type Request = Request;

    const NAME: &'static str = "ttl";
    const ENDS_AT_EACH_NODE: bool = false;

    async fn client(_: &Shared<Self>, mut session: Session, number: usize) {
        let rng = session.rng().clone();
        let (mut caller, mut keys) = (
            Caller::new(&mut session, Some(number)),
            [None::<Written>; TTL_MILLIS.len()],
        );
        while caller.session.pause().await {
            let place = rng.index(keys.len());
            let (id, step) = match &mut keys[place] {
                Some(written) if written.is_to_change => {
                    (written.at, written.is_to_change) = (Instant::now(), false);
                    let ms = (!rng.chance(PERSIST_PERMILLE)).then(|| *rng.pick(&TTL_MILLIS));
                    (written.id, Step::Expire { id: written.id, ms })
                }
                Some(written) if written.at.elapsed() < AGE_MAX => (written.id, Step::Read),
                free => {
                    let (id, ms) = (caller.session.env.next_delta(), TTL_MILLIS[place]);
                    *free = Some(Written {
                        id,
                        at: Instant::now(),
                        is_to_change: rng.chance(CHANGE_PERMILLE),
                    });
                    (id, Step::Set { id, ms })
                }
            };
            if caller.ask(&format!("ttl/{id}"), step).await == Outcome::Done(None) {
                keys[place] = None;
            }
        }
    }

    async fn last_read(_: &Shared<Self>, session: &mut Session) -> Option<()> {
        Caller::new(session, None)
            .probe(|id, ms| Step::Set { id, ms }, |_, _| Step::Read)
            .await
    }

    fn check(calls: Vec<(Request, &Recorded)>) -> Result<(), Finding> {
        expiring::check(&calls, &[Evidence::Kept, Evidence::Expired])
    }
}
