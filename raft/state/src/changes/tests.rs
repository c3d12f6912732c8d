use futures_util::FutureExt;
use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

fn change(revision: u64, key: &[u8]) -> Change {
    Change {
        revision: Revision::new(revision),
        database: 0,
        key: Bytes::copy_from_slice(key),
        value: Some(Bytes::from_static(b"value")),
    }
}

fn prefix(key: &[u8]) -> Watched {
    Watched {
        database: 0,
        key: Bytes::copy_from_slice(key),
        is_prefix: true,
    }
}

fn exactly(key: &[u8]) -> Watched {
    Watched {
        is_prefix: false,
        ..prefix(key)
    }
}

fn push(changes: &Changes, written: impl IntoIterator<Item = Change>, through: u64) {
    let typed = written.into_iter().map(|change| (change, None));
    changes.push(typed.collect(), Revision::new(through));
}

/// Returns the revisions of the changes, and `through`.
fn read(
    changes: &Changes,
    watched: &Watched,
    after: u64,
    bytes_max: usize,
) -> Result<(Vec<u64>, u64), u64> {
    let news = changes.read(watched, Revision::new(after), bytes_max);
    let (news, through) = news.map_err(|trimmed| trimmed.kept_from.get())?;
    let revisions = news.iter().map(|(change, _)| change.revision.get());
    Ok((revisions.collect(), through.get()))
}

#[test]
fn a_watcher_gets_complete_revisions_in_order_and_resumes_after_them() {
    let changes = Changes::new(1 << 20);
    let written = [(1, "a"), (2, "b"), (2, "a"), (2, "a"), (3, "ab")];
    let written = written.map(|(revision, key)| change(revision, key.as_bytes()));
    push(&changes, written, 10);
    let other = Watched {
        database: 1,
        ..prefix(b"")
    };
    for (watched, after, bytes_max, expected) in [
        (prefix(b""), 0, usize::MAX, (vec![1, 2, 2, 2, 3], 10)),
        (prefix(b"a"), 1, 1, (vec![2, 2], 2)),
        (prefix(b"a"), 2, 1, (vec![3], 10)),
        (exactly(b"a"), 0, usize::MAX, (vec![1, 2, 2], 10)),
        (prefix(b"x"), 0, usize::MAX, (vec![], 10)),
        (prefix(b""), 99, usize::MAX, (vec![], 99)),
        (other, 0, usize::MAX, (vec![], 10)),
    ] {
        let found = read(&changes, &watched, after, bytes_max);
        assert_eq!(found, Ok(expected), "{watched:?} after {after}");
    }
}

#[test]
fn trimmed_changes_are_reported() {
    let one = bytes_of(&change(1, b"a"));
    let changes = Changes::new(2 * one);
    let written = [1, 2, 2, 3].map(|revision| change(revision, b"a"));
    push(&changes, written, 3);
    let all_after = |after| read(&changes, &prefix(b""), after, usize::MAX);
    // The second revision was dropped entirely.
    assert_eq!(all_after(1), Err(2));
    assert_eq!(all_after(2), Ok((vec![3], 3)));
    changes.restart(Revision::new(50));
    assert_eq!(all_after(49), Err(50));
    assert_eq!(all_after(50), Ok((vec![], 50)));
}

#[test]
fn wait_returns_at_once_for_existing_changes_or_on_shutdown() {
    let changes = Changes::new(1 << 20);
    push(&changes, [change(1, b"a")], 1);
    let late = changes.wait(&prefix(b"a"), Revision::new(0));
    assert_eq!(late.now_or_never(), Some(()));
    let mut waiting = Box::pin(changes.wait(&prefix(b"a"), Revision::new(1)));
    assert_eq!((&mut waiting).now_or_never(), None);
    changes.close();
    assert_eq!(waiting.now_or_never(), Some(()));
    let after = changes.wait(&prefix(b"a"), Revision::new(1));
    assert_eq!(after.now_or_never(), Some(()));
}

/// Short keys over a small alphabet, so that many share a prefix.
fn keys() -> impl Strategy<Value = Vec<u8>> {
    vec(
        prop_oneof![Just(0), Just(b'a'), Just(b'b'), Just(0xFF)],
        0..5,
    )
}

proptest! {
    #[test]
    fn exactly_those_are_woken_whose_keys_have_changed(
        watched in vec((0..2_u8, keys(), any::<bool>()), 0..30),
        database in 0..2_u8,
        key in keys(),
    ) {
        let changes = Changes::new(1 << 20);
        let change = Change { database, ..change(1, &key) };
        let waiting: Vec<_> = watched
            .into_iter()
            .map(|(database, key, is_prefix)| {
                let watched = Watched { database, key: key.into(), is_prefix };
                let waiting = changes.wait(&watched, Revision::ABSENT);
                (watched, waiting)
            })
            .collect();
        push(&changes, [change.clone()], 1);
        for (watched, waiting) in waiting {
            let woken = waiting.now_or_never().is_some();
            prop_assert_eq!(woken, watched.includes(&change), "{:?}", watched);
        }
    }
}

