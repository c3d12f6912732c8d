use kelp_seams::SeededRng;

use super::*;
use crate::database::tests::shorthand::EIO;
use crate::disk::testing::{directory, disk, path_of};
use crate::disk::vfs::{Fault, FaultFs, FaultOperation, FaultRule};

fn durable(disk: &MemFs, name: &str, bytes: &[u8]) -> Arc<dyn VfsFile> {
    let file = disk.create(&path_of(name)).unwrap();
    file.write_at(bytes, 0).unwrap();
    file.sync_all().unwrap();
    disk.sync_dir(directory()).unwrap();
    file
}

fn text(disk: &MemFs, name: &str) -> Option<String> {
    disk.open(&path_of(name)).ok()?;
    Some(String::from_utf8_lossy(&disk.read_whole(&path_of(name))).into_owned())
}

/// The distinct outcomes of all crashes.
fn every_crash<T: Ord>(
    disk: &MemFs,
    before: u64,
    observe: impl Fn(&MemFs) -> T,
) -> (usize, BTreeSet<T>) {
    let mut crash = EveryCrash::new();
    let mut seen = BTreeSet::new();
    let mut count = 0;
    loop {
        seen.insert(observe(&disk.crash_before(before, &mut crash)));
        count += 1;
        if !crash.advance() {
            return (count, seen);
        }
    }
}

/// The distinct outcomes of many random crashes, sorted.
fn random_crashes(disk: &MemFs, observe: impl Fn(&MemFs) -> String) -> Vec<String> {
    let rng = SeededRng::new(1);
    let seen: BTreeSet<_> = (0..200).map(|_| observe(&disk.crash_clone(&rng))).collect();
    Vec::from_iter(seen)
}

#[test]
fn a_crash_keeps_what_was_synced_and_any_subset_of_the_rest() {
    let disk = disk();
    let file = durable(&disk, "one", &[b'a'; 1024]);
    file.write_at(&[b'b'; 1024], 0).unwrap();
    let seen = random_crashes(&disk, |disk| {
        let text = text(disk, "one").unwrap();
        assert_eq!(text.len(), 1024);
        assert_eq!(text[..512], text[..1].repeat(512), "sectors are whole");
        text[511..513].to_owned()
    });
    assert_eq!(seen, ["aa", "ab", "ba", "bb"]);
}

#[test]
fn a_crash_may_lose_length_and_names_until_they_are_synced() {
    let disk = disk();
    let file = disk.create(&path_of("old")).unwrap();
    file.sync_all().unwrap();
    let names = |disk: &MemFs| disk.list(directory()).unwrap().join(",");
    assert_eq!(random_crashes(&disk, names), ["", "old"]);
    disk.sync_dir(directory()).unwrap();
    disk.rename(&path_of("old"), &path_of("new")).unwrap();
    assert_eq!(random_crashes(&disk, names), ["new", "old"]);
    disk.sync_dir(directory()).unwrap();
    file.write_at(b"x", 0).unwrap();
    let length = |disk: &MemFs| disk.read_whole(&path_of("new")).len().to_string();
    assert_eq!(random_crashes(&disk, length), ["0", "1"]);
    file.sync_data().unwrap();
    assert_eq!(random_crashes(&disk, length), ["1"]);
}

#[test]
fn the_hook_sees_the_disk_before_each_sync() {
    let disk = disk();
    let seen = Arc::new(Mutex::new(Vec::new()));
    let inside = Arc::clone(&seen);
    disk.on_sync(Arc::new(move |ordinal, disk: &MemFs| {
        lock(&inside).push((ordinal, disk.list(directory()).unwrap().len()));
    }));
    durable(&disk, "one", b"");
    assert_eq!(*lock(&seen), [(0, 1), (1, 1)]);
    assert_eq!(disk.sync_count(), 2);
}

