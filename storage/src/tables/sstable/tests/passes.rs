//! What a compaction saves when it reads and writes whole tables.

use kelp_seams::{Rng, SeededRng};

use super::*;
use crate::database::tests::shorthand::EIO;
use crate::disk::testing::failing;
use crate::disk::vfs::{FaultFs, FaultOperation};

/// 400 values that fill a block each. The chosen ones do not compress.
fn blocks(is_random: impl Fn(u16) -> bool) -> Vec<Version> {
    let random = SeededRng::new(1);
    let version = |number: u16| {
        let mut value = vec![0; 4_000];
        if is_random(number) {
            random.fill(&mut value);
        }
        (number.to_be_bytes().to_vec(), 1, Some(value))
    };
    (0..400).map(version).collect()
}

#[test]
fn a_pass_reads_many_blocks_at_once_also_between_cached_ones() {
    let (faults, versions) = (FaultFs::new(Arc::new(disk())), blocks(|_| true));
    let summary = write(&faults, 3, SstableOptions::default(), &versions).unwrap();
    let reader = open(&faults, &summary).unwrap();
    for (key, ..) in versions.iter().step_by(5) {
        reader.get(key, SequenceNumber::new(1)).unwrap();
    }
    faults.add(failing(FaultOperation::Read, 25, EIO));
    let mut cursor = EntryCursor::reading_ahead(reader);
    cursor.seek_first().unwrap();
    for version in versions {
        assert_eq!(current(&cursor), Some(version));
        cursor.next().unwrap();
    }
    assert_eq!(current(&cursor), None);
}

#[test]
fn compression_pauses_only_after_many_failures_and_resumes() {
    let raw_count = |is_random: fn(u16) -> bool| {
        let versions = blocks(is_random);
        let reader = build(SstableOptions::default(), &versions);
        assert_eq!(all(&reader, 400).unwrap(), versions);
        reader.bytes() / 4_000
    };
    let scattered = raw_count(|number| number < 396 && number % 2 == 0);
    let together = raw_count(|number| number < 198);
    assert!(scattered < 210, "{scattered}");
    assert!(
        (scattered + 1..scattered + 8).contains(&together),
        "{together}"
    );
}
