use std::assert_matches;
use std::path::Path;
use std::sync::Arc;

use super::*;
use crate::database::tests::shorthand::ENOSPC;
use crate::disk::vfs::{Fault, FaultFs, FaultOperation, FaultRule, MemFs, Vfs};
use crate::golden;
use crate::tables::catalog::tests::fixture::{Fixture, flush, merge, state};
use crate::tables::pinned::PinnedVersion;

pub(crate) fn folder(disk: &MemFs) -> BackupFolder {
    BackupFolder::new(Arc::new(disk.clone()), Path::new("/backup"))
}

fn backup_of(pinned: &PinnedVersion) -> Backup {
    Backup {
        owner: [9; 16],
        taken: WallMillis::new(1_800_000_000_000),
        revision: 65_536,
        description: pinned.description(),
    }
}

/// Copies the missing files and returns their number.
pub(crate) fn back_up(pinned: &PinnedVersion, folder: &BackupFolder) -> Result<usize, BackupError> {
    let _lock = folder.prepare()?;
    pinned.try_description()?;
    let backup = backup_of(pinned);
    let mut copied = 0;
    for (number, file) in backup.files().unwrap().iter().enumerate() {
        if folder.has(file)? {
            continue;
        }
        let mut copy = folder.copy(file)?;
        let piece_bytes = index(file.bytes / 7).max(100);
        while copy.written() < file.bytes {
            copy.write(&pinned.read(number, copy.written(), piece_bytes)?)?;
        }
        copy.finish()?;
        copied += 1;
    }
    folder.seal(&backup)?;
    Ok(copied)
}

fn count(disk: &MemFs, ending: &str) -> usize {
    let names = disk.list(Path::new("/backup")).unwrap();
    let names = names.iter().map(Path::new);
    names
        .filter(|name| name.extension().is_some_and(|found| found == ending))
        .count()
}

#[test]
fn a_later_backup_copies_what_is_new_and_removes_what_is_not_needed() {
    let (_fixture, catalog) = Fixture::opened();
    flush(&catalog, &["a", "b"], 1);
    let first = PinnedVersion::new(flush(&catalog, &["c"], 2));
    let disk = MemFs::new();
    let folder = folder(&disk);
    assert_eq!(back_up(&first, &folder).unwrap(), 2);
    assert_eq!(folder.verify().unwrap(), backup_of(&first));
    assert_eq!(back_up(&first, &folder).unwrap(), 0);

    let second = PinnedVersion::new(flush(&catalog, &["d"], 3));
    assert_eq!(back_up(&second, &folder).unwrap(), 1);
    assert_eq!(folder.verify().unwrap(), backup_of(&second));

    merge(&catalog, &["a"], 3, 6);
    let merged = PinnedVersion::new(state(&catalog));
    back_up(&merged, &folder).unwrap();
    assert_eq!(count(&disk, "sst"), merged.file_count());
    assert_eq!(folder.verify().unwrap(), backup_of(&merged));
}

#[test]
fn an_interrupted_backup_keeps_the_previous_one() {
    let (_fixture, catalog) = Fixture::opened();
    let first = PinnedVersion::new(flush(&catalog, &["a"], 1));
    let disk = MemFs::new();
    back_up(&first, &folder(&disk)).unwrap();
    let second = PinnedVersion::new(flush(&catalog, &["b"], 2));
    for (number, operation) in [
        (0, FaultOperation::Write),
        (1, FaultOperation::Write),
        (0, FaultOperation::Sync),
        (1, FaultOperation::Sync),
    ] {
        let full = FaultFs::new(Arc::new(disk.clone()));
        full.fail_after(operation, "*", number, ENOSPC);
        let broken = BackupFolder::new(Arc::new(full), Path::new("/backup"));
        let error = back_up(&second, &broken).unwrap_err();
        assert_matches!(error, BackupError::Io { .. });
        assert_eq!(folder(&disk).verify().unwrap(), backup_of(&first));
    }
    back_up(&second, &folder(&disk)).unwrap();
    assert_eq!(folder(&disk).verify().unwrap(), backup_of(&second));
    assert_eq!(count(&disk, "part"), 0);
}

