//! Every operation of the file system fails in turn.

use std::io;
use std::ops::Bound;

use super::*;
use crate::base::direction::Direction;
use crate::base::error::StorageError;
use crate::database::tests::shorthand::EIO;
use crate::disk::testing::failing;
use crate::disk::vfs::{FaultFs, FaultOperation};

#[track_caller]
fn check_is_eio(error: &SstableError) {
    let SstableError::Io { path, source, .. } = error else {
        panic!("{error} is not what the system said");
    };
    assert_eq!(*path, super::path(3));
    assert_eq!(source.raw_os_error(), Some(EIO));
}

#[test]
fn a_failed_write_or_sync_is_an_error() {
    // One value is synced before the end, and each is written on its own.
    let large: Vec<Version> = [9 << 20, 300_000, 300_000]
        .into_iter()
        .zip(0..)
        .map(|(bytes, number)| (vec![number], 1, Some(vec![number; bytes])))
        .collect();
    let options = SstableOptions {
        compression: Compression::None,
        ..SstableOptions::default()
    };
    let operations = [
        (FaultOperation::Create, 1),
        (FaultOperation::Write, 4),
        (FaultOperation::Sync, 2),
    ];
    for (operation, count) in operations {
        for skip in 0..=count {
            let faults = FaultFs::new(Arc::new(disk()));
            faults.add(failing(operation, skip, EIO));
            match write(&faults, 3, options, &large) {
                Err(error) => check_is_eio(&error),
                Ok(_) => assert_eq!(skip, count, "{operation:?} {skip} did not matter"),
            }
        }
    }
}

#[test]
fn a_failed_read_is_an_error_and_may_be_tried_again() {
    let faults = FaultFs::new(Arc::new(disk()));
    let summary = write(&faults, 3, small_options(), &small()).unwrap();
    for operation in [FaultOperation::Open, FaultOperation::Read] {
        for skip in 0.. {
            faults.clear();
            faults.add(failing(operation, skip, EIO));
            let read = open(&faults, &summary).and_then(|reader| all(&reader, 100));
            if let Ok(read) = read.inspect_err(check_is_eio) {
                assert_eq!(read, small());
                assert!(skip > 0);
                break;
            }
        }
    }
}

#[test]
fn a_failed_lookup_hides_no_key() {
    let faults = FaultFs::new(Arc::new(disk()));
    let summary = write(&faults, 3, small_options(), &small()).unwrap();
    let reader = open(&faults, &summary).unwrap();
    faults.add(failing(FaultOperation::Read, 0, EIO));
    let error = reader.get(b"key \x01", SequenceNumber::MAX).err().unwrap();
    check_is_eio(&error);
    let StorageError::Io(error) = StorageError::from(error) else {
        panic!("the reaction is another one");
    };
    assert_eq!(error.kind(), io::Error::from_raw_os_error(EIO).kind());
    assert!(error.to_string().contains("000003.sst"), "{error}");
    let again = reader.get(b"key \x01", SequenceNumber::MAX).unwrap();
    assert!(again.is_some());
}

#[test]
fn a_failed_scan_says_so_until_it_is_dropped() {
    let faults = FaultFs::new(Arc::new(disk()));
    let summary = write(&faults, 3, small_options(), &small()).unwrap();
    for direction in [Direction::Forward, Direction::Reverse] {
        let reader = open(&faults, &summary).unwrap();
        faults.add(failing(FaultOperation::Read, 2, EIO));
        let bounds = (Bound::Unbounded, Bound::Unbounded);
        let mut cursor = SstableCursor::new(reader, SequenceNumber::MAX, direction);
        let mut stops = 0;
        let error = loop {
            match cursor.advance(&bounds) {
                Ok(has_key) => assert!(has_key, "the scan ended early"),
                Err(error) => break error,
            }
            stops += 1;
        };
        assert!(stops > 0);
        check_is_eio(&error);
        check_is_eio(&cursor.advance(&bounds).err().unwrap());
        check_is_eio(&cursor.advance(&bounds).err().unwrap());
    }
}