#[test]
fn an_abandoned_wait_leaves_nothing_behind() {
    let changes = Changes::new(1 << 20);
    let mut kept = Box::pin(changes.wait(&exactly(b"a"), Revision::ABSENT));
    for watched in [exactly(b"a"), exactly(b"b"), prefix(b"c")] {
        let waiting = changes.wait(&watched, Revision::ABSENT);
        assert!(waiting.now_or_never().is_none());
    }
    let counts: Vec<_> = changes.lock().waiting.values().map(BTreeMap::len).collect();
    assert_eq!(counts, [1]);
    assert!(kept.as_mut().now_or_never().is_none());
    push(&changes, [change(1, b"a")], 1);
    assert!(kept.now_or_never().is_some());
}

#[test]
fn large_revisions_push_out_only_their_own_values() {
    let changes = Changes::new(10_000);
    let sized = |revision, key, bytes| Change {
        value: Some(vec![0; bytes].into()),
        ..change(revision, key)
    };
    let lengths = |read: Result<(Vec<TypedChange>, Revision), Trimmed>| {
        let changes = read
            .map_err(|trimmed| trimmed.kept_from.get())?
            .0
            .into_iter();
        Ok::<Vec<_>, u64>(
            changes
                .map(|(it, _)| it.value.map(|value| value.len()))
                .collect(),
        )
    };
    let (long, start) = (VALUE_BYTES_MAX + 1, Revision::new(0));
    let usual = |key| lengths(changes.read(&prefix(key), start, usize::MAX));
    let large = |key| lengths(changes.read_with_large(&prefix(key), start, usize::MAX));
    push(
        &changes,
        [change(1, b"a"), sized(2, b"b", long), change(2, b"c")],
        2,
    );
    assert_eq!(usual(b""), Ok(vec![Some(5), None, Some(5)]));
    assert_eq!(large(b""), Ok(vec![Some(5), Some(long), Some(5)]));

    push(&changes, [sized(3, b"d", long), change(4, b"a")], 4);
    assert_eq!(large(b"a"), Ok(vec![Some(5), Some(5)]));
    assert_eq!(large(b"d"), Ok(vec![Some(long)]));
    assert_eq!((usual(b"b"), large(b"b")), (Ok(vec![None]), Err(2)));
    assert_eq!(usual(b"c"), Err(2));

    push(&changes, [sized(5, b"e", 9_800), change(6, b"a")], 6);
    let state = changes.lock();
    assert_eq!((state.kept.len(), state.bytes), (2, 9_805 + 2 * 97));
    assert!(state.large.is_empty() && state.stripped.is_empty());
}

#[test]
fn an_older_large_revision_keeps_its_values_while_they_fit() {
    let changes = Changes::new(2 * VALUE_BYTES_MAX);
    let value = Some(Bytes::from(vec![0; VALUE_BYTES_MAX + 1]));
    for revision in 1..=3 {
        let mut large = change(revision, b"k");
        large.value.clone_from(&value);
        push(&changes, [large], revision);
    }
    let read = |after| changes.read_with_large(&prefix(b""), Revision::new(after), usize::MAX);
    assert!(read(0).is_err());
    assert_eq!(read(1).unwrap().0.len(), 2);
}

#[test]
fn a_waiter_knows_that_dropped_changes_were_of_other_keys() {
    let changes = Changes::new(1_000);
    let [woken, idle] = [b"a", b"b"].map(|key| changes.waiter(&prefix(key), Revision::ABSENT));
    for revision in 1..=100 {
        push(&changes, [change(revision, b"other")], revision);
    }
    push(&changes, [change(101, b"a")], 101);
    assert!(read(&changes, &prefix(b"a"), 0, 1).is_err());
    assert_eq!(woken.unchanged_through().get(), 100);
    assert_eq!(read(&changes, &prefix(b"a"), 100, 1), Ok((vec![101], 101)));
    assert_eq!(idle.unchanged_through().get(), 101);

    // A snapshot may have changed any key.
    let replaced = changes.waiter(&prefix(b"b"), Revision::new(101));
    changes.restart(Revision::new(200));
    assert_eq!(replaced.unchanged_through().get(), 101);
}

#[test]
fn a_revision_with_too_many_changes_does_not_enlarge_the_buffer() {
    let changes = Changes::new(10 * CHANGE_OVERHEAD_BYTES);
    push(&changes, [change(1, b"a")], 1);
    let many = std::iter::repeat_n(change(2, b"b"), 1_000);
    push(&changes, many.chain([change(3, b"c")]), 3);
    assert!(changes.lock().kept.capacity() <= 10);
    assert_eq!(read(&changes, &prefix(b""), 1, usize::MAX), Err(2));
    assert_eq!(
        read(&changes, &prefix(b""), 2, usize::MAX),
        Ok((vec![3], 3))
    );
}
