use std::net::Ipv4Addr;

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

fn host(number: usize) -> Source {
    Source::of(Ipv4Addr::from_bits(number.try_into().unwrap()).into())
}

fn at(millis: u64) -> Monotonic {
    Monotonic::default() + Duration::from_millis(millis)
}

/// Checks all attempts that are due, and returns them in their order.
fn drain(queue: &mut LoginQueue<usize>, has_failed: bool, now: Monotonic) -> Vec<usize> {
    let mut checked = Vec::new();
    while let Turn::Check(source, _) = queue.next(now) {
        checked.push(queue.finish(source, has_failed, now));
    }
    checked
}

/// A queue in which host 1 has had these attempts, which have all failed.
fn after_failures(count: usize) -> LoginQueue<usize> {
    let mut queue = LoginQueue::new();
    (0..count).for_each(|attempt| queue.push(host(1), attempt, at(0)));
    assert_eq!(drain(&mut queue, true, at(0)).len(), count.min(10));
    queue
}

#[test]
fn an_ipv6_network_is_one_source_and_a_mapped_address_is_its_ipv4_one() {
    let of = |text: &str| Source::of(text.parse().unwrap());
    assert_eq!(of("2001:db8:0:1::1"), of("2001:db8:0:1:ffff::2"));
    assert_ne!(of("2001:db8:0:1::1"), of("2001:db8:0:2::1"));
    assert_eq!(of("::ffff:192.0.2.1"), of("192.0.2.1"));
    assert_ne!(of("::ffff:192.0.2.1"), of("::ffff:192.0.2.2"));
}

#[test]
fn sources_take_turns() {
    let mut queue = LoginQueue::new();
    for attempt in [10, 11, 12, 20, 21, 30] {
        queue.push(host(attempt / 10), attempt, at(0));
    }
    assert_eq!(drain(&mut queue, false, at(0)), [10, 20, 30, 11, 21, 12]);
    assert_eq!(queue.next(at(0)), Turn::Idle);
    assert!(queue.sources.is_empty());
}

#[test]
fn after_ten_failures_a_source_has_one_attempt_a_second_and_others_do_not_wait() {
    let mut queue = after_failures(12);
    assert_eq!(queue.next(at(999)), Turn::Wait(at(1_000)));
    queue.push(host(2), 99, at(999));
    assert_eq!(drain(&mut queue, true, at(999)), [99]);
    assert_eq!(drain(&mut queue, true, at(1_000)), [10]);
    assert_eq!(queue.next(at(1_000)), Turn::Wait(at(2_000)));
}

#[test]
fn a_success_causes_no_pause_and_clears_no_failure() {
    let mut queue = after_failures(12);
    assert_eq!(drain(&mut queue, false, at(1_000)), [10, 11]);
    assert!(queue.is_over_limit(host(1), at(59_999)));
    assert!(!queue.is_over_limit(host(1), at(60_000)));
}

#[test]
fn queued_attempts_count_towards_the_limit_until_they_succeed() {
    let mut queue = after_failures(8);
    for attempt in 0..2 {
        assert!(!queue.is_over_limit(host(1), at(0)));
        queue.push(host(1), attempt, at(0));
    }
    assert!(queue.is_over_limit(host(1), at(0)));
    drain(&mut queue, false, at(0));
    assert!(!queue.is_over_limit(host(1), at(0)));
}

#[test]
fn a_slowed_source_keeps_few_attempts() {
    let mut queue = after_failures(1_000);
    queue.push(host(1), 1_000, at(0));
    let kept: Vec<_> = (10..10 + SLOWED_QUEUED_MAX).collect();
    assert_eq!(drain(&mut queue, false, at(1_000)), kept);
}

#[test]
fn a_source_that_fills_the_queue_keeps_no_other_out() {
    let mut queue = LoginQueue::new();
    (0..=QUEUED_MAX).for_each(|attempt| queue.push(host(1), attempt, at(0)));
    queue.push(host(2), usize::MAX, at(0));
    let checked = drain(&mut queue, false, at(0));
    assert_eq!(checked[..3], [0, usize::MAX, 1]);
    assert_eq!(checked.len(), QUEUED_MAX);
}

#[test]
fn attempts_that_find_no_space_count_as_guesses() {
    let mut queue = LoginQueue::new();
    (0..QUEUED_MAX).for_each(|number| queue.push(host(number), number, at(0)));
    let late = host(QUEUED_MAX);
    (0..FAILURES_MAX).for_each(|attempt| queue.push(late, attempt, at(0)));
    assert_eq!(queue.attempts(late).count(), 0);
    assert!(queue.is_over_limit(late, at(0)));
    assert_eq!(queue.next(at(0)), Turn::Check(host(0), &0));
}

#[test]
fn the_oldest_failures_are_forgotten_when_too_many_sources_fail() {
    let mut queue = after_failures(10);
    for number in 2..=SOURCES_MAX + 1 {
        assert!(queue.is_over_limit(host(1), at(1)));
        queue.push(host(number), 0, at(1));
        drain(&mut queue, true, at(1));
    }
    assert!(!queue.is_over_limit(host(1), at(1)));
    assert_eq!(queue.sources.len(), SOURCES_MAX);
}

proptest! {
    #[test]
    fn no_order_of_attempts_gives_more_than_ten_failures_and_one_a_second(
        steps in vec((0..3_usize, 0..40_usize, 0..3_000_u64, any::<bool>()), 0..60),
    ) {
        let (mut queue, mut millis, mut failures) = (LoginQueue::new(), 0, [0; 3]);
        for (number, count, passed, has_failed) in steps {
            millis += passed;
            (0..count).for_each(|_| queue.push(host(number), number, at(millis)));
            for number in drain(&mut queue, has_failed, at(millis)) {
                failures[number] += u64::from(has_failed);
                prop_assert!(failures[number] <= 10 + millis / 1_000);
            }
            let queued = queue.turns.iter().flat_map(|source| queue.attempts(*source));
            prop_assert_eq!(queued.count(), queue.count);
        }
    }
}
