//! The golden file, and trees that are malformed although their checksums are valid.

use kelp_seams::WallMillis;

use super::extent::{PAGE, pages_for};
use super::level::Level;
use super::space::encode_list;
use super::*;
use crate::disk::testing::put_file;
use crate::entries::expiring::Expiring;
use crate::fuzzing::tree::{MARK, is_valid_tree};
use crate::golden;

const GOLDEN_DETAIL: &[u8] =
    b"\x02\xcb\x5d\xd5\x83\x05\x81\x02\x02\x04\x46\x45\xdf\x13\x06\x16\x02";

/// Has whole and truncated keys, both kinds of value in and outside a leaf, and free pages.
fn golden_store() -> Fixture {
    let expiring = |bytes| Change::PutUntil(Expiring::new(WallMillis::new(9), &value(1, bytes)));
    let mut store = empty_tree(0);
    let prefixed = |number| Bytes::from([&[b'k'; 200], &*key(number)].concat());
    store.write((0..30).map(|number| (prefixed(number), Change::Put(value(number, 2)))));
    store.write([
        ("".into(), Change::Put("empty".into())),
        ("a".into(), expiring(3)),
        ("b".into(), Change::Put(Bytes::new())),
        (prefixed(7), Change::Delete),
        ("x".into(), expiring(3070)),
    ]);
    store
}

/// All extents of the state, each after those that it refers to.
pub(super) fn extents(store: &Fixture) -> Vec<Extent> {
    let (nodes, mut extents) = (store.nodes(), Vec::new());
    for (_, leaf) in nodes.iter().filter(|(_, node)| node.is_leaf()) {
        for index in 0..leaf.count() {
            if let Value::Overflow(extent) = leaf.record(index).value() {
                extents.push(extent);
            }
        }
    }
    extents.extend(nodes.iter().rev().map(|(subtree, _)| subtree.child.extent));
    extents.extend(store.detail().free_list);
    extents
}

/// An input of the fuzz entry.
#[derive(Default)]
struct Parts(Vec<u8>);

impl Parts {
    fn of(store: &Fixture) -> Self {
        let (extents, root, mut parts) = (extents(store), store.root(), Self::default());
        let marked = |bytes: &[u8]| {
            let mut bytes = bytes.to_vec();
            for extent in &extents {
                let checksum = extent.checksum.to_le_bytes();
                if let Some(at) = bytes.windows(4).position(|word| word == checksum) {
                    bytes[at..at + 4].copy_from_slice(&mark(extent.page).to_le_bytes());
                }
            }
            bytes
        };
        for extent in &extents {
            parts.add(extent.page, &marked(&extent.read(&store.file, Ok).unwrap()));
        }
        let (all, used) = (root.file_bytes / PAGE, root.used_bytes / PAGE);
        parts.with_root(all, used, &marked(&root.detail))
    }

    fn add(&mut self, page: u64, bytes: &[u8]) -> Extent {
        self.0.push(page.try_into().unwrap());
        self.0
            .extend(u16::try_from(bytes.len()).unwrap().to_le_bytes());
        self.0.extend(bytes);
        Extent {
            page,
            bytes: bytes.len(),
            edition: 1,
            checksum: mark(page),
        }
    }

    /// Adds a node of one page: a leaf if there are no children.
    fn node(&mut self, page: u64, keys: &[&str], children: &[Child]) -> Child {
        let level = children.first().map_or(0, |child| child.level + 1);
        let mut records = Level::new(level);
        for (index, key) in keys.iter().enumerate() {
            let mut payload = Vec::new();
            if let Some(child) = children.get(index) {
                child.encode(&mut payload);
            }
            assert!(records.push(key.as_bytes(), 0, &payload).is_none());
        }
        let packed = records.take_closing(true).unwrap();
        assert_eq!(pages_for(packed.bytes.len()), 1);
        Child {
            extent: self.add(page, &packed.bytes),
            level,
            count: keys.len(),
            has_overflow: false,
        }
    }

    fn with_root(mut self, all: u64, used: u64, detail: &[u8]) -> Self {
        let counts = [all, used].map(|count| u8::try_from(count).unwrap());
        self.add(0, &[&counts, detail].concat());
        self
    }

    fn passes_check(self, top: Child, free_list: Option<Extent>, all: u64, used: u64) -> bool {
        let detail = Detail {
            top: Some(top),
            free_list,
            page_count: all,
        };
        is_valid_tree(&self.with_root(all, used, &detail.encode()).0)
    }
}

