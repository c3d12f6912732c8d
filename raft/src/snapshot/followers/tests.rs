use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Wake;

use kelp_seams::ManualClock;

use super::*;

const SLOW: NodeId = NodeId::new(2);
const QUICK: NodeId = NodeId::new(3);

#[derive(Default)]
struct Wakes(AtomicUsize);

impl Wake for Wakes {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

fn at(index: u64) -> LogIndex {
    LogIndex::new(index)
}

#[test]
fn a_silent_or_disconnected_follower_is_not_tracked() {
    let clock = Arc::new(ManualClock::new());
    let followers = Followers::new(clock.clone());
    followers.acknowledged(SLOW, at(5));
    clock.advance(SILENCE_MAX / 2);
    followers.acknowledged(QUICK, at(9));
    assert_eq!(followers.answering(), [(SLOW, at(5)), (QUICK, at(9))]);
    clock.advance(SILENCE_MAX / 2);
    assert_eq!(followers.answering(), [(QUICK, at(9))]);
    followers.disconnected(QUICK);
    assert_eq!(followers.answering(), []);
}

#[test]
fn a_stream_ends_once_its_follower_needs_purgeable_entries() {
    let followers = Followers::new(Arc::new(ManualClock::new()));
    let count = Arc::new(Wakes::default());
    let waker = Waker::from(Arc::clone(&count));
    assert!(followers.may_stream(SLOW, at(5), &waker));
    assert!(followers.may_stream(QUICK, at(9), &waker));
    followers.keep_from(at(9));
    assert_eq!(count.0.load(Ordering::Relaxed), 2);
    assert!(!followers.may_stream(SLOW, at(8), &waker));
    assert!(followers.may_stream(QUICK, at(9), &waker));
    followers.keep_from(at(7));
    assert_eq!(count.0.load(Ordering::Relaxed), 2, "nothing has changed");
    assert!(
        !followers.may_stream(SLOW, at(8), &waker),
        "it never goes back"
    );
}
