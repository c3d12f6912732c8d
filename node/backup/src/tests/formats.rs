use std::path::Path;

use kelp_raft::{ArchivedEntries, ENTRY_REVISIONS, Until};
use kelp_state::shard::FIRST_SHARD;
use kelp_state::{ChainHash, ClusterId, Epoch, GroupId, Lineage, Revision};
use kelp_storage::Backup;
use kelp_storage::raft::{EntryTerm, LogEntry, LogIndex};
use proptest::prelude::*;

use crate::admission::check_relation;
use crate::note::Note;
use crate::segment::{self, Segment, SegmentName};
use crate::until::parse_until;
use crate::{Generation, GenerationName, Goal, History, RepositoryError, Target};

/// Returns the stored bytes. `KELP_UPDATE_GOLDEN` first stores `encoded`.
pub(super) fn golden(name: &str, encoded: &[u8]) -> Vec<u8> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("testdata/v1")
        .join(name);
    if std::env::var_os("KELP_UPDATE_GOLDEN").is_some() {
        std::fs::write(&path, encoded).unwrap();
    }
    std::fs::read(path).unwrap()
}

pub(super) fn generation() -> Generation {
    let backup = Backup::decode(include_bytes!("../../../../storage/testdata/v1/backup.bin"));
    Generation {
        backup: backup.unwrap(),
        history: History([(1, [1; 16]), (2, [2; 16])].into()),
    }
}

pub(super) fn entries(after: u64, payloads: Vec<Vec<u8>>) -> ArchivedEntries {
    let entry = |(index, payload): (u64, Vec<u8>)| LogEntry {
        index: LogIndex::new(index),
        term: EntryTerm { term: 3, leader: 2 },
        payload: payload.into(),
    };
    ArchivedEntries {
        after: Revision::new(after),
        entries: (5..).zip(payloads).map(entry).collect(),
        time_ms: 1_796_083_200_000,
        chain: Some(ChainHash::new(9)),
    }
}

#[test]
fn the_golden_files_are_read() {
    let stored = golden("generation.bin", &generation().encode());
    assert_eq!(stored, generation().encode());
    assert_eq!(Generation::decode(&stored), Ok(generation()));
    let mut segment = segment_of(entries(7, vec![vec![1; 40], vec![]]));
    let stored = golden("segment.bin", &segment.encode());
    assert_eq!(
        (Segment::decode(&stored), &stored),
        (Ok(segment.clone()), &segment.encode())
    );
    let epoch = Epoch {
        id: [5; 16],
        first: Revision::new(3),
        last: segment.archived.through(),
    };
    segment.history = Some((GroupId::new(2), epoch));
    assert_eq!(
        Segment::decode(&golden("segment_with_epoch.bin", &segment.encode())),
        Ok(segment.clone())
    );
    let note = Note {
        position: segment.position(GroupId::new(0)),
        time_ms: 9,
        is_archived: true,
    };
    assert_eq!(Note::decode(&golden("note.bin", &note.encode())), Ok(note));
}

fn segment_of(archived: ArchivedEntries) -> Segment {
    Segment {
        cluster: ClusterId::new([4; 16]),
        history: None,
        archived,
    }
}

#[test]
fn a_goal_is_a_revision_a_time_or_a_revision_for_each_shard() {
    let of_shard = |text: &str, shard| text.parse::<Goal>()?.of_shard(GroupId::new(shard));
    let revision = |number| Ok(Until::Revision(Revision::new(number)));
    assert_eq!(of_shard(" revision:17\r\n", 3), revision(17));
    assert_eq!(of_shard("0:65535, 2:131071", 2), revision(131_071));
    assert_eq!(of_shard("1970-01-01T00:00:01Z", 0), Ok(Until::Time(1_000)));
    for (wrong, cause) in [
        ("0:65535", "no revision of shard 1"),
        ("1:100,1:200", "twice"),
        ("14:05", "with its zone"),
        ("revision:", "neither"),
    ] {
        assert!(of_shard(wrong, 1).unwrap_err().contains(cause), "{wrong}");
    }
    let time = |text: &str| {
        text.parse::<Goal>()
            .unwrap()
            .time_within(1_800_000_000_500, 1_800_000_009_000)
    };
    assert_eq!(time("1800000000"), Some(1_800_000_000_000));
    assert_eq!(time("1800000001234"), Some(1_800_000_001_234));
    assert_eq!(
        [time("1800000010"), time("revision:1800000001")],
        [None, None]
    );
}

/// Checks that a state may follow `generation`, as far as the list of that shows.
fn check_next(
    generation: &Generation,
    cluster: ClusterId,
    revision: Revision,
    history: &History,
) -> Result<(), RepositoryError> {
    let own = generation.listed_position(FIRST_SHARD);
    let next = history.position(cluster, FIRST_SHARD, revision);
    check_relation(&own, Lineage::from(next).relate(&own))
}

