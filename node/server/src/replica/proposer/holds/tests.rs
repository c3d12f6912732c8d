use bytes::{Bytes, BytesMut};
use kelp_raft::Operation;
use kelp_redis::Request;
use kelp_redis::eviction::key_hash;
use kelp_wire::RespVersion;

use super::*;
use crate::golden;

fn admit(holds: &Holds, line: &'static str, wait: &mut Option<Arc<Wait>>) -> bool {
    holds.admit(&encoded(line), wait, Waker::noop())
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
    holds.grant(Some(0));
    assert!(!admit(&holds, "sadd a m", &mut first));
    assert!(!admit(&holds, "sadd b m", &mut second));
    for line in ["srem a m", "rpoplpush a b", "kelp.put-back lpush a m"] {
        assert!(admit(&holds, line, &mut None), "{line}");
    }
    holds.grant(Some(1));
    assert!(!admit(&holds, "sadd b m", &mut second));
    assert!(admit(&holds, "sadd a m", &mut first));
    assert!(!admit(&holds, "sadd a n", &mut first));
    holds.grant(Some(1));
    assert!(!admit(&holds, "sadd a n", &mut first));
    assert!(admit(&holds, "sadd b m", &mut second));
}

#[test]
fn a_write_pays_for_what_it_may_store_until_it_is_answered() {
    for (line, extra_bytes) in [
        ("mset a 1 b 2", 0),
        ("xadd a * f v", 0),
        ("pfadd a m", 0),
        ("rpush list 1 2 3", 60),
        ("setrange a 8000 x", 1_000),
        ("setbit a 8000 1", 1_000),
        ("copy a b", 1_000),
        ("restore a 0 payload", 1_000),
        ("sunionstore ab c", 1_018),
        ("kelp.once id eval code 0", 1_000),
    ] {
        let (holds, bytes) = (Holds::default(), encoded(line).len() as u64);
        let in_flight = |count| lock(&holds.state).prices.update(4_096_000, count * bytes);
        let price = bytes + extra_bytes;
        holds.grant(Some(2 * price - in_flight(0)));
        let admitted = [(); 3].map(|()| admit(&holds, line, &mut None));
        assert_eq!(admitted, [true, true, false], "{line}");
        assert_eq!([2, 1, 0].map(in_flight), [2 * price, price, 0], "{line}");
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
    holds.grant(Some(0));
    for waker in [Waker::noop().clone(), Arc::clone(&woken).into()] {
        assert!(!holds.admit(&encoded("sadd a m"), &mut wait, &waker));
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
