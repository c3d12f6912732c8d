use bytes::{Bytes, BytesMut};
use kelp_redis::Request;
use kelp_redis::eviction::key_hash;
use kelp_state::{Boot, CommandReply, LogIndex, Operation, ReplyStatus, SubBatchOutcome};
use kelp_wire::RespVersion;

use super::*;
use crate::golden;
use crate::replica::proposer::outbox::{ConnectionOrder, Outbox, OutboxLimits};

fn admit(holds: &Holds, line: &'static str, wait: &mut Option<Arc<Wait>>) -> bool {
    holds
        .admit(&encoded(line), None, wait, Waker::noop())
        .is_some()
}

fn answered_bytes(holds: &Holds) -> u64 {
    let state = lock(&holds.state);
    state.account.signals.answered_bytes.load(Ordering::SeqCst)
}

/// A credit after all answered writes were applied.
fn grant(holds: &Holds, bytes: u64) {
    holds.grant(Some(Credit {
        bytes,
        applied_bytes: answered_bytes(holds),
        unbounded_bytes: 1_000,
        group_bytes: 2_000,
    }));
}

fn encoded(line: &'static str) -> BytesMut {
    let words = line.split(' ').map(Bytes::from).collect();
    let request = Request::command(words, RespVersion::V2).encode();
    let mut commands = BytesMut::new();
    Operation::Redis { request }
        .command(0)
        .encode_into(&mut commands);
    commands
}

#[test]
fn credit_goes_to_the_write_that_has_waited_longest() {
    let (holds, mut first, mut second) = (Holds::default(), None, None);
    grant(&holds, 0);
    assert!(!admit(&holds, "sadd a m", &mut first));
    assert!(!admit(&holds, "sadd b m", &mut second));
    for line in ["srem a m", "rpoplpush a b", "kelp.put-back lpush a m"] {
        assert!(admit(&holds, line, &mut None), "{line}");
    }
    grant(&holds, 1);
    assert!(!admit(&holds, "sadd b m", &mut second));
    assert!(admit(&holds, "sadd a m", &mut first));
    assert!(!admit(&holds, "sadd a n", &mut first));
    grant(&holds, 1);
    assert!(!admit(&holds, "sadd a n", &mut first));
    assert!(admit(&holds, "sadd b m", &mut second));
}

#[test]
fn a_write_pays_for_what_it_may_store() {
    for (line, extra_bytes) in [
        ("mset a 1 b 2", 0),
        ("xadd a * f v", 0),
        ("pfadd a m", 0),
        ("rpush list 1 2 3", 60),
        ("zadd set 1 member", 45),
        ("setrange a 8000 x", 1_000),
        ("setbit a 8000 1", 1_000),
        ("copy a b", 1_000),
        ("restore a 0 payload", 1_000),
        ("sunionstore ab c", 1_018),
        ("kelp.once id eval code 0", 1_000),
    ] {
        let (holds, bytes) = (Holds::default(), encoded(line).len() as u64);
        let price = bytes + extra_bytes;
        grant(&holds, 3 * price - 1);
        let admitted = [(); 3].map(|()| admit(&holds, line, &mut None));
        assert_eq!(admitted, [true, true, false], "{line}");
        assert_eq!(answered_bytes(&holds), 2 * price, "{line}");
    }
}

#[test]
fn a_transfer_names_its_key_in_the_other_database() {
    for line in ["copy a b db 3 replace", "move b 3"] {
        assert!(
            Effects::of(&encoded(line))
                .keys
                .contains(&key_hash(3, b"b")),
            "{line}"
        );
    }
}

#[test]
fn a_woken_write_uses_credit_until_it_is_answered_or_gone() {
    let (holds, mut first, mut second) = (Holds::default(), None, None);
    grant(&holds, 0);
    assert!(!admit(&holds, "set a 1", &mut first));
    for _ in 0..2 {
        grant(&holds, 1);
        assert!(!admit(&holds, "set b 1", &mut second));
    }
    drop(first);
    grant(&holds, 1);
    assert!(admit(&holds, "set b 1", &mut second));
}

#[test]
fn a_small_write_does_not_pass_a_large_one() {
    let (holds, mut large) = (Holds::default(), None);
    grant(&holds, 500);
    assert!(admit(&holds, "set a 1", &mut None));
    assert!(!admit(&holds, "copy a b", &mut large));
    assert!(!admit(&holds, "set a 1", &mut None));
    grant(&holds, 500);
    assert!(admit(&holds, "copy a b", &mut large));
}

#[test]
fn a_group_ends_at_its_price() {
    let holds = Holds::default();
    grant(&holds, 1);
    let mut price = holds.group_price().unwrap();
    let ends = ["copy a b", "set a 1", "copy a c"].map(|line| {
        price.add(&encoded(line));
        price.is_at_limit()
    });
    assert_eq!(ends, [false, false, true]);
}

#[test]
fn an_answered_write_uses_credit_until_this_node_has_applied_it() {
    let (mut ledger, index) = (ledger::Ledger::default(), LogIndex::new);
    ledger.note_answered(100, Some(index(13)));
    ledger.note_answered(100, Some(index(14)));
    ledger.note_answered(300, Some(index(14)));
    let totals = [12, 13, 14].map(|at| ledger.note_applied(Some(index(at))));
    assert_eq!(totals, [0, 100, 300]);
}

