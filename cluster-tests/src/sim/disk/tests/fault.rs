use super::*;

#[test]
fn faults_hit_the_files_and_operations_that_they_name_once_or_until_healed() {
    let fixture = Fixture::new(1);
    let (wal, table) = (
        fixture.durable("1.wal", b"x"),
        fixture.durable("1.sst", b"x"),
    );
    let before = fixture.trace.count();
    let mut fault = DiskFault::once(DiskFaultKind::Write, "*.wal");
    fault.skip = 1;
    fixture.disk.inject(fault);
    fixture
        .disk
        .inject(DiskFault::sticky(DiskFaultKind::Read, "*.sst"));
    wal.write_at(b"y", 0).unwrap();
    table.write_at(b"y", 0).unwrap();
    assert_eq!(errno(wal.write_at(b"z", 0)), Some(5));
    wal.write_at(b"z", 0).unwrap();
    wal.read_at(&mut [0], 0).unwrap();
    for _ in 0..2 {
        assert_eq!(errno(table.read_at(&mut [0], 0)), Some(5));
    }
    assert_eq!(fixture.trace.count(), before + 3, "hits are noted");
    let next = fixture.disk.killed();
    let table = next.open(&Fixture::at("1.sst")).unwrap();
    assert_eq!(
        errno(table.read_at(&mut [0], 0)),
        Some(5),
        "it is the drive's"
    );
    next.heal();
    table.read_at(&mut [0], 0).unwrap();
    let counters = next.counters();
    assert_eq!((counters.write_errors, counters.read_errors), (1, 3));
}

#[test]
fn a_failed_sync_leaves_its_writes_to_be_synced_and_a_lost_one_never_brings_them_to_the_disk() {
    for (kind, durable) in [
        (DiskFaultKind::Sync, &b"new"[..]),
        (DiskFaultKind::LostSync, &b"old"[..]),
    ] {
        for seed in 0..20 {
            let fixture = Fixture::new(seed);
            let file = fixture.durable("one", b"old");
            fixture.fail_once(kind, "*");
            file.write_at(b"new", 0).unwrap();
            assert_eq!(errno(file.sync_data()), Some(5));
            assert_eq!(content(&fixture.disk, "one").unwrap(), b"new");
            file.sync_data().unwrap();
            let killed = fixture.disk.killed();
            assert_eq!(content(&killed, "one").unwrap(), b"new");
            let next = killed.power_cut();
            assert_eq!(content(&next, "one").unwrap(), durable);
        }
    }
}

#[test]
fn a_lost_sync_takes_nothing_that_an_earlier_sync_in_flight_had() {
    for seed in 0..20 {
        let fixture = Fixture::new(seed);
        let file = fixture.durable("one", b"old");
        let io = fixture.disk.begin();
        write_new(&*file);
        file.write_at(b"NEW", 0).unwrap();
        fixture.fail_once(DiskFaultKind::LostSync, "*");
        assert_eq!(errno(file.sync_data()), Some(5));
        io.finish();
        let next = fixture.disk.power_cut();
        assert_eq!(content(&next, "one").unwrap(), b"new");
    }
}

#[test]
fn a_failed_sync_outside_a_batch_completes_the_syncs_in_flight() {
    for kind in [DiskFaultKind::Sync, DiskFaultKind::LostSync] {
        for seed in 0..20 {
            let fixture = Fixture::new(seed);
            let table = fixture.durable("table", b"old");
            let vote = fixture.durable("vote", b"old");
            let mut io = fixture.disk.begin();
            write_new(&*table);
            io.time();
            fixture.fail_once(kind, "vote");
            assert_eq!(errno(vote.sync_data()), Some(5));
            let next = fixture.disk.killed().power_cut();
            assert_eq!(content(&next, "table").unwrap(), b"new", "{kind:?} {seed}");
        }
    }
}

#[test]
fn a_full_disk_and_its_free_space_agree() {
    let fixture = Fixture::new(1);
    let disk = &fixture.disk;
    let file = fixture.durable("one", &[1; 600]);
    let free = || disk.free_space(Path::new(DIRECTORY)).unwrap();
    assert_eq!(disk.used_bytes(), 600);
    disk.set_capacity(Some(1_000));
    assert_eq!(free(), 400);
    file.write_at(&[2; 600], 0).unwrap();
    assert_eq!(free(), 400, "what is there is written over");
    file.allocate(900).unwrap();
    assert_eq!(free(), 100);
    assert_eq!(errno(file.allocate(1_001)), Some(28));
    assert_eq!(errno(file.set_len(1_001)), Some(28));
    assert_eq!(free(), 100);
    assert_eq!(errno(file.write_at(&[3; 200], 900)), Some(28));
    assert_eq!(free(), 0, "a part was written");
    assert_eq!(errno(disk.create(&Fixture::at("two"))), Some(28));
    file.set_len(500).unwrap();
    assert_eq!(free(), 500);
    disk.create(&Fixture::at("two")).unwrap();
    disk.remove(&Fixture::at("one")).unwrap();
    assert_eq!(free(), 1_000);
    disk.set_capacity(None);
    assert_eq!(free(), u64::MAX);
    assert_eq!(disk.counters().no_space_errors, 4);
}
