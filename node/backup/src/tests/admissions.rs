//! Which evidence in a target refuses a state.

use kelp_state::shard::FIRST_SHARD;
use kelp_state::{Divergence, Position, Relation, Revision};

use super::formats::entries;
use super::{CLUSTER, add, now, repository, state, writer};

#[test]
fn a_note_of_another_history_counts_unless_a_proved_generation_follows_it() {
    let folder = tempfile::tempdir().unwrap();
    let (_database, generation, tables) = state(folder.path(), 10);
    let store = repository(&folder.path().join("target"));
    let writer = writer(&store);
    add(&writer, &generation, &tables).unwrap();
    let at = |revision| {
        let mut position = generation.listed_position(FIRST_SHARD);
        position.revision = Revision::new(revision);
        position
    };
    for (noted, of_generation, is_admitted) in [
        (5, Relation::Past, true),
        (5, Relation::Likely, false),
        (15, Relation::Past, false),
    ] {
        now(writer.note_idle(at(noted), 0)).unwrap();
        let end = now(store.end(None)).unwrap();
        let admission = end.admit(at(20), false, |position| {
            Ok(match position.revision.get() {
                5 | 15 => Relation::Other(Divergence::Entries),
                _ => of_generation,
            })
        });
        assert_eq!(admission.is_ok(), is_admitted, "{noted} {of_generation:?}");
    }
}

#[test]
fn a_proved_segment_outdates_such_a_note_when_the_generation_is_lost() {
    let folder = tempfile::tempdir().unwrap();
    let store = repository(folder.path());
    let mut writer = writer(&store);
    let noted = Position::new(CLUSTER, FIRST_SHARD, Revision::new(5));
    now(writer.note_idle(noted.clone(), 0)).unwrap();
    let is_admitted = || {
        let mut own = noted.clone();
        own.revision = Revision::new(1 << 40);
        let admission = now(store.end(None)).unwrap().admit(own, false, |position| {
            Ok(match position.revision.get() {
                5 => Relation::Other(Divergence::Entries),
                _ => Relation::Past,
            })
        });
        admission.is_ok()
    };
    assert!(!is_admitted());
    now(writer.archive(CLUSTER, entries(65_535, vec![vec![1]]), None)).unwrap();
    assert!(is_admitted());
}