#[test]
fn a_payment_stays_with_its_write_through_a_deferral_and_an_unknown_outcome() {
    let (holds, command, deadline) = (
        Holds::default(),
        encoded("set a 1"),
        Monotonic::from_nanos(9),
    );
    let mut outbox = Outbox::<u8, u8>::new(NodeId::new(1), Boot::new(1), OutboxLimits::default());
    let price = command.len() as u64;
    grant(&holds, 2 * price);
    for waiter in [1, 2] {
        let payment = holds
            .admit(&command, None, &mut None, Waker::noop())
            .unwrap();
        let encode = |out: &mut BytesMut| out.extend_from_slice(&command);
        outbox
            .push(
                &mut ConnectionOrder::default(),
                false,
                deadline,
                waiter,
                encode,
            )
            .unwrap();
        outbox.attach(payment, |own| *own == waiter);
    }
    let first = outbox.next_to_send().unwrap();
    let replies = [ReplyStatus::Ok, ReplyStatus::Deferred].map(CommandReply::of);
    outbox
        .answered(
            &first,
            SubBatchOutcome::Executed(replies.into()),
            LogIndex::new(5),
        )
        .unwrap();
    outbox.requeue(u8::eq);
    let second = outbox.next_to_send().unwrap();
    assert!(second.permit.claim());
    assert_eq!(outbox.expire(deadline).len(), 1);
    assert_eq!(answered_bytes(&holds), price);
    outbox
        .answered(
            &second,
            SubBatchOutcome::ExecutedForgotten,
            LogIndex::new(7),
        )
        .unwrap();
    assert_eq!(answered_bytes(&holds), 2 * price);
    assert_eq!(outbox.answered_index, Some(LogIndex::new(7)));
}

#[test]
fn members_with_views_of_any_age_keep_a_cache_within_its_bound() {
    let limit = 10 << 20;
    for member_count in [1, 2, 3, 5, 7] {
        let added_at = |bytes| {
            let (holds, mut added) = (Holds::default(), 0);
            let cache = credit::Cache {
                limit,
                bytes,
                evicted_bytes: limit,
                member_count,
            };
            holds.grant(Some(cache.credit(0)));
            while admit(&holds, "setrange a 9999 x", &mut None) {
                added += 10_000;
            }
            added
        };
        // One fills the cache, while the writes that the others admitted into the empty one are delayed.
        let mut bytes = 0;
        while let added @ 1.. = added_at(bytes) {
            bytes += added;
        }
        bytes += (member_count - 1) * added_at(0);
        assert!(
            (limit..limit * 19 / 16).contains(&bytes),
            "{member_count}: {bytes}"
        );
    }
}

#[test]
fn a_hold_ends_with_its_time_its_leader_or_its_command() {
    let (holds, end) = (Holds::default(), Monotonic::from_nanos(9));
    let hold = holds.begin();
    let take = |holds_scripts: bool| {
        let mut wait = None;
        hold.keys([key_hash(0, b"a")].into(), holds_scripts, end);
        holds.expire(Monotonic::from_nanos(8));
        assert!(!admit(&holds, "kelp.once id lpop a", &mut wait));
        assert!(admit(&holds, "kelp.put-back lpush a m", &mut None));
        assert_eq!(admit(&holds, "eval code 0", &mut None), !holds_scripts);
        wait
    };
    let mut wait = take(false);
    holds.expire(end);
    assert!(admit(&holds, "lpop a", &mut wait));
    wait = take(true);
    holds.clear();
    assert!(admit(&holds, "lpop a", &mut wait));
    wait = take(false);
    drop(hold);
    assert!(admit(&holds, "lpop a", &mut wait));
    assert!(!holds.is_active());
}

#[test]
fn a_notice_has_its_recorded_form() {
    let notice = Notice {
        keys: [3].into(),
        holds_scripts: true,
        exempt_bytes: 2,
    };
    let body = notice.encode();
    golden::check("holds_notice.bin", &body);
    assert_eq!(Notice::decode(&body), Some(notice));
    for malformed in [&body[..8], &body[..16], &[2; 9]] {
        assert_eq!(Notice::decode(malformed), None);
    }
}

#[test]
fn a_write_that_has_moved_to_another_task_is_woken_there() {
    struct Woken(AtomicBool);
    impl std::task::Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let (holds, mut wait, woken) = (Holds::default(), None, Arc::new(Woken(false.into())));
    grant(&holds, 0);
    for waker in [Waker::noop().clone(), Arc::clone(&woken).into()] {
        assert!(
            holds
                .admit(&encoded("sadd a m"), None, &mut wait, &waker)
                .is_none()
        );
    }
    holds.grant(None);
    assert!(woken.0.load(Ordering::Relaxed));
}

#[test]
fn each_eviction_gives_credit_once_and_not_at_each_check() {
    let mut evictions = credit::Evictions::default();
    let checks = [(5, 0), (7, 20), (9, 260), (9, 600), (10, 620)];
    let taken = checks
        .map(|(total, millis)| evictions.take(total, Monotonic::from_nanos(millis * 1_000_000)));
    assert_eq!(taken, [5, 0, 4, 0, 1]);
}

#[test]
fn a_large_result_raises_the_price_of_waiting_commands_at_once() {
    let (holds, mut waits) = (Holds::default(), [None, None]);
    grant(&holds, 0);
    for wait in &mut waits {
        assert!(!admit(&holds, "copy a b", wait));
    }
    let surplus_bytes = Arc::clone(&lock(&holds.state).account.surplus_bytes);
    surplus_bytes.store(6_000, Ordering::Relaxed);
    grant(&holds, 10_000);
    assert_eq!(
        waits.each_mut().map(|wait| admit(&holds, "copy a b", wait)),
        [true, false]
    );
}
