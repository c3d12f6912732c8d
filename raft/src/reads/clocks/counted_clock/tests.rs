use std::time::Duration;

use kelp_seams::{Boottime, MachineBoot, ManualClock, Monotonic, WallMillis};

use super::*;

const SECOND: u64 = 1_000;

fn stamp(millis: u64) -> StampMillis {
    StampMillis::new(millis)
}

/// A machine with a boot id.
struct Machine {
    time: ManualClock,
    boot: MachineBoot,
}

impl Machine {
    fn started(boot: u8) -> Arc<Self> {
        let (time, boot) = (ManualClock::new(), MachineBoot::new([boot; 16]));
        Arc::new(Self { time, boot })
    }

    fn count(self: &Arc<Self>) -> CountedClock {
        CountedClock::new(Arc::clone(self) as Arc<dyn Clock>)
    }

    fn pass(&self, seconds: u64) {
        self.time.advance(Duration::from_secs(seconds));
    }
}

impl Clock for Machine {
    fn monotonic(&self) -> Monotonic {
        self.time.monotonic()
    }

    fn boottime(&self) -> Boottime {
        self.time.boottime()
    }

    fn machine_boot(&self) -> Option<MachineBoot> {
        Some(self.boot)
    }

    fn wall(&self) -> WallMillis {
        self.time.wall()
    }
}

#[test]
fn it_counts_what_passes_and_not_what_the_wall_clock_says() {
    let machine = Machine::started(1);
    let counted = machine.count();
    assert_eq!(counted.now(stamp(7)), None);
    counted.start_at(stamp(100 * SECOND));
    machine.pass(5);
    machine.time.suspend(Duration::from_mins(1));
    for wall in [0, 3_600_000, u64::MAX / 2] {
        machine.time.set_wall(WallMillis::new(wall));
        assert_eq!(counted.now(stamp(0)), Some(stamp(165 * SECOND)));
    }
}

#[test]
fn it_is_never_behind_what_an_entry_has_shown() {
    let machine = Machine::started(1);
    let counted = machine.count();
    counted.start_at(stamp(SECOND));
    assert_eq!(counted.now(stamp(3 * SECOND)), Some(stamp(3 * SECOND)));
    machine.pass(1);
    assert_eq!(counted.now(stamp(0)), Some(stamp(4 * SECOND)));
}

#[test]
fn it_follows_the_leader_only_as_far_as_the_answer_proves_something() {
    for (own, shown, within, expected) in [
        (Some(100), 90, 20, 100),
        (Some(100), 100, 0, 100),
        (Some(100), 60, 20, 80),
        (Some(100), 150, 20, 150),
        (None, 150, 20, 150),
    ] {
        let counted = Machine::started(1).count();
        if let Some(own) = own {
            counted.start_at(stamp(own));
        }
        assert!(counted.follow(stamp(shown), within));
        let now = counted.now(stamp(0));
        assert_eq!(now, Some(stamp(expected)), "{own:?} {shown} {within}");
    }
}

/// A suspended process reads the reply only when it resumes.
#[test]
fn an_old_reply_is_ignored() {
    let machine = Machine::started(1);
    let counted = machine.count();
    let asked = counted.boottime_millis();
    machine.pass(3);
    counted.start_by_reply(stamp(150), asked);
    assert!(!counted.follow(stamp(150), 3_000));
    assert_eq!(counted.now(stamp(0)), None);
    counted.start_at(stamp(100));
    counted.follow(stamp(9_000), 3_000);
    assert_eq!(counted.now(stamp(0)), Some(stamp(100)));
}

#[test]
fn the_next_process_resumes_unless_the_machine_rebooted() {
    let machine = Machine::started(1);
    machine.pass(50);
    let counted = machine.count();
    assert_eq!(counted.machine_clock(), None);
    counted.start_at(stamp(20 * SECOND));
    let noted = counted.machine_clock().unwrap();
    machine.pass(10);
    machine.time.set_wall(WallMillis::new(1 << 50));
    let next = machine.count();
    assert!(next.resume(noted));
    assert_eq!(next.now(stamp(0)), Some(stamp(30 * SECOND)));
    counted.follow(stamp(7 * SECOND), 0);
    assert!(counted.resume(noted));
    assert_eq!(counted.now(stamp(0)), Some(stamp(7 * SECOND)));
    let other = Machine::started(2).count();
    assert!(!other.resume(noted));
    assert_eq!(other.now(stamp(0)), None);
}

#[test]
fn a_second_start_does_not_move_it() {
    let counted = Machine::started(1).count();
    for millis in [100, 50, 150] {
        counted.start_at(stamp(millis));
        assert_eq!(counted.now(stamp(0)), Some(stamp(100)));
    }
}
