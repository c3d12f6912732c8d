//! Which waiters are tried after each event.

use kelp_redis::{ClaimWait, Kind, Request};
use kelp_seams::Monotonic;
use kelp_state::Revision;
use kelp_state::access::Credential;
use kelp_wire::RespVersion;

use super::*;
use crate::ports::redis_port::node::clients::{Addresses, Clients};

/// Lets a command wait for the stream `s`.
fn join(queues: &WaitQueues, line: &str) -> Arc<Waiter> {
    let address = ([127, 0, 0, 1], 1).into();
    let addresses = Addresses {
        client: address,
        listener: address,
        is_cluster: false,
    };
    let client = Clients::default().add(1, addresses, Monotonic::from_nanos(0), Arc::default());
    let words = line.split(' ').map(|word| Bytes::from(word.to_owned()));
    let call = Call {
        database: 0,
        request: Request::command(words.collect(), RespVersion::V2),
        credential: Credential::Node,
        number: None,
    };
    let blocked = Blocked {
        keys: vec!["s".into()],
        kind: Kind::Stream,
        wakes_on_removal: false,
        timeout: None,
        retry: None,
        claim: ClaimWait::default(),
    };
    queues.join(&client, &call, blocked, None).0
}

/// The ids that the dispatcher may try next, in ascending order.
async fn tried(queues: &WaitQueues) -> Vec<u64> {
    let mut ids = Vec::new();
    for changed in queues.next_changed().await {
        ids.extend(queues.waiters(&changed).map(|waiter| waiter.id));
    }
    ids.sort_unstable();
    ids
}

#[tokio::test]
async fn only_a_write_has_the_waiters_tried_that_do_not_compete() {
    let queues = WaitQueues::default();
    for line in [
        "xread streams s 0",
        "xreadgroup group g a streams s >",
        "xreadgroup group other a streams s >",
    ] {
        join(&queues, line);
    }
    assert_eq!(tried(&queues).await, [1, 2, 3]);
    let reader = join(&queues, "xread streams s 0");
    assert_eq!(tried(&queues).await, [4]);
    let claimer = join(&queues, "xreadgroup group g b claim 9 streams s >");
    assert_eq!(tried(&queues).await, [5]);
    queues.wake(&claimer);
    queues.leave(claimer.id);
    queues.leave(reader.id);
    assert_eq!(tried(&queues).await, [2]);
    queues.changed(&[Change {
        revision: Revision::new(1),
        database: 0,
        key: "s".into(),
        value: None,
    }]);
    assert_eq!(tried(&queues).await, [1, 2, 3]);
}

#[tokio::test]
async fn a_claim_is_polled_only_after_an_entry_of_the_log_or_at_its_time() {
    let queues = WaitQueues::default();
    join(&queues, "xreadgroup group g a claim 9 streams s >");
    let is_polled = || {
        let mut state = lock(&queues.state);
        state.woken.clear();
        state.poll_claiming();
        !state.woken.is_empty()
    };
    queues.expect_idle_entry(Duration::from_hours(1));
    assert!(!is_polled());
    queues.changed(&[]);
    assert!(is_polled());
    assert!(!is_polled());
    queues.expect_idle_entry(Duration::ZERO);
    assert!(is_polled());
}
