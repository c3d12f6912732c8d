use super::*;

const SPEED: DiskSpeed = DiskSpeed {
    write: (Duration::from_millis(1), Duration::from_millis(1)),
    sync: (Duration::from_millis(4), Duration::from_millis(4)),
    ..DiskSpeed::INSTANT
};

/// A disk of [`SPEED`] with the durable file `one`, which holds `old`.
fn slow_disk(seed: u64) -> (Fixture, Arc<dyn VfsFile>) {
    let fixture = Fixture::new(seed);
    fixture.disk.set_speed(SPEED);
    let file = fixture.durable("one", b"old");
    (fixture, file)
}

fn took(millis: u64) -> IoTime {
    IoTime::Took(Duration::from_millis(millis))
}

#[test]
fn a_batch_takes_the_sum_of_its_operations_and_queues_behind_those_before() {
    let fixture = Fixture::new(1);
    fixture.disk.set_speed(SPEED);
    let file = fixture.durable("one", b"");
    let mut first = fixture.disk.begin();
    file.write_at(b"a", 0).unwrap();
    file.sync_data().unwrap();
    assert_eq!(first.time(), took(5));
    fixture.advance(2);
    let mut second = fixture.disk.begin();
    file.sync_data().unwrap();
    assert_eq!(second.time(), took(7));
    let mut idle = fixture.disk.begin();
    assert_eq!(idle.time(), took(0));
    fixture.advance(3);
    assert_eq!(first.time(), took(0));
    assert_eq!(second.time(), took(4));
}

#[test]
fn what_is_in_flight_survives_up_to_the_change_that_the_power_cut_found_at_work() {
    // Write, sync, rename, sync of the directory: they start at 0, 1, 5 and 6 ms.
    let cases: [(u64, bool, bool, bool, bool); 5] = [
        (0, true, true, false, true),
        (4, true, true, false, true),
        (5, false, true, true, true),
        (7, false, true, true, true),
        (11, false, true, true, true),
    ];
    for (millis, old_bytes, new_bytes, renamed, kept_name) in cases {
        let mut seen = BTreeSet::new();
        for seed in 0..100 {
            let (fixture, file) = slow_disk(seed);
            let _io = fixture.disk.begin();
            write_new(&*file);
            let (one, two) = (Fixture::at("one"), Fixture::at("two"));
            fixture.disk.rename(&one, &two).unwrap();
            fixture.disk.sync_dir(Path::new(DIRECTORY)).unwrap();
            fixture.advance(millis);
            let next = fixture.disk.power_cut();
            let (first, second) = (content(&next, "one"), content(&next, "two"));
            seen.insert((second.is_some(), first.or(second).unwrap()));
        }
        let mut expected = BTreeSet::new();
        for (name, name_seen) in [(false, kept_name), (true, renamed)] {
            for (bytes, bytes_seen) in [(b"old", old_bytes), (b"new", new_bytes)] {
                if name_seen && bytes_seen {
                    expected.insert((name, bytes.to_vec()));
                }
            }
        }
        assert_eq!(seen, expected, "after {millis} ms");
    }
}

#[test]
fn a_finished_batch_is_durable_whatever_the_clock_says() {
    for seed in 0..50 {
        let (fixture, file) = slow_disk(seed);
        let io = fixture.disk.begin();
        write_new(&*file);
        io.finish();
        let next = fixture.disk.power_cut();
        assert_eq!(content(&next, "one").unwrap(), b"new");
    }
}

#[test]
fn a_kill_discards_changes_that_had_not_started() {
    let (fixture, file) = slow_disk(1);
    let _io = fixture.disk.begin();
    write_new(&*file);
    file.write_at(b"newest", 0).unwrap();
    fixture.disk.create(&Fixture::at("two")).unwrap();
    fixture.advance(2);
    let next = fixture.disk.killed();
    assert_eq!(content(&next, "one").unwrap(), b"new");
    assert_eq!(content(&next, "two"), None);
}

#[test]
fn a_stalled_disk_lets_nothing_through_until_it_is_released() {
    let (fixture, file) = slow_disk(1);
    let mut before = fixture.disk.begin();
    write_new(&*file);
    assert_eq!(before.time(), took(5));
    fixture.disk.set_stalled(true);
    let woken = Arc::new(AtomicUsize::new(0));
    let inside = Arc::clone(&woken);
    fixture.disk.on_unstall(Box::new(move || {
        inside.fetch_add(1, Ordering::SeqCst);
    }));
    fixture.advance(1_000);
    assert_eq!(before.time(), IoTime::Stalled);
    let mut during = fixture.disk.begin();
    file.read_at(&mut [0], 0).unwrap();
    assert_eq!(during.time(), IoTime::Stalled);
    assert_eq!(woken.load(Ordering::SeqCst), 0);
    fixture.disk.set_stalled(false);
    assert_eq!(woken.load(Ordering::SeqCst), 1);
    assert_eq!(before.time(), took(0));
    assert_eq!(during.time(), took(0));
    let inside = Arc::clone(&woken);
    fixture.disk.on_unstall(Box::new(move || {
        inside.fetch_add(1, Ordering::SeqCst);
    }));
    assert_eq!(woken.load(Ordering::SeqCst), 2, "at once when not stalled");
    assert_eq!(fixture.disk.counters().stalls, 1);
}

#[test]
fn a_power_cut_during_a_stall_finds_one_change_at_work_and_none_after_it() {
    let mut seen = BTreeSet::new();
    for seed in 0..100 {
        let fixture = Fixture::new(seed);
        let file = fixture.durable("one", b"old");
        fixture.disk.set_stalled(true);
        let _io = fixture.disk.begin();
        write_new(&*file);
        fixture.advance(60_000);
        // The stall also affects the next process.
        let killed = fixture.disk.killed();
        let (one, two) = (Fixture::at("one"), Fixture::at("two"));
        let _io = killed.begin();
        killed.rename(&one, &two).unwrap();
        fixture.advance(60_000);
        let next = killed.power_cut();
        assert_eq!(content(&next, "two"), None);
        seen.insert(content(&next, "one").unwrap());
    }
    assert_eq!(seen, [b"old".to_vec()].into());
}

#[tokio::test(start_paused = true)]
async fn waiting_sleeps_and_outlasts_a_stall() {
    let (fixture, file) = slow_disk(1);
    let io = fixture.disk.begin();
    write_new(&*file);
    fixture.disk.set_stalled(true);
    let start = tokio::time::Instant::now();
    let disk = fixture.disk.clone();
    let release = async {
        tokio::time::sleep(Duration::from_millis(30)).await;
        disk.set_stalled(false);
    };
    tokio::join!(io.wait(), release);
    assert_eq!(start.elapsed(), Duration::from_millis(30));
    let io = fixture.disk.begin();
    file.sync_data().unwrap();
    io.wait().await;
    assert_eq!(start.elapsed(), Duration::from_millis(34));
}