#[test]
fn a_backup_that_reuses_file_names_leaves_one_complete_backup_wherever_it_fails() {
    let [first, second] = [["a", "b"], ["c", "d"]].map(|keys| {
        let catalog = Fixture::new(MemFs::new()).open().unwrap();
        flush(&catalog, &keys[..1], 1);
        PinnedVersion::new(flush(&catalog, &keys[1..], 2))
    });
    let [old, new] = [&first, &second].map(|pinned| backup_of(pinned).files().unwrap());
    assert!(old[0].name == new[0].name && old[0] != new[0]);
    let mut found = Vec::new();
    for skip in 0.. {
        let disk = MemFs::new();
        back_up(&first, &folder(&disk)).unwrap();
        let failing = FaultFs::new(Arc::new(disk.clone()));
        failing.add(FaultRule::once(None, skip, Fault::Errno(ENOSPC)));
        let broken = BackupFolder::new(Arc::new(failing), Path::new("/backup"));
        if back_up(&second, &broken).is_ok() {
            break;
        }
        let backup = folder(&disk).verify().unwrap();
        let view = folder(&disk).view(&backup).unwrap();
        found.push(view.get(b"c").unwrap().is_some());
        back_up(&second, &folder(&disk)).unwrap();
        assert_eq!(folder(&disk).verify().unwrap(), backup_of(&second));
        assert_eq!([count(&disk, "sst"), count(&disk, "new")], [2, 0]);
    }
    found.dedup();
    assert_eq!(found, [false, true], "the earlier backup, then the new one");
}

#[test]
fn damage_is_named() {
    let (_fixture, catalog) = Fixture::opened();
    let pinned = PinnedVersion::new(flush(&catalog, &["a"], 1));
    let file = backup_of(&pinned).files().unwrap().remove(0);
    let path = Path::new("/backup").join(&file.name);
    let disk = MemFs::new();
    back_up(&pinned, &folder(&disk)).unwrap();

    disk.flip(&path, 20);
    let error = folder(&disk).verify().unwrap_err();
    assert_matches!(&error, BackupError::Damaged { path: named, .. } if *named == path);
    assert_eq!(back_up(&pinned, &folder(&disk)).unwrap(), 1);
    folder(&disk).verify().expect("the file was copied again");
    disk.remove(&path).unwrap();
    let error = folder(&disk).verify().unwrap_err();
    assert!(error.to_string().contains("it is missing"), "{error}");
}

#[test]
fn a_backup_is_read_in_place() {
    let (_fixture, catalog) = Fixture::opened();
    flush(&catalog, &["a"], 1);
    let pinned = PinnedVersion::new(flush(&catalog, &["b"], 2));
    let folder = folder(&MemFs::new());
    assert!(folder.view(&backup_of(&pinned)).is_err());
    back_up(&pinned, &folder).unwrap();
    let view = folder.view(&backup_of(&pinned)).unwrap();
    let found = [b"a", b"b", b"c"].map(|key| view.get(key).unwrap().is_some());
    assert_eq!(found, [true, true, false]);
}

#[test]
fn a_copy_with_other_bytes_does_not_get_the_name() {
    let (_fixture, catalog) = Fixture::opened();
    let pinned = PinnedVersion::new(flush(&catalog, &["a"], 1));
    let file = backup_of(&pinned).files().unwrap().remove(0);
    let disk = MemFs::new();
    let folder = folder(&disk);
    let _lock = folder.prepare().unwrap();
    let busy = folder.prepare().map(drop).unwrap_err();
    assert_matches!(busy, BackupError::Busy(_));
    let mut copy = folder.copy(&file).unwrap();
    copy.write(&vec![0; usize::try_from(file.bytes).unwrap()])
        .unwrap();
    let error = copy.finish().unwrap_err();
    assert_matches!(error, BackupError::Damaged { .. });
    assert!(!folder.has(&file).unwrap());
}

#[test]
fn other_directories_are_left_alone() {
    let disk = MemFs::new();
    disk.create_dir_all(Path::new("/backup")).unwrap();
    let error = folder(&disk).read().unwrap_err();
    assert_matches!(error, BackupError::Missing(_));
    for name in ["thesis.txt", "000012.sst", "export-01.sst", "a.sst.part"] {
        let path = Path::new("/backup").join(name);
        disk.create(&path).unwrap();
        let error = folder(&disk).prepare().map(drop).unwrap_err();
        assert_matches!(error, BackupError::Foreign(_));
        disk.remove(&path).unwrap();
    }
}

#[test]
fn the_golden_backup_is_written_and_read() {
    let backup = Backup {
        owner: [9; 16],
        taken: WallMillis::new(1_800_000_000_000),
        revision: 65_536,
        description: golden::load("description.bin").into(),
    };
    golden::check("backup.bin", &backup.encode());
    let bytes = golden::load("backup.bin");
    assert_eq!(Backup::decode(&bytes), Ok(backup));
    for length in 0..bytes.len() {
        Backup::decode(&bytes[..length]).unwrap_err();
    }
    for position in 0..bytes.len() {
        let mut wrong = bytes.clone();
        wrong[position] ^= 1;
        Backup::decode(&wrong).unwrap_err();
    }
}

#[test]
fn the_parents_of_a_new_folder_are_synced() {
    for parent in ["outer", "inner"] {
        let faults = FaultFs::over(MemFs::new());
        faults.fail_times(FaultOperation::Sync, parent, 1, ENOSPC);
        let folder = BackupFolder::new(Arc::new(faults), Path::new("/outer/inner/backup"));
        assert!(folder.prepare().is_err(), "{parent}");
    }
}
