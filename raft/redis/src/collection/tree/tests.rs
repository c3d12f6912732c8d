//! The tree against a map, with a check of its invariants after each change.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::testing::{Random, Server};
use crate::{Direction, Reply, Row};

type Model = BTreeMap<Bytes, Bytes>;

fn new_tree() -> Tree {
    Tree::new(StackKey::join(&[b"\x05"]))
}

/// Checks the pages below `page` against the bounds of their keys, and returns their entries.
fn check_page(
    tree: &Tree,
    context: &Context<'_>,
    page: &Page,
    low: &[u8],
    numbers: &mut BTreeSet<u64>,
) -> Vec<Row> {
    let mut rows: Vec<Row> = Vec::new();
    for index in 0..page.entry_count() {
        if page.is_leaf() {
            rows.push(page.row(index).unwrap());
            continue;
        }
        let (key, link) = (page.entry(index).unwrap().0, page.link(index).unwrap());
        let low = if index == 0 { low } else { key };
        assert!(rows.last().is_none_or(|last| last.0 < low));
        assert!(numbers.insert(link.number) && link.number <= tree.last_number);
        let child = tree.child(context, page, index).unwrap();
        let below = check_page(tree, context, &child, low, numbers);
        assert_eq!(link.count, below.len() as u64);
        rows.extend(below);
    }
    assert!(rows.first().is_none_or(|first| first.0 >= low));
    rows
}

/// Returns the number of pages.
fn check(server: &mut Server, tree: &Tree, model: &Model) -> usize {
    let mut numbers = BTreeSet::new();
    server.prepare(|context| {
        let rows = check_page(tree, context, &tree.root, &[], &mut numbers);
        assert_eq!(rows, model.clone().into_iter().collect::<Vec<_>>());
        Ok(())
    });
    assert_eq!(tree.count, model.len() as u64);
    if !tree.has_detached() {
        assert_eq!(server.store.rows.len(), numbers.len());
    }
    numbers.len()
}

fn keys(mut cursor: Cursor<'_>) -> Result<Vec<Bytes>> {
    let mut keys = Vec::new();
    while let Some(entry) = cursor.pass()? {
        keys.push(entry.share(entry.key));
    }
    Ok(keys)
}

fn check_reads(context: &Context<'_>, tree: &Tree, model: &Model, key: &Bytes) -> Result<()> {
    assert_eq!(tree.get(context, key)?.as_ref(), model.get(key));
    let all: Vec<_> = model.keys().cloned().collect();
    let rank = all.partition_point(|other| other < key);
    assert_eq!(tree.rank(context, key)?, rank as u64);
    let reversed = |keys: &[Bytes]| keys.iter().rev().cloned().collect::<Vec<_>>();
    assert_eq!(
        keys(tree.cursor(context, key, Direction::Forward)?)?,
        all[rank..]
    );
    assert_eq!(
        keys(tree.cursor(context, key, Direction::Reverse)?)?,
        reversed(&all[..rank])
    );
    if rank < all.len() {
        let at = |direction| keys(tree.cursor_at(context, rank as u64, direction)?);
        assert_eq!(at(Direction::Forward)?, all[rank..]);
        assert_eq!(at(Direction::Reverse)?, reversed(&all[..=rank]));
    }
    Ok(())
}

fn random_key(random: &mut Random) -> Bytes {
    let start = "k".repeat(random.pick(&[0, 0, 0, 0, 0, 0, 5, 150]));
    format!("{start}{}", random.below(500)).into()
}

/// `detached` has the entries that were cut off and not yet returned.
fn change(
    context: &mut Context<'_>,
    tree: &mut Tree,
    model: &mut Model,
    detached: &mut Vec<Row>,
    random: &mut Random,
) -> Result<()> {
    let start = random.below(model.len() + 1);
    let end = model
        .len()
        .min(start + random.pick(&[1, 3, 10, 40, 40, 1_000]));
    let ranks = start as u64..end as u64;
    let mut returned = Vec::new();
    match random.below(16) {
        0 | 1 => {
            let run: Vec<_> = model.clone().into_iter().take(end).skip(start).collect();
            model.retain(|key, _| run.binary_search_by(|row| row.0.cmp(key)).is_err());
            if random.below(2) == 0 {
                tree.remove_ranks(context, ranks)?;
            } else {
                detached.extend(run);
                returned = tree.detach_ranks(context, ranks)?;
            }
        }
        2 => returned = tree.delete_detached(context, 20)?,
        3..8 if start < end => {
            let key = model.keys().nth(start).unwrap().clone();
            assert_eq!(Some(tree.remove(context, &key)?), model.remove(&key));
        }
        8..11 => {
            let (key, value) = (random_key(random), Bytes::from("v".repeat(random.below(3))));
            assert_eq!(
                tree.replace(context, (&key, &value))?,
                model.insert(key, value)
            );
        }
        _ => {
            let count = random.below(40);
            let entry = |_| {
                (
                    random_key(random),
                    "v".repeat(random.pick(&[0, 0, 1, 90])).into(),
                )
            };
            let new: Model = (0..count).map(entry).collect();
            let entries: Vec<_> = new
                .iter()
                .map(|(key, value)| (&key[..], &value[..]))
                .collect();
            tree.put(context, &entries)?;
            model.extend(new);
        }
    }
    for row in returned {
        detached.swap_remove(detached.iter().position(|other| *other == row).unwrap());
    }
    Ok(())
}

