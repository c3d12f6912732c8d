//! Golden files for the manifest and CURRENT.

use kelp_seams::WallMillis;

use super::super::current;
use super::*;
use crate::golden;
use crate::tables::catalog::CompactionStyle;

/// Checks that manifest `number` has the bytes of its golden file, and that this file is read.
fn check(number: FileNumber, state: &[Edit], edits: &[Edit]) {
    let Written { disk, bytes, ends } = write(number, state, edits);
    let end = *ends.last().unwrap();
    assert!(bytes[end..].iter().all(|byte| *byte == 0));
    let name = number.manifest_name();
    golden::check(&name, &bytes);
    put_file(&disk, &path_of(&name), &golden::load(&name));
    assert_eq!(read(&disk).unwrap(), [state, edits].concat());
}

#[test]
fn the_golden_manifest_is_written_and_read() {
    check(NUMBER, &state(), &edits());
}

#[test]
fn the_golden_current_is_written_and_read() {
    golden::check("CURRENT", &current::encode(NUMBER));
    assert_eq!(current::decode(&golden::load("CURRENT")), Some(NUMBER));
}

/// These records came later than the first golden file.
#[test]
fn golden_times_dropped_keyspaces_and_later_options_are_written_and_read() {
    let runs = KeyspaceOptions {
        is_logged: false,
        compaction: CompactionStyle::SizeTiered,
        block_bytes: 16 << 10,
        compressed: false,
        filter_bits_per_key: 0,
    };
    let logged_runs = KeyspaceOptions {
        is_logged: true,
        ..runs
    };
    let state = vec![
        next_number(5),
        Record::NextKeyspace(id(5)),
        Record::Time(WallMillis::new(1_700_000_000_000)),
        add_keyspace(1, "old", KeyspaceOptions::unlogged()),
        add_keyspace(2, "logged", KeyspaceOptions::default()),
        add_keyspace(3, "runs", runs),
        add_keyspace(4, "logged runs", logged_runs),
    ];
    let dropped = vec![
        Record::DropKeyspace(id(1)),
        Record::Time(WallMillis::new(1_700_000_000_001)),
    ];
    check(FileNumber::new(4), &[state], &[dropped]);
}
