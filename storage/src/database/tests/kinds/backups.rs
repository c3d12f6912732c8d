//! Backups of stores, and their restore.

use super::*;
use crate::crash_driver::Crashes;
use crate::database::backup::tests::{back_up, folder};
use crate::database::backup::{BackupError, BackupFolder};

/// A store with free pages, a large value and one that expires.
fn source(kind: KeyspaceKind) -> Modelled {
    let mut fixture = Modelled::new(kind);
    fixture.change(900..901, |_| Some(vec![9; 20_000].into()));
    fixture
        .insert_with_ttl("brief", "1", Duration::from_mins(1))
        .unwrap();
    fixture.expected.insert("brief".into(), "1".into());
    for round in 0..2 {
        fixture.put(0..150, round);
        fixture.flush();
    }
    fixture
}

fn contents(folder: &BackupFolder, kind: KeyspaceKind) -> Rows {
    rows_of(&folder.view(&folder.verify().unwrap()).unwrap(), kind)
}

fn restore(folder: &BackupFolder, target: &Modelled) -> Result<(), BackupError> {
    let staged = folder.stage(&folder.read()?, &target.database, target)?;
    let (sender, installed) = std::sync::mpsc::channel();
    target.install(staged, Box::new(move |result| sender.send(result).unwrap()));
    target.stage.idle();
    Ok(installed.try_recv().unwrap()?)
}

#[test]
fn a_backup_has_the_pinned_state_while_flushes_and_a_rewrite_continue() {
    for kind in KINDS {
        let (mut fixture, folder) = (source(kind), folder(&MemFs::new()));
        let (pinned, expected) = (fixture.pin(), fixture.expected.clone());
        let image = pinned.read(0, 0, usize::MAX).unwrap();
        assert_eq!(
            (pinned.file_count(), pinned.bytes()),
            (1, image.len() as u64)
        );
        for round in 2..8 {
            fixture.put(0..150 + round, round);
            if round == 5 {
                fixture.begin_rewrite();
            }
            fixture.keyspace.flush();
            while fixture.stage.executor.step_one() {
                assert!(pinned.read(0, 0, usize::MAX).unwrap() == image);
            }
        }
        assert!(pinned.version().store().unwrap().is_dead());
        back_up(&pinned, &folder).unwrap();
        assert!(pinned.read(0, u64::MAX, 1).unwrap().is_empty());
        drop(pinned);
        assert!(contents(&folder, kind) == expected);
        // Into the same keyspace, over unflushed writes and a rewrite.
        fixture.put(500..510, 0);
        fixture.begin_rewrite();
        restore(&folder, &fixture).unwrap();
        fixture.expected = expected;
        fixture.check();
        assert_eq!(fixture.stores().len(), 1);
        fixture.stage.pass(Duration::from_mins(2));
        assert_eq!(fixture.get("brief").unwrap(), None);
    }
}

#[test]
fn only_a_changed_store_is_copied_again_and_an_empty_keyspace_has_no_file() {
    for kind in KINDS {
        let (fixture, disk) = (source(kind), MemFs::new());
        assert_eq!(back_up(&fixture.pin(), &folder(&disk)).unwrap(), 1);
        let fixture = fixture.reopened();
        assert_eq!(back_up(&fixture.pin(), &folder(&disk)).unwrap(), 0);
        fixture.clear().unwrap();
        back_up(&fixture.pin(), &folder(&disk)).unwrap();
        assert_eq!(stores_on(&disk), []);
        let target = source(kind);
        restore(&folder(&disk), &target).unwrap();
        assert!(target.is_empty().unwrap() && target.stores().is_empty());
    }
}

#[test]
fn a_fault_at_each_operation_and_a_crash_at_each_sync_leave_one_complete_backup() {
    for kind in KINDS {
        for skip in 0.. {
            let mut fixture = source(kind);
            let failing = BackupFolder::new(Arc::new(fixture.faults.clone()), Path::new("/backup"));
            back_up(&fixture.pin(), &failing).unwrap();
            let earlier = fixture.expected.clone();
            fixture.put(100..200, 2);
            fixture.flush();
            let (pinned, later) = (fixture.pin(), fixture.expected.clone());
            fixture.put(0..200, 3);
            fixture.flush();
            fixture.begin_rewrite();
            fixture
                .faults
                .add(FaultRule::once(None, skip, Fault::Errno(EIO)));
            let (made, images) = Crashes::POWER_CUT_AND_KILL
                .during(&fixture.disk, skip, || back_up(&pinned, &failing));
            fixture.faults.clear();
            for disk in images.iter().chain([&fixture.disk]) {
                let found = contents(&folder(disk), kind);
                assert!(found == earlier || found == later, "{kind} {skip}");
            }
            fixture.flush();
            fixture.check();
            back_up(&pinned, &failing).unwrap();
            assert!(contents(&failing, kind) == later);
            if made.is_ok() {
                assert!(skip > 20, "{skip}");
                break;
            }
        }
    }
}

#[test]
fn a_restore_is_atomic_with_a_fault_at_each_operation_and_a_crash_at_each_sync() {
    for kind in KINDS {
        let (source, folder) = (source(kind), folder(&MemFs::new()));
        back_up(&source.pin(), &folder).unwrap();
        let target = || {
            let mut target = Modelled::new(kind);
            target.put(140..160, 7);
            target.flush();
            target
        };
        check_atomic(target, &source.expected, |target| {
            restore(&folder, target).is_ok()
        });
    }
}

#[test]
fn damage_enters_no_backup_and_no_restore() {
    for (kind, text) in KINDS
        .into_iter()
        .flat_map(|own| [(own, b"KSTO"), (own, &[9; 4])])
    {
        let (fixture, disk) = (source(kind), MemFs::new());
        back_up(&fixture.pin(), &folder(&disk)).unwrap();
        for disk in [&disk, &fixture.disk] {
            let path = &stores_on(disk)[0].0;
            disk.flip(path, disk.offset_of(path, text));
        }
        let refused = fixture.pin().try_description();
        assert!(matches!(refused, Err(StorageError::Corruption(_))));
        let target = Modelled::new(kind);
        let staged = target.database.stage(&target, &fixture.pin().description());
        assert!(matches!(staged, Err(StorageError::BadDescription { .. })));
        let refused = restore(&folder(&disk), &target);
        assert!(matches!(refused, Err(BackupError::Damaged { .. })));
        target.run();
        assert!(target.stores().is_empty() && target.database.damage().is_none());
    }
}