#[test]
fn a_kill_keeps_what_is_visible_and_makes_none_of_it_durable() {
    let disk = disk();
    let file = durable(&disk, "file", b"synced");
    file.write_at(b"writes", 0).unwrap();
    disk.rename(&path_of("file"), &path_of("other")).unwrap();
    let _held = disk.lock(&path_of("LOCK")).unwrap();
    let killed = disk.kill_clone();
    file.write_at(b"nobody", 0).unwrap();
    assert_eq!(text(&killed, "other").unwrap(), "writes");
    killed.lock(&path_of("LOCK")).unwrap();
    let seen = random_crashes(&killed, |disk| {
        let names = disk.list(directory()).unwrap();
        let name = names.iter().find(|name| *name != "LOCK").unwrap();
        format!("{name} {}", text(disk, name).unwrap())
    });
    let expected = ["file synced", "file writes", "other synced", "other writes"];
    assert_eq!(seen, expected);
}

#[test]
fn what_a_failed_sync_lost_stays_visible_and_only_writing_it_again_saves_it() {
    let disk = disk();
    let faults = FaultFs::over(disk.clone());
    let file = faults.create(&path_of("one")).unwrap();
    faults.sync_dir(directory()).unwrap();
    let lost = Fault::LostSync { errno: EIO };
    faults.add(FaultRule::once(Some(FaultOperation::Sync), 0, lost));
    file.write_at(b"lost", 0).unwrap();
    assert_eq!(file.sync_data().unwrap_err().raw_os_error(), Some(EIO));
    file.sync_data().unwrap();
    let content = |disk: &MemFs| text(disk, "one").unwrap();
    assert_eq!(content(&disk), "lost");
    assert_eq!(random_crashes(&disk, content), [""]);
    file.write_at(b"lost", 0).unwrap();
    file.sync_data().unwrap();
    assert_eq!(random_crashes(&disk, content), ["lost"]);
}

#[test]
fn every_crash_is_gone_through_once() {
    let disk = disk();
    let file = durable(&disk, "one", b"");
    // Choices: the growth; if it survives, two sectors; if the last is lost, the length.
    file.write_at(&[b'x'; 1_024], 0).unwrap();
    disk.create(&path_of("two")).unwrap();
    let (count, seen) = every_crash(&disk, u64::MAX, |disk| {
        let one = text(disk, "one").unwrap();
        let kept = [one.starts_with('x'), one.ends_with('x')];
        (one.len(), kept, text(disk, "two").is_some())
    });
    let lengths: BTreeSet<_> = seen
        .iter()
        .map(|(length, kept, _)| (*length, *kept))
        .collect();
    let expected = [
        (0, [false, false]),
        (512, [true, true]),
        (1_024, [false, false]),
        (1_024, [false, true]),
        (1_024, [true, false]),
        (1_024, [true, true]),
    ];
    assert_eq!(lengths, expected.into());
    assert_eq!(seen.len(), 12);
    // Outcomes: 1 without the growth, 2 with the last sector, 4 without it. Times 2 for the name.
    assert_eq!(count, 14);
    let (count, _) = every_crash(&disk.kill_clone(), u64::MAX, |_| ());
    assert_eq!(count, 14, "a kill makes nothing durable");
}

#[test]
fn a_crash_or_kill_before_a_change_knows_nothing_of_it() {
    let disk = disk();
    let file = durable(&disk, "one", b"a");
    let start = disk.position();
    file.write_at(b"b", 0).unwrap();
    let middle = disk.position();
    file.write_at(b"c", 0).unwrap();
    disk.rename(&path_of("one"), &path_of("two")).unwrap();
    assert_eq!(text(&disk.kill_before(start), "one").unwrap(), "a");
    assert_eq!(text(&disk.kill_before(middle), "one").unwrap(), "b");
    assert_eq!(text(&disk.kill_clone(), "two").unwrap(), "c");
    let found = |before| every_crash(&disk, before, |disk| text(disk, "one")).1;
    assert_eq!(found(start).len(), 1);
    assert_eq!(found(middle).len(), 2);
    assert_eq!(found(u64::MAX).len(), 4, "a, b, c, or renamed");
}

