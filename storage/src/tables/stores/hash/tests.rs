//! What the tests of the hash store share.

mod cost;
mod damage;
mod fault;
mod golden;
mod model;

use bytes::Bytes;

use super::*;
use crate::tables::stores::StoreKind;
use crate::tables::stores::testing::{Fixture, Model, check, scan};

fn empty_store() -> Fixture {
    Fixture::new(StoreKind::Hash, 0)
}

/// Uses only the bits of `tag_mask` of each hash.
fn store_with(cache_bytes: u64, tag_mask: u64) -> Fixture {
    let mut store = Fixture::new(StoreKind::Hash, cache_bytes);
    store.state = open_with(&store, tag_mask);
    store
}

fn open_with(store: &Fixture, tag_mask: u64) -> Arc<dyn State> {
    let index = Index::with_tag_mask(tag_mask);
    Arc::new(HashState::open(Arc::clone(&store.file), store.root(), index).unwrap())
}

/// Opens `root` as another process would.
fn open_root(store: &Fixture, root: Root) -> Result<Arc<dyn State>, ReadError> {
    let state = Fixture::open(store.disk.clone(), StoreKind::Hash, root, 0)?.state;
    // The first lookup reads all keys.
    state.get(HashedKey::new(b""))?;
    Ok(state)
}

fn key(number: u64) -> Bytes {
    format!("key{number:013}").into()
}

/// A value of `bytes` that differs for each version.
fn value(version: u64, bytes: usize) -> Change {
    let mut value = version.to_le_bytes().repeat(bytes.div_ceil(8));
    value.truncate(bytes);
    Change::Put(value.into())
}

fn puts(numbers: impl IntoIterator<Item = u64>, version: u64, bytes: usize) -> Model {
    let put = |number| (key(number), value(version << 32 | number, bytes));
    numbers.into_iter().map(put).collect()
}

fn deletes(numbers: impl IntoIterator<Item = u64>) -> Model {
    let delete = |number| (key(number), Change::Delete);
    numbers.into_iter().map(delete).collect()
}

impl Fixture {
    fn assert_holds_model(&self) {
        assert_holds(&self.state, &self.model);
    }
}

/// Every way to read `state` gives `model`.
fn assert_holds(state: &Arc<dyn State>, model: &Model) {
    assert_eq!(state.root().entries, model.len() as u64);
    let mut entries = scan(state, Direction::Forward).unwrap();
    entries.sort_by(|left, right| left.0.cmp(&right.0));
    assert!(entries.iter().map(|(key, change)| (key, change)).eq(model));
    let absent = (0..40).map(key).filter(|key| !model.contains_key(key));
    for key in model.keys().cloned().chain(absent) {
        let (hashed, expected) = (HashedKey::new(&key), model.get(&key));
        assert!(state.get(hashed).unwrap().as_ref() == expected, "{key:?}");
        let omitted = state.get_omitting_value(hashed).unwrap();
        assert_eq!(omitted.is_some(), expected.is_some());
        if let CachedValue::Known(found) = state.get_cached(hashed) {
            assert!(found.as_ref() == expected, "{key:?}");
        }
    }
    check(state).unwrap();
}

/// Each lookup and the walk give what `model` has, or fail. Returns whether any failed.
fn assert_never_wrong(state: &Arc<dyn State>, model: &Model) -> bool {
    let mut has_failed = false;
    for (key, change) in model {
        match state.get(HashedKey::new(key)) {
            Ok(found) => assert_eq!(found.as_ref(), Some(change)),
            Err(_) => has_failed = true,
        }
    }
    match scan(state, Direction::Forward) {
        Ok(entries) => assert_eq!(&Model::from_iter(entries), model),
        Err(_) => assert!(has_failed),
    }
    has_failed
}
