//! Which evidence in a target refuses a state.

use kelp_raft::shard::FIRST_SHARD;
use kelp_raft::{Divergence, Relation, Revision};

use super::{repository, state};
use crate::blocking::now;

#[test]
fn a_note_of_another_history_counts_unless_a_proved_generation_follows_it() {
    let folder = tempfile::tempdir().unwrap();
    let (_database, generation, mut tables) = state(folder.path(), 10);
    let store = repository(&format!("{}/target", folder.path().display()), &[]).unwrap();
    store.prepare().unwrap();
    store.add(&generation, &mut tables).unwrap();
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
        now(store.writer().note_idle(at(noted), 0)).unwrap();
        let end = now(store.inner.end(None)).unwrap();
        let admission = end.admit(at(20), false, |position| {
            Ok(match position.revision.get() {
                5 | 15 => Relation::Other(Divergence::Entries),
                _ => of_generation,
            })
        });
        assert_eq!(admission.is_ok(), is_admitted, "{noted} {of_generation:?}");
    }
}
