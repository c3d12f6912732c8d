//! Golden files for the manifest and CURRENT.

use kelp_seams::WallMillis;

use super::super::current;
use super::*;
use crate::golden;
use crate::tables::catalog::CompactionStyle;

#[test]
fn a_manifest_has_the_bytes_of_its_golden_file() {
    let (disk, ends) = written();
    // The rest of the file is zero.
    let bytes = bytes_of(&disk, "MANIFEST-000003");
    let end = *ends.last().unwrap();
    assert!(bytes[end..].iter().all(|byte| *byte == 0));
    golden::check("MANIFEST-000003", &bytes);
}

#[test]
fn current_has_the_bytes_of_its_golden_file() {
    golden::check("CURRENT", &current::encode(NUMBER));
}

#[test]
fn the_golden_manifest_is_read() {
    let disk = MemFs::new();
    disk.create_dir_all(directory()).unwrap();
    for name in ["CURRENT", "MANIFEST-000003"] {
        let file = disk.create(&directory().join(name)).unwrap();
        file.write_at(&golden::load(name), 0).unwrap();
    }
    assert_eq!(read(&disk).unwrap(), all());
}

/// The manifest of the records that came later than the first golden file.
const LATER: FileNumber = FileNumber::new(4);

/// The state, in which each keyspace has other options, and one edit.
fn later() -> [Edit; 2] {
    let add = |number, name: &str, options| Record::AddKeyspace {
        id: id(number),
        name: name.into(),
        options,
    };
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
        Record::NextNumber(FileNumber::new(5)),
        Record::NextKeyspace(id(5)),
        Record::Time(WallMillis::new(1_700_000_000_000)),
        add(1, "old", KeyspaceOptions::unlogged()),
        add(2, "logged", KeyspaceOptions::default()),
        add(3, "runs", runs),
        add(4, "logged runs", logged_runs),
    ];
    let dropped = vec![
        Record::DropKeyspace(id(1)),
        Record::Time(WallMillis::new(1_700_000_000_001)),
    ];
    [state, dropped]
}

#[test]
fn times_dropped_keyspaces_and_their_later_options_have_the_bytes_of_their_golden_file() {
    let disk = MemFs::new();
    disk.create_dir_all(directory()).unwrap();
    let mut writer = writer(&disk);
    let [state, dropped] = later();
    writer.roll(LATER, &[state], &[]).unwrap();
    writer.append(&dropped).unwrap();
    let name = LATER.manifest_name();
    golden::check(&name, &bytes_of(&disk, &name));
}

#[test]
fn the_later_golden_manifest_is_read() {
    let disk = MemFs::new();
    disk.create_dir_all(directory()).unwrap();
    let name = LATER.manifest_name();
    let files = [
        ("CURRENT", current::encode(LATER)),
        (name.as_str(), golden::load(&name)),
    ];
    for (name, bytes) in files {
        let file = disk.create(&directory().join(name)).unwrap();
        file.write_at(&bytes, 0).unwrap();
    }
    assert_eq!(read(&disk).unwrap(), later());
}
