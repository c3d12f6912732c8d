//! Damaged stores: reads, the open, scrubbing, inspection and repair.

use super::super::copies::repairing;
use super::*;
use crate::database::inspect::Inspection;

const KEYS: u32 = 1_000;

/// A flushed store with an unflushed write above it.
fn filled(kind: KeyspaceKind, options: DatabaseOptions) -> Modelled {
    let mut fixture = Modelled::on(MemFs::new(), kind, options);
    fixture.put(0..KEYS, 0);
    fixture.flush();
    fixture.put(0..1, 1);
    fixture
}

/// Flips a bit in the value of key 500, and returns the name of the file.
fn damage_a_value(fixture: &Modelled) -> String {
    let (path, value) = (&fixture.stores()[0].0, &fixture.expected[&key(500)]);
    let offset = fixture.disk.offset_of(path, value);
    fixture.disk.flip(path, offset + 5);
    path.file_name().unwrap().to_string_lossy().into_owned()
}

#[test]
fn a_read_that_meets_damage_stops_the_database() {
    for (kind, is_walk) in KINDS
        .into_iter()
        .flat_map(|kind| [(kind, false), (kind, true)])
    {
        let fixture = filled(kind, uncached());
        let name = damage_a_value(&fixture);
        let error = if is_walk {
            fixture.keyspace.walk().find_map(Result::err)
        } else {
            fixture.keyspace.get(key(500)).err()
        };
        assert!(matches!(error, Some(StorageError::Corruption(_))), "{kind}");
        assert_eq!(fixture.database.damage().unwrap().file_name(), name);
        let written = fixture.keyspace.insert("new", "1");
        assert!(matches!(written, Err(StorageError::Damaged(_))));
    }
}

#[test]
fn scrubbing_finds_damage_that_nobody_reads() {
    let scrubbed = DatabaseOptions {
        scrub_interval: Some(Duration::from_secs(1)),
        ..options()
    };
    for kind in KINDS {
        let fixture = filled(kind, scrubbed.clone());
        let wait = || (0..200).for_each(|_| fixture.stage.idle());
        wait();
        assert!(fixture.metrics().scrub_passes > 0);
        assert_eq!(fixture.database.damage(), None);
        let name = damage_a_value(&fixture);
        wait();
        assert_eq!(fixture.database.damage().unwrap().file_name(), name);
    }
}

#[test]
fn a_store_that_is_missing_cut_off_foreign_or_newer_is_refused_by_name() {
    type Change = fn(&mut Vec<u8>);
    fn renew_checksum(bytes: &mut [u8], offset: usize) {
        bytes[offset] += 1;
        let check = crc32fast::hash(&bytes[..31]);
        bytes[31..35].copy_from_slice(&check.to_le_bytes());
    }
    let cases: [(Option<Change>, &str); 5] = [
        (None, "is missing"),
        (
            Some(|bytes| bytes.truncate(5_000)),
            "has 5000 bytes instead of",
        ),
        (Some(|bytes| bytes[9] ^= 1), "the header is damaged"),
        (Some(|bytes| renew_checksum(bytes, 23)), "another store"),
        (Some(|bytes| renew_checksum(bytes, 4)), "format version 2"),
    ];
    for kind in KINDS {
        let fixture = filled(kind, options());
        let path = &fixture.stores()[0].0;
        for (change, cause) in cases {
            let disk = fixture.disk.kill_clone();
            match change {
                Some(change) => disk.corrupt(path, change).unwrap(),
                None => disk.remove(path).unwrap(),
            }
            let text = Stage::new(Arc::new(disk)).open().unwrap_err().to_string();
            assert!(
                text.contains(path.to_str().unwrap()) && text.contains(cause),
                "{text}"
            );
        }
    }
}

#[test]
fn inspection_lists_and_verifies_stores() {
    for kind in KINDS {
        let fixture = filled(kind, options());
        fixture.database.close().unwrap();
        let inspection = Inspection::new(directory(), Arc::new(fixture.disk.clone())).unwrap();
        let verified = inspection.verify().unwrap();
        assert_eq!((verified.tables, verified.faults.len()), (1, 0));
        let name = damage_a_value(&fixture);
        assert!(inspection.verify().unwrap().faults[0].contains(&name));
        let mut lines = Vec::new();
        let emit = |line| {
            lines.push(line);
            Ok::<_, OpenError>(())
        };
        inspection.table(&name, emit).unwrap();
        assert!(lines[0].starts_with(&format!("{name} is a {kind} store in edition 1: 1000 ")));
        assert!(lines.contains(&"  key 000999 Put of 100 bytes".to_owned()));
        assert!(lines.iter().any(|line| line.contains("is corrupt at byte")));
    }
}

#[test]
fn a_repair_keeps_all_but_the_damaged_part_of_a_store() {
    for kind in KINDS {
        let fixture = filled(kind, options());
        fixture.database.close().unwrap();
        let whole = fixture.disk.kill_clone();
        let report = Database::repair(directory(), options(), &repairing(&whole)).unwrap();
        assert_eq!(report, Vec::<String>::new());
        assert!(reopened(whole, kind) == fixture.expected);

        let name = damage_a_value(&fixture);
        let report = Database::repair(directory(), options(), &repairing(&fixture.disk)).unwrap();
        let left = reopened(fixture.disk.crash_clone(&SeededRng::new(1)), kind);
        let saved = format!("{name}: {} of {KEYS} entries are saved", left.len());
        assert_eq!(report[1], saved);
        assert!(left.len() > 950 && !left.contains_key(&key(500)), "{kind}");
        assert!(
            left.iter()
                .all(|(key, value)| fixture.expected[key] == value)
        );
    }
}

#[test]
fn files_of_a_dropped_keyspace_are_not_missed() {
    for kind in [KeyspaceKind::Lsm, KeyspaceKind::Tree, KeyspaceKind::Hash] {
        let fixture = filled(kind, options());
        fixture.database.drop_keyspace("data").unwrap();
        fixture.stage.idle();
        let inspection = Inspection::new(directory(), Arc::new(fixture.disk.clone())).unwrap();
        assert_eq!(inspection.verify().unwrap().faults, Vec::<String>::new());
    }
}
