use super::*;

/// Simulates a follower with `rate` bytes per second and latency `delay`, keeping the window full.
/// Returns the final number of bytes in flight.
fn settled(rate: u64, delay: Duration) -> usize {
    const REQUEST: usize = 1 << 20;
    let mut window = Window::default();
    let mut in_flight = 0;
    for _ in 0..200 {
        let mut requests = 0;
        in_flight = 0;
        while window.has_capacity(requests, in_flight) {
            requests += 1;
            in_flight += REQUEST;
        }
        let bytes = u64::try_from(in_flight).unwrap();
        let elapsed = delay + Duration::from_micros(bytes * 1_000_000 / rate);
        window.answered(REQUEST, in_flight, elapsed);
    }
    in_flight
}

#[test]
fn a_quick_follower_gets_many_requests_at_once() {
    assert_eq!(settled(1 << 30, Duration::from_millis(2)), BYTES_MAX);
    assert_eq!(settled(1 << 30, Duration::from_millis(100)), BYTES_MAX);
}

#[test]
fn a_slow_follower_gets_what_it_takes_in_a_second() {
    for rate in [64 << 10, 1 << 20, 2 << 20] {
        assert_eq!(settled(rate, Duration::from_millis(2)), BYTES_MIN);
    }
    let in_flight = settled(8 << 20, Duration::from_millis(2));
    assert!((2 << 20..=8 << 20).contains(&in_flight), "{in_flight}");
}

#[test]
fn a_timeout_resets_the_window() {
    let mut window = Window::default();
    window.answered(BYTES_MAX, BYTES_MIN, REPLY_PROMPT);
    assert!(window.has_capacity(1, BYTES_MAX - 1));
    assert!(!window.has_capacity(1, BYTES_MAX));
    assert!(!window.has_capacity(REQUESTS_MAX, 0));
    window.timed_out();
    assert!(!window.has_capacity(1, BYTES_MIN));
}

#[test]
fn a_deadline_that_has_passed_doubles_the_next_ones_until_replies_are_quick() {
    let usual = Duration::from_secs(3);
    let mut window = Window::default();
    for seconds in [3, 6, 12, 24, 48, 48] {
        assert_eq!(window.deadline(usual), Duration::from_secs(seconds));
        window.timed_out();
    }
    window.answered(1, 1, 2 * REPLY_MAX);
    assert_eq!(window.deadline(usual), Duration::from_secs(48));
    window.answered(1, 1, REPLY_MAX);
    assert_eq!(window.deadline(usual), usual);
}