#[test]
fn only_the_same_history_follows_a_generation() {
    let generation = generation();
    let (cluster, revision) = (
        ClusterId::new(generation.backup.owner),
        generation.backup.revision,
    );
    let check = |cluster, revision, directory| {
        let history = History([(1, [directory; 16]), (3, [3; 16])].into());
        let checked = check_next(&generation, cluster, Revision::new(revision), &history);
        checked.err().map_or_default(|error| error.to_string())
    };
    assert_eq!(check(cluster, revision, 1), "");
    assert!(check(cluster, revision + 1, 9).contains("on empty disks"));
    assert!(check(cluster, revision - 1, 1).contains("has lost data"));
    assert!(check(ClusterId::new([0xEE; 16]), revision, 1).contains("they are of cluster"));
}

#[test]
fn segments_may_overlap_but_a_gap_ends_them() {
    let name = |(after, through): (u64, u64)| SegmentName {
        through: Revision::new(through * ENTRY_REVISIONS),
        after: Revision::new(after * ENTRY_REVISIONS),
        time_ms: 0,
    };
    let all = [(0, 2), (1, 3), (3, 4), (2, 6), (7, 8)].map(name);
    assert_eq!(
        segment::chain(name((0, 2)).through, &all).collect::<Vec<_>>(),
        all[1..4]
    );
}

#[test]
fn targets_and_moments_are_read_as_people_write_them() {
    let shown = |text: &str| Target::parse(Path::new(text)).map(|target| target.to_string());
    assert_eq!(shown("S3://bucket//a/b/"), Ok("s3://bucket/a/b".to_owned()));
    assert_eq!(shown("./dir/s3://x"), Ok("./dir/s3://x".to_owned()));
    for wrong in [
        "s3://",
        "s3://key:secret@host/b",
        "s3://bucket/../b",
        "ftp://key:secret@host",
    ] {
        assert!(!shown(wrong).unwrap_err().contains("secret"));
    }
    for time in ["1970-01-01T01:00:01.5+01:00", "1970-01-01 00:00:01.500Z"] {
        assert_eq!(parse_until(time), Ok(Until::Time(1_500)));
    }
    assert_eq!(parse_until("17"), Ok(Until::Revision(Revision::new(17))));
    assert!(parse_until("2026-03-01T14:05:00").is_err());
}

#[test]
fn near_misses_of_a_bucket_are_told_from_directories() {
    let is_near_miss = |text: &&str| {
        Target::parse(Path::new(text)).is_err_and(|cause| cause.contains("./ before a directory"))
    };
    let mistyped = [
        "s3:/b/p",
        "S3:b/p",
        "s3//b/p",
        "s3;//b/p",
        "s3:\\\\b\\p",
        "s3:https://host/b",
        "git+ssh://host/b",
        "gs:/b",
        "arn:aws:s3:::b",
        "b.s3.amazonaws.com/p",
        "\"s3://b/p\"",
        "'s3://b/p'",
        "“s3://b/p”",
        " s3://b/p",
        "\u{feff}s3://b/p",
        "\"/backups\"",
        "\\\"s3://b/p\\\"",
        "/mnt/s3://b/p",
        "s3.//b/p",
        "s3\\\\b",
        "oss:/b",
        "localhost:9000/b",
        "storage.googleapis.com/b",
        "s3.us-west-004.backblazeb2.com/b",
        "$BUCKET/p",
        "{{ bucket }}/p",
    ];
    assert_eq!(mistyped.iter().find(|text| !is_near_miss(text)), None);
    let meant = [
        "s3://b12/p",
        "./s3:b",
        "./s3://b",
        "kelp-14:05/b",
        "/mnt/s3:/b",
        "//mnt/b",
        "s3/b",
        "s3",
        "kelp-2026-03-01T14:05:00",
        "İ//b",
        "",
    ];
    assert_eq!(meant.into_iter().find(is_near_miss), None);
}

#[test]
fn a_generation_lists_all_nodes_and_others_do_not_continue_it() {
    let mut generation = generation();
    generation.history = History((1..=300).map(|node| (node * 100, [1; 16])).collect());
    let decoded = Generation::decode(&generation.encode()).unwrap();
    assert_eq!(decoded, generation);
    let (cluster, revision) = (
        ClusterId::new(decoded.backup.owner),
        decoded.name().revision,
    );
    let check = |node, id| {
        check_next(
            &decoded,
            cluster,
            revision,
            &History([(node, [id; 16])].into()),
        )
    };
    check(30_000, 1).unwrap();
    check(30_000, 2).unwrap_err();
    check(1, 1).unwrap_err();
}

proptest! {
    #[test]
    fn a_segment_reads_back_and_no_changed_byte_passes(
        after in 0..u64::MAX / 2,
        payloads in prop::collection::vec(any::<Vec<u8>>(), 1..5),
        at: prop::sample::Index,
    ) {
        let segment = segment_of(entries(after, payloads));
        let name = SegmentName::of(&segment.archived);
        prop_assert_eq!(SegmentName::parse(&name.to_string()), Some(name));
        let mut bytes = segment.encode();
        prop_assert_eq!(Segment::decode(&bytes), Ok(segment));
        *at.get_mut(&mut bytes) ^= 0x40;
        prop_assert!(Segment::decode(&bytes).is_err());
        crate::fuzz(&bytes);
    }

    #[test]
    fn only_the_own_spelling_of_a_name_is_taken(name in "[0-9+]{1,21}-[0-9]{1,3}\\.gen") {
        let parsed = GenerationName::parse(&name);
        prop_assert!(parsed.is_none_or(|parsed| parsed.to_string() == name));
    }
}