fn mark(page: u64) -> u32 {
    u32::from_le_bytes([MARK[0], MARK[1], MARK[2], page.try_into().unwrap()])
}

#[test]
fn the_golden_file_is_written_and_read() {
    let store = golden_store();
    golden::check("tree_store.bin", &store.bytes());
    golden::check("tree_store.parts", &Parts::of(&store).0);
    let root = Root {
        edition: 2,
        file_bytes: 7 * PAGE,
        used_bytes: 6 * PAGE,
        entries: 33,
        detail: GOLDEN_DETAIL.into(),
    };
    assert_eq!(store.root(), root);
    let bytes = golden::load("tree_store.bin");
    put_file(&store.disk, store.file.path(), &bytes);
    store.reopened().verify();
}

#[test]
fn a_leaf_has_the_expiry_times_of_its_large_values() {
    let expiring = |time| Change::PutUntil(Expiring::new(WallMillis::new(time), &value(1, 5000)));
    let mut store = empty_tree(0);
    store.write([("b".into(), expiring(0x7777)), ("x".into(), expiring(9))]);
    store.write([("a".into(), Change::Put("moves the others".into()))]);
    let mut parts = Parts::of(&store).0;
    golden::check("tree_expiry.parts", &parts);
    let times = b"\x01\0\x77\x77\0\0\0\0\0\0\x02\0\x09\0\0\0\0\0\0\0";
    let start = parts
        .windows(times.len())
        .position(|bytes| bytes == times)
        .unwrap();
    for at in start..start + times.len() {
        parts[at] ^= 1;
        assert!(!is_valid_tree(&parts), "{at}");
        parts[at] ^= 1;
    }
}

#[test]
fn an_expiry_time_that_the_leaf_lacks_is_read_from_the_value() {
    let store = golden_store();
    let found = store
        .state
        .get_omitting_value(HashedKey::new(b"x"))
        .unwrap();
    assert_eq!(found.as_ref(), store.model.get(&b"x"[..]));
}

#[test]
fn no_changed_byte_with_valid_checksums_breaks_the_fuzz_entry() {
    for (name, invalid_min) in [("tree_store.parts", 200), ("tree_expiry.parts", 80)] {
        change_each_byte(&golden::load(name), invalid_min);
    }
}

fn change_each_byte(parts: &[u8], invalid_min: usize) {
    assert!(is_valid_tree(parts));
    let mut invalid = 0;
    // The middle of a value or of a long prefix is like its start.
    let repeats = |at: usize| at >= 8 && parts[at - 8..at - 2] == parts[at - 6..at];
    for at in (0..parts.len()).filter(|&at| !repeats(at)) {
        let mut changed = parts.to_vec();
        changed[at] ^= [0x01, 0x80, 0xFF][at % 3];
        invalid += usize::from(!is_valid_tree(&changed));
    }
    assert!(
        invalid > invalid_min,
        "only {invalid} changes were detected"
    );
}

#[test]
fn a_check_finds_keys_in_the_wrong_subtree() {
    for (separator, is_valid) in [("b", false), ("c", true), ("m", true), ("n", false)] {
        let mut parts = Parts::default();
        let leaves = [parts.node(1, &["a", "b"], &[]), parts.node(2, &["m"], &[])];
        let top = parts.node(3, &["", separator], &leaves);
        assert_eq!(parts.passes_check(top, None, 4, 4), is_valid, "{separator}");
    }
}

#[test]
fn a_check_finds_pages_that_are_leaked_or_both_used_and_free() {
    for (free, all, used, is_valid) in [
        (3..5, 5, 3, true),
        (3..5, 5, 4, false),
        (3..4, 5, 3, false),
        (2..4, 5, 3, false),
        (3..6, 5, 3, false),
    ] {
        let mut parts = Parts::default();
        let list = parts.add(1, &encode_list(&[free]));
        let top = parts.node(2, &["a"], &[]);
        assert_eq!(parts.passes_check(top, Some(list), all, used), is_valid);
    }
}

#[test]
fn a_check_finds_a_wrong_count_of_entries() {
    let store = golden_store();
    let mut root = store.root();
    root.entries += 1;
    assert!(check(&open(Arc::clone(&store.file), root).unwrap()).is_err());
}

#[test]
fn no_walk_follows_all_paths_to_a_node_with_many_parents() {
    let mut parts = Parts::default();
    let mut top = parts.node(1, &["e"], &[]);
    for page in 2..30 {
        top = parts.node(page, &["", "f", "g", "h"], &[top; 4]);
    }
    assert!(!parts.passes_check(top, None, 30, 30));
}