#[test]
fn changes_and_reads_agree_with_a_map() {
    for (inline_count_max, level_min) in [(3, 4), (16, 3), (128, 1)] {
        let mut server = Server::with_inline_count_max(inline_count_max);
        let (mut tree, mut model, mut detached) = (new_tree(), Model::new(), Vec::new());
        let (mut random, mut level) = (Random::new(inline_count_max as u64), 0);
        for _ in 0..400 {
            server.prepare(|context| {
                change(context, &mut tree, &mut model, &mut detached, &mut random)?;
                check_reads(context, &tree, &model, &random_key(&mut random))
            });
            let mut encoded = Vec::new();
            tree.encode_into(&mut encoded);
            tree = new_tree();
            tree.read(&encoded).unwrap();
            check(&mut server, &tree, &model);
            level = level.max(tree.root.level());
        }
        assert!(level >= level_min, "{level}");
        server.prepare(|context| {
            assert_eq!(
                tree.delete_detached(context, usize::MAX)?.len(),
                detached.len()
            );
            tree.remove_ranks(context, 0..tree.count)
        });
        assert!(server.store.rows.is_empty());
    }
}

fn numbered_model(numbers: impl Iterator<Item = u64>) -> Model {
    let entry = |number: u64| {
        (
            number.to_be_bytes().to_vec().into(),
            Bytes::from("8 bytes."),
        )
    };
    numbers.map(entry).collect()
}

fn put_each(server: &mut Server, tree: &mut Tree, entries: &Model) {
    let mut entries = entries.iter();
    server
        .prepare(|context| entries.try_for_each(|(key, value)| tree.put(context, &[(key, value)])));
}

#[test]
fn ascending_keys_fill_their_pages_and_removals_merge_them() {
    let (mut server, mut tree, mut model) = (Server::new(), new_tree(), numbered_model(0..5_100));
    put_each(&mut server, &mut tree, &model);
    // A leaf has room for 51 entries of 20 bytes.
    assert_eq!(check(&mut server, &tree, &model), 100 + 3);
    let removed = numbered_model((0..5_100).filter(|number| number % 50 != 0));
    server.prepare(|context| {
        removed
            .keys()
            .try_for_each(|key| tree.remove(context, key).map(drop))
    });
    model.retain(|key, _| !removed.contains_key(key));
    let page_count = check(&mut server, &tree, &model);
    assert!(page_count <= 12, "{page_count}");
}

#[test]
fn detaching_reads_and_writes_only_the_pages_at_both_ends() {
    let (mut server, mut tree, model) = (Server::new(), new_tree(), numbered_model(0..100_000));
    let entries: Vec<_> = model
        .iter()
        .map(|(key, value)| (&key[..], &value[..]))
        .collect();
    server.prepare(|context| tree.put(context, &entries));
    server.prepare(|context| tree.detach_ranks(context, 25_000..75_000).map(drop));
    assert!(
        server.cost.0 <= 16 && server.cost.1 <= 12,
        "{:?}",
        server.cost
    );
    check(
        &mut server,
        &tree,
        &numbered_model((0..25_000).chain(75_000..100_000)),
    );
}

#[test]
fn detaching_behind_the_first_entries_does_not_merge_its_way_through_the_range() {
    let (mut server, mut tree, model) = (Server::new(), new_tree(), numbered_model(0..6_000));
    // Descending keys leave half-full leaves, each of which could take a few more entries.
    let mut entries = model.iter().rev();
    server
        .prepare(|context| entries.try_for_each(|(key, value)| tree.put(context, &[(key, value)])));
    server.prepare(|context| {
        let passed = tree.detach_ranks(context, 3..5_000)?;
        assert!(passed.len() <= 2 * 51, "{}", passed.len());
        Ok(())
    });
    let kept = numbered_model((0..3).chain(5_000..6_000));
    check(&mut server, &tree, &kept);
}

#[test]
fn damaged_pages_cause_errors_and_no_panic() {
    let (mut whole, mut tree) = (Server::with_inline_count_max(3), new_tree());
    let model = numbered_model(0..40);
    put_each(&mut whole, &mut tree, &model);
    let (mut random, mut error_count) = (Random::new(1), 0);
    for _ in 0..3_000 {
        let (mut server, mut tree) = (whole.clone(), tree.clone());
        let index = random.below(server.store.rows.len());
        let row = server.store.rows.values_mut().nth(index).unwrap();
        let mut damaged = row.to_vec();
        damaged[random.below(row.len())] = random.pick(&[0, 1, 2, 7, 20, 0x80, 0xFF]);
        damaged.truncate(random.pick(&[usize::MAX, usize::MAX, 2, 9]));
        *row = damaged.into();
        let (key, rank) = (
            random.pick(&model.keys().collect::<Vec<_>>()),
            random.below(30) as u64,
        );
        server.work(|context| {
            context.environment.work_max = 1 << 20;
            let results = [
                tree.rank(context, key).map(drop),
                tree.cursor_at(context, rank, Direction::Reverse)
                    .and_then(keys)
                    .map(drop),
                tree.put(context, &[(key, &[7; 40]), (&[9; 9], &[])]),
                tree.remove(context, key).map(drop),
                tree.detach_ranks(context, rank..rank + 9).map(drop),
                tree.remove_ranks(context, 0..20),
                tree.delete_detached(context, 40).map(drop),
            ];
            error_count += usize::from(results.iter().any(Result::is_err));
            Ok(Reply::ok())
        });
    }
    assert!(error_count > 1_000, "{error_count}");
}