#[test]
fn a_sync_in_flight_makes_durable_what_was_changed_before_it_once_it_is_settled() {
    let disk = disk();
    let file = durable(&disk, "one", b"a");
    disk.hold_syncs(true);
    file.write_at(b"b", 0).unwrap();
    file.sync_data().unwrap();
    let middle = disk.position();
    file.write_at(b"c", 0).unwrap();
    disk.create(&path_of("two")).unwrap();
    disk.sync_dir(directory()).unwrap();
    let found = |disk: &MemFs| {
        let observe = |disk: &MemFs| {
            text(disk, "one").unwrap()
                + &text(disk, "two").map_or(String::new(), |_| "+".to_owned())
        };
        Vec::from_iter(every_crash(disk, u64::MAX, observe).1).join(" ")
    };
    assert_eq!(found(&disk), "a a+ b b+ c c+");
    disk.settle(middle);
    assert_eq!(found(&disk), "b b+ c c+");
    disk.settle(u64::MAX);
    assert_eq!(found(&disk), "b+ c+");
    disk.hold_syncs(false);
    file.sync_data().unwrap();
    assert_eq!(found(&disk), "c+");
}

#[test]
fn a_sync_that_is_not_held_ends_all_that_are_in_flight() {
    let disk = disk();
    let (one, two) = (durable(&disk, "one", b"a"), durable(&disk, "two", b"a"));
    disk.hold_syncs(true);
    one.write_at(b"b", 0).unwrap();
    one.sync_data().unwrap();
    disk.hold_syncs(false);
    two.sync_data().unwrap();
    let (_, seen) = every_crash(&disk, u64::MAX, |disk| text(disk, "one").unwrap());
    assert_eq!(seen, ["b".to_owned()].into());
}

#[test]
fn what_a_failed_sync_lost_stays_visible_and_is_durable_only_where_it_is_written_again() {
    let disk = disk();
    let file = durable(&disk, "one", b"aaaa");
    file.write_at(b"bbbbbb", 0).unwrap();
    disk.lose_dirty(&path_of("one")).unwrap();
    file.write_at(b"cc", 1).unwrap();
    file.sync_data().unwrap();
    for disk in [disk.clone(), disk.kill_clone()] {
        assert_eq!(text(&disk, "one").unwrap(), "bccbbb");
        let (_, seen) = every_crash(&disk, u64::MAX, |disk| text(disk, "one").unwrap());
        assert_eq!(seen, ["acca".to_owned()].into());
    }
    let start = disk.position();
    file.write_at(b"d", 0).unwrap();
    assert_eq!(text(&disk.kill_before(start), "one").unwrap(), "bccbbb");
    file.set_len(2).unwrap();
    file.sync_data().unwrap();
    file.set_len(3).unwrap();
    assert_eq!(text(&disk.kill_clone(), "one").unwrap(), "dc\0");
}

#[test]
fn overwritten_sectors_are_kept_and_only_durable_bytes_are_replaced() {
    let disk = disk();
    disk.keep_earlier_sectors(2);
    let file = durable(&disk, "one", b"first");
    for bytes in [b"other", b"third", b"forth"] {
        file.write_at(bytes, 0).unwrap();
        file.sync_data().unwrap();
    }
    let earlier = disk.earlier_sectors(&path_of("one")).unwrap();
    assert_eq!(earlier, [(0, b"other".to_vec()), (0, b"third".to_vec())]);
    file.write_at(b"!", 4).unwrap();
    let put = |offset, bytes: &[u8]| {
        disk.overwrite_durable(&path_of("one"), offset, bytes)
            .unwrap()
    };
    assert!(put(0, b"F") && !put(4, b"?") && !put(3, b"??") && !put(5, b"?"));
    assert_eq!(text(&disk, "one").unwrap(), "Fort!");
    assert_eq!(disk.durable_bytes(&path_of("one")).unwrap(), b"Forth");
    assert_eq!(disk.files(), [(path_of("one"), 5)]);
    assert_eq!(disk.used_bytes(), 5);
}
