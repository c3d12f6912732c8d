//! Per-entry bookkeeping and invalid payloads.

use std::assert_matches;

use super::*;

fn apply_error(replica: &Replica, index: u64, payload: &Bytes) -> ApplyError {
    let view = replica.keyspace.view();
    let mut batch = IndexedBatch::sharing_buffers();
    let mut applier = replica.applier.clone();
    let result = applier.apply(position(index), payload, &view, &mut batch);
    result.unwrap_err()
}

#[test]
fn blank_moves_applied_position_and_chain_hash_and_nothing_else() {
    let mut replica = Replica::new();
    replica.apply(&entry(50, vec![]));
    let before = replica.view().chain_hash().unwrap();
    let applied = replica.apply(&BLANK);
    assert_eq!(applied.outcome.index, LogIndex::new(1));
    assert_eq!(applied.outcome.term, Term::new(1));
    assert_eq!(applied.outcome.sub_batches, []);
    let view = replica.view();
    assert_eq!(view.applied_position().unwrap(), Some(position(1)));
    assert_eq!(view.clock().unwrap(), StampMillis::new(50));
    assert_ne!(view.chain_hash().unwrap(), before);
    let hash = replica.applier.chain_hash();
    let chain = view.chain_record().unwrap().unwrap();
    assert_eq!((chain.index.get(), chain.hash), (1, hash));
    assert_eq!(replica.dump().len(), 2);
}

#[test]
fn membership_is_kept_with_its_position() {
    let mut replica = Replica::new();
    let payload = membership(&[1, 2, 3]);
    replica.apply(&payload);
    replica.apply(&BLANK);
    let expected = MembershipRecord {
        position: position(0),
        payload,
    };
    assert_eq!(replica.view().membership().unwrap(), Some(expected));
}

#[test]
fn the_highest_id_that_a_node_ever_had_is_kept() {
    let mut replica = Replica::new();
    assert_eq!(replica.view().newest_node().unwrap(), NodeId::new(0));
    for (members, newest) in [(&[1, 2, 3][..], 3), (&[1, 2, 7], 7), (&[1, 2], 7)] {
        replica.apply(&membership(members));
        assert_eq!(replica.view().newest_node().unwrap(), NodeId::new(newest));
    }
}

#[test]
fn clock_never_goes_back() {
    let mut replica = Replica::new();
    for (stamp, clock) in [(5, 5), (3, 5), (5, 5), (6, 6), (0, 6)] {
        replica.apply(&entry(stamp, vec![]));
        assert_eq!(replica.view().clock().unwrap(), StampMillis::new(clock));
    }
}

#[test]
fn view_within_an_entry_has_its_position_and_time_and_the_hash_before_it() {
    let mut replica = Replica::new();
    replica.apply(&entry(1, vec![]));
    let hash = replica.applier.chain_hash();
    let own = sub_batch(id(1, 1, 1), 0, &[put(b"a", b"")]);
    let applied = replica.apply(&entry(9, vec![own]));
    let view = &applied.views[0];
    assert_eq!(view.applied().unwrap(), Some(LogIndex::new(1)));
    assert_eq!(view.clock().unwrap(), StampMillis::new(9));
    let chain = view.chain_record().unwrap().unwrap();
    assert_eq!((chain.index.get(), chain.hash), (0, hash));
}

#[test]
fn entry_that_is_not_the_next_one_is_refused() {
    let mut replica = Replica::new();
    let payload = entry(1, vec![]);
    let error = apply_error(&replica, 1, &payload);
    assert_matches!(error, ApplyError::OutOfOrder { .. });
    replica.apply(&payload);
    for index in [0, 2] {
        let error = apply_error(&replica, index, &payload);
        assert_matches!(error, ApplyError::OutOfOrder { .. }, "{index}: {error}");
    }
}

#[test]
fn payload_that_is_corrupt_or_newer_is_refused() {
    let replica = Replica::new();
    let whole = entry(1, vec![]);
    let payloads: [&[u8]; 5] = [
        &[],
        &[0],
        &[2],
        &[payload::BLANK, 0],
        &whole[..whole.len() - 1],
    ];
    for payload in payloads {
        let error = apply_error(&replica, 0, &Bytes::copy_from_slice(payload));
        assert_matches!(error, ApplyError::Payload { .. }, "{payload:?}: {error}");
    }
}

#[test]
fn index_without_revisions_is_refused() {
    let mut replica = Replica::new();
    let first = AppliedRecord {
        position: position((1 << 48) - 2),
        time: ReplicatedTime::default(),
    };
    replica.applier.applied = Some(first);
    replica.apply(&entry(1, vec![]));
    let error = apply_error(&replica, 1 << 48, &entry(1, vec![]));
    assert_matches!(error, ApplyError::RevisionsExhausted { .. });
}

/// A client that scans such a view and watches from its revision must see the rest of the entry.
#[test]
fn a_view_within_an_entry_ends_with_the_revision_of_its_own_last_change() {
    let mut replica = Replica::new();
    let writes = [
        [put(b"a", b"1"), put(b"b", b"1")],
        [put(b"c", b"1"), put(b"a", b"2")],
    ];
    let sub_batches = [1, 2].map(|node| {
        let writes = &writes[usize::from(node) - 1];
        sub_batch(id(node, 1, 1), 1, writes)
    });
    let applied = replica.apply(&entry(1, sub_batches.to_vec()));
    for view in &applied.views {
        let through = view.revision().unwrap();
        for change in &applied.changes {
            let record = view.get(0, &change.key).unwrap();
            let is_seen = record.is_some_and(|record| record.revision >= change.revision);
            assert_eq!(
                is_seen,
                change.revision <= through,
                "{change:?} of {through}"
            );
        }
    }
    let ends = applied.views.iter().map(|view| view.revision().unwrap());
    let last = [1, 3].map(|change: usize| applied.changes[change].revision);
    assert!(ends.eq(last));
}
