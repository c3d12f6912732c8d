use super::*;

#[test]
fn manual_clock_moves_only_when_advanced() {
    let clock = ManualClock::new();
    clock.advance(Duration::from_micros(700));
    clock.advance(Duration::from_micros(700));
    assert_eq!(clock.monotonic(), Monotonic::from_nanos(1_400_000));
    assert_eq!(clock.wall(), WallMillis::new(1));
    clock.set_wall(WallMillis::new(9));
    assert_eq!(clock.wall().get(), 9);
}

#[test]
fn distance_to_a_later_point_is_zero() {
    let early = Monotonic::from_nanos(5);
    let late = early + Duration::from_nanos(7);
    assert_eq!(
        late.saturating_duration_since(early),
        Duration::from_nanos(7)
    );
    assert_eq!(early.saturating_duration_since(late), Duration::ZERO);
    assert_eq!(early + Duration::MAX, Monotonic::from_nanos(u64::MAX));
}

#[test]
fn system_clock_does_not_go_back() {
    let clock = SystemClock::new();
    let first = clock.monotonic();
    assert!(clock.monotonic() >= first);
    assert!(clock.wall().get() > 0);
}

#[test]
fn boottime_counts_what_the_machine_slept() {
    let clock = ManualClock::new();
    clock.advance(Duration::from_secs(1));
    clock.suspend(Duration::from_secs(5));
    assert_eq!(clock.monotonic(), Monotonic::from_nanos(1_000_000_000));
    assert_eq!(
        (clock.boottime().as_millis(), clock.wall().get()),
        (6_000, 6_000)
    );
}

#[test]
#[cfg(unix)]
fn processes_of_one_machine_share_boottime() {
    let (first, second) = (SystemClock::new(), SystemClock::new());
    assert_eq!(first.machine_boot(), second.machine_boot());
    assert_eq!(first.machine_boot().is_none(), system::is_portable());
    let early = first.boottime();
    assert!(early > Boottime::default() && second.boottime() >= early);
}

#[test]
fn the_name_of_a_machine_boot_is_read_as_linux_writes_it() {
    let name = "00010203-0405-0607-0809-0a0b0c0d0eff\n";
    let bytes = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 255];
    let usual = Some(MachineBoot::new(bytes));
    assert_eq!(MachineBoot::parse(name, ""), usual);
    let offsets = |seconds: i64| {
        format!("monotonic           5         0\nboottime   {seconds:>10}         0\n")
    };
    assert_eq!(MachineBoot::parse(name, &offsets(0)), usual);
    let shifted = [-1, 1, 172_800].map(|seconds| MachineBoot::parse(name, &offsets(seconds)));
    assert!(shifted.iter().all(|name| name.is_some() && *name != usual));
    assert!(shifted[0] != shifted[1] && shifted[1] != shifted[2]);
    for wrong in ["", "0001", "+0010203-0405-0607-0809-0a0b0c0d0eff"] {
        assert_eq!(MachineBoot::parse(wrong, ""), None, "{wrong}");
    }
}
