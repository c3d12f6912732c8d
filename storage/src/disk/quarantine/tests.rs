use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use kelp_seams::WallMillis;
use proptest::prelude::*;

use super::*;
use crate::base::damage::{Damage, DamageKind, Quarantine, Suspect};
use crate::base::error::{OpenError, StorageError};
use crate::database::tests::shorthand::{EIO, ENOSPC};
use crate::disk::testing::{directory, disk, failing, path_of, put_file};
use crate::disk::vfs::{FaultFs, FaultOperation, MemFs, Vfs};
use crate::golden;

fn damage() -> Damage {
    Damage {
        kind: DamageKind::Corrupt,
        path: path_of("000012.sst"),
        offset: 4096,
        fault: "a block does not match its check".to_owned(),
    }
}

fn marker() -> Quarantine {
    Quarantine::new(&damage(), WallMillis::new(1_796_083_200_000))
}

/// The outcome of an open.
#[derive(Debug, PartialEq)]
enum Outcome {
    Accepted,
    Refused,
    RefusedFor(Quarantine),
}

fn outcome(disk: &dyn Vfs) -> Outcome {
    match Quarantine::refuse(disk, directory()) {
        Ok(()) => Outcome::Accepted,
        Err(OpenError::Quarantined { quarantine, .. }) => {
            quarantine.map_or(Outcome::Refused, |found| Outcome::RefusedFor(*found))
        }
        Err(other) => panic!("{other}"),
    }
}

#[test]
fn a_marker_has_the_bytes_of_its_golden_file() {
    golden::check("QUARANTINE", &marker().encode());
    let bytes = golden::load("QUARANTINE");
    assert_eq!(Quarantine::decode(&bytes), Some(marker()));
}

proptest! {
    #[test]
    fn markers_survive_encoding(
        unreadable: bool,
        name in "[ -~]{1,300}",
        offset: u64,
        millis: u64,
        fault in any::<String>(),
    ) {
        let kind = if unreadable { DamageKind::Unreadable } else { DamageKind::Corrupt };
        let path = path_of(&name.replace('/', "_"));
        let damage = Damage { kind, path, offset, fault };
        let marker = Quarantine::new(&damage, WallMillis::new(millis));
        prop_assert_eq!(Quarantine::decode(&marker.encode()), Some(marker));
    }

    #[test]
    fn a_changed_marker_is_rejected(position: prop::sample::Index, bit in 0..8_u8) {
        let mut bytes = marker().encode();
        let position = position.index(bytes.len());
        bytes[position] ^= 1 << bit;
        prop_assert_eq!(Quarantine::decode(&bytes), None);
    }

    #[test]
    fn arbitrary_bytes_never_panic(bytes: Vec<u8>) {
        crate::fuzzing::quarantine(&bytes);
        crate::fuzzing::quarantine_resealed(&bytes);
    }
}

#[test]
fn a_marker_refuses_the_directory_and_the_first_one_stays() {
    let disk = disk();
    assert_eq!(outcome(&disk), Outcome::Accepted);
    marker().store(&disk, directory()).unwrap();
    assert_eq!(outcome(&disk), Outcome::RefusedFor(marker()));
    let later = Quarantine::new(&damage(), WallMillis::new(7));
    later.store(&disk, directory()).unwrap();
    assert_eq!(outcome(&disk), Outcome::RefusedFor(marker()));
}

#[test]
fn part_of_a_marker_refuses_as_well() {
    let whole = marker().encode();
    for length in [0, 1, 20, whole.len() - 1] {
        let disk = disk();
        put_file(&disk, &path_of("QUARANTINE"), &whole[..length]);
        assert_eq!(outcome(&disk), Outcome::Refused, "{length} bytes of it");
    }
    let disk = disk();
    marker().store(&disk, directory()).unwrap();
    let unreadable = FaultFs::new(Arc::new(disk));
    unreadable.add(failing(FaultOperation::Read, 0, EIO));
    assert_eq!(outcome(&unreadable), Outcome::Refused);
}

#[test]
fn a_marker_of_which_only_the_name_is_durable_refuses() {
    let disk = disk();
    let names: Arc<std::sync::Mutex<Vec<bool>>> = Arc::default();
    let seen = Arc::clone(&names);
    disk.on_sync(Arc::new(move |_, disk: &MemFs| {
        let present = disk.exists(&path_of("QUARANTINE")).unwrap();
        seen.lock().unwrap().push(present);
    }));
    let full = FaultFs::new(Arc::new(disk.clone()));
    full.add(failing(FaultOperation::Write, 0, ENOSPC));
    marker().store(&full, directory()).unwrap_err();
    assert_eq!(*names.lock().unwrap(), [true], "the name was synced first");
    assert_eq!(outcome(&disk), Outcome::Refused);
}

#[derive(Debug)]
struct FakeError(Option<Damage>);

impl Suspect for FakeError {
    fn damage(&self) -> Option<Damage> {
        self.0.clone()
    }
}

#[test]
fn only_what_fails_twice_is_damage() {
    let watch = DamageWatch::default();
    let mut looks = 0;
    let mut once = || {
        looks += 1;
        if looks == 1 {
            Err(FakeError(Some(damage())))
        } else {
            Ok(looks)
        }
    };
    assert_eq!(watch.read_twice(&mut once).unwrap(), 2);
    assert_eq!((watch.rereads(), watch.damage()), (1, None));
    let fail = |found: Option<Damage>| watch.read_twice(|| Err::<(), _>(FakeError(found.clone())));
    fail(None).unwrap_err();
    assert_eq!((watch.rereads(), watch.damage()), (1, None));
    fail(Some(damage())).unwrap_err();
    assert_eq!(watch.rereads(), 2);
    assert_eq!(watch.damage().map(|found| &**found), Some(&damage()));
}

#[test]
fn the_first_damage_stays_and_each_listener_runs_once() {
    let watch = DamageWatch::default();
    let heard = Arc::new(AtomicUsize::new(0));
    let listen = |watch: &DamageWatch| {
        let heard = Arc::clone(&heard);
        watch.on_damage(Box::new(move |found| {
            assert_eq!(*found, damage());
            heard.fetch_add(1, Ordering::SeqCst);
        }));
    };
    listen(&watch);
    watch.check().unwrap();
    watch.report(&damage());
    watch.report(&Damage {
        offset: 0,
        ..damage()
    });
    listen(&watch);
    assert_eq!(heard.load(Ordering::SeqCst), 2);
    assert!(matches!(watch.check(), Err(StorageError::Damaged(_))));
}

#[test]
fn transient_errors_are_not_damage() {
    use rustix::io::Errno;
    let unreadable =
        |error: Errno| Damage::unreadable("/data/000001.wal", 8, &error.into()).is_some();
    assert!([Errno::IO, Errno::BADMSG].into_iter().all(unreadable));
    #[cfg(target_os = "linux")]
    assert!(unreadable(Errno::UCLEAN));
    // On macOS, the last has the number that ENODATA has on Linux.
    let transient = [
        Errno::INTR,
        Errno::AGAIN,
        Errno::NOMEM,
        Errno::MFILE,
        Errno::NOSPC,
        Errno::DQUOT,
        Errno::CONNREFUSED,
    ];
    assert!(!transient.into_iter().any(unreadable));
}
