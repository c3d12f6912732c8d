//! A lock must have one holder at a time, and be free after its release or its TTL.
//!
//! Clients of both ports compete for the same locks. Unlike in the workload `lock`, the TTL is far
//! longer than its accuracy, so expiry does not explain a second holder.

use kelp_history::Finding;

use super::call::{Outcome, Recorded};
use super::expiring::{self, Caller, Evidence, Port, Request, Step};
use super::session::Session;
use super::{Shared, Traffic};

/// Locks at a time; fewer than clients.
const LOCKS: u64 = 2;
/// New locks are used after this time, so that an unknown outcome explains only nearby replies.
const PERIOD_MILLIS: u64 = 12_000;
/// The longer one outlasts an election.
const TTL_MILLIS: [u64; 2] = [2_500, 5_000];
/// The most reads and renewals of one holder.
const STEPS_MAX: u64 = 4;
/// How often a holder lets its lock expire.
const ABANDON_PERMILLE: u64 = 80;

#[derive(Default)]
pub(super) struct Mutexes;

impl Traffic for Mutexes {
    type Request = Request;

    const NAME: &'static str = "mutex";
    const ENDS_AT_EACH_NODE: bool = false;

    async fn client(_: &Shared<Self>, mut session: Session, number: usize) {
        let mut caller = Caller::new(&mut session, Some(number));
        while caller.session.pause().await {
            hold(&mut caller).await;
        }
    }

    async fn last_read(_: &Shared<Self>, session: &mut Session) -> Option<()> {
        let acquire = |id, ms| Step::Acquire {
            id,
            ms,
            in_script: false,
        };
        Caller::new(session, None).probe(acquire, acquire).await
    }

    fn check(calls: Vec<(Request, &Recorded)>) -> Result<(), Finding> {
        expiring::check(&calls, &[Evidence::Excluded])
    }
}

async fn hold(caller: &mut Caller<'_>) -> Option<()> {
    let rng = caller.session.rng().clone();
    let period = caller.session.now_millis() / PERIOD_MILLIS;
    let key = format!("mutex/{}", period * LOCKS + rng.below(LOCKS));
    let (id, ms) = (caller.session.env.next_delta(), *rng.pick(&TTL_MILLIS));
    let port = *rng.pick(caller.ports());
    let in_script = port == Port::Redis && rng.chance(500);
    let acquire = Step::Acquire { id, ms, in_script };
    caller.ask_at(port, &key, acquire).await.done()??;
    for _ in 0..rng.within(1, STEPS_MAX) {
        let step = *rng.pick(&[Step::Read, Step::Renew { id, ms }]);
        if !caller.session.pause().await || caller.ask(&key, step).await == Outcome::Done(None) {
            return None;
        }
    }
    if !rng.chance(ABANDON_PERMILLE) {
        caller.ask(&key, Step::Release { id }).await;
    }
    Some(())
}
