//! Plans and retention, on inventories that are made by hand. A revision is also a time here.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use kelp_raft::Until;
use kelp_state::Revision;
use kelp_state::shard::FIRST_SHARD;

use crate::inventory::{Damage, Listed};
use crate::segment::SegmentName;
use crate::{GenerationName, Inventory, Point, Retention};

/// A negative revision is that of a damaged generation.
fn inventory(generations: &[i64], segments: &[(u64, u64)]) -> Inventory {
    let listed = generations.iter().map(|given| {
        let mut generation = super::formats::generation();
        generation.backup.revision = given.unsigned_abs();
        Listed {
            name: GenerationName {
                revision: Revision::new(given.unsigned_abs()),
                taken_ms: given.unsigned_abs(),
            },
            generation: Some(Arc::new(generation)),
            damage: (*given < 0).then(|| Damage {
                object: "table".to_owned(),
                fault: "it is missing",
            }),
            is_archived: false,
        }
    });
    let listed: Vec<_> = listed.collect();
    let name = |&(after, through): &(u64, u64)| SegmentName {
        through: Revision::new(through),
        after: Revision::new(after),
        time_ms: through,
    };
    Inventory {
        shard: FIRST_SHARD,
        target: "target".to_owned(),
        has_marker: false,
        names: listed.iter().map(|own| own.name).collect(),
        listed,
        segments: segments.iter().map(name).collect(),
        damaged_segments: Vec::new(),
        damaged_tables: Vec::new(),
        idle: None,
        origin: None,
        parent: None,
    }
}

/// The revisions of the generation and of the reach.
fn plan(inventory: &Inventory, until: Option<Until>) -> Result<(u64, u64), String> {
    let plan = inventory.plan(until).map_err(|error| error.to_string())?;
    Ok((
        plan.generation().backup.revision,
        plan.reach().revision.get(),
    ))
}

#[test]
fn a_damaged_generation_is_passed_over_only_if_the_archive_makes_up_for_it() {
    assert_eq!(
        plan(&inventory(&[10, -20], &[(10, 25)]), None),
        Ok((10, 25))
    );
    let short = inventory(&[10, -20], &[(10, 15)]);
    let refusal = plan(&short, None).unwrap_err();
    assert!(
        refusal.contains("table is damaged") && refusal.contains("--until revision:15"),
        "{refusal}"
    );
    assert_eq!(
        plan(&short, Some(Until::Revision(Revision::new(15)))),
        Ok((10, 15))
    );
    assert_eq!(short.coverage().faults, ["table is damaged: it is missing"]);
}

#[test]
fn an_archive_is_known_before_its_first_segment() {
    assert!(inventory(&[10], &[(10, 15)]).has_archive());
    let mut target = inventory(&[10], &[]);
    assert!(!target.has_archive());
    target.listed[0].is_archived = true;
    assert!(target.has_archive());
}

#[test]
fn an_idle_archive_reaches_later_times_and_shows_a_lost_last_segment() {
    let mut idle = inventory(&[10], &[(10, 15)]);
    assert!(
        plan(&idle, Some(Until::Time(90)))
            .unwrap_err()
            .contains("ends with")
    );
    idle.idle = Some(Point {
        revision: Revision::new(15),
        time_ms: 90,
    });
    assert_eq!(plan(&idle, Some(Until::Time(90))), Ok((10, 15)));
    idle.segments.clear();
    assert!(
        plan(&idle, None)
            .unwrap_err()
            .contains("has a gap after revision 10")
    );
}

#[test]
fn a_gap_between_generations_is_a_fault_only_where_the_log_was_archived() {
    let has_fault = |generations, segments| {
        !inventory(generations, segments)
            .coverage()
            .faults
            .is_empty()
    };
    assert!(!has_fault(&[10, 20], &[]), "a client has taken both");
    assert!(
        !has_fault(&[10, 20], &[(20, 25)]),
        "the schedule began later"
    );
    assert!(
        !has_fault(&[10, 20], &[(10, 15)]),
        "the archive has not reached it yet"
    );
    assert!(has_fault(&[10, 20], &[(10, 15), (20, 25)]));
    assert!(has_fault(&[10, 20], &[(15, 18)]));
    assert!(
        !has_fault(&[10, 1 << 48], &[(10, 15), (1 << 48, (1 << 48) + 5)]),
        "a recovery"
    );
}

#[test]
fn requested_generations_do_not_displace_the_promised_time() {
    let kept = |generations, segments, every: Option<u64>| {
        let (keep, every) = (
            NonZeroUsize::new(2).unwrap(),
            every.map(Duration::from_millis),
        );
        let (_, kept) = inventory(generations, segments).sort_out(Retention { keep, every }, None);
        kept.iter().map(|name| name.taken_ms).collect::<Vec<_>>()
    };
    let all = &[100, 200, 300, 310, 320, 400, 410, 420];
    assert_eq!(kept(all, &[(100, 420)], None), [410, 420]);
    assert_eq!(
        kept(all, &[(100, 420)], Some(100)),
        [200, 300, 400, 410, 420]
    );
    assert_eq!(
        kept(all, &[(100, 305), (310, 420)], Some(100)),
        [200, 300, 310, 410, 420]
    );
    assert_eq!(
        kept(&[100, 200, -300, -400], &[], None),
        [100, 200, 300, 400]
    );
    assert_eq!(kept(&[-100, 200, 300], &[], None), [200, 300]);
}

#[test]
fn a_damaged_table_is_told_from_a_damaged_list() {
    let is_table = |object: &str| {
        let (object, fault) = (object.to_owned(), "its checksum is wrong");
        crate::RepositoryError::from(Damage { object, fault }).is_damaged_table()
    };
    assert!(is_table("s3://b/p/tables/7.sst"));
    assert!(!is_table("/tables/generations/7.gen"));
}
