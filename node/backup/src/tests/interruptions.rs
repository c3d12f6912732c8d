//! Something happens before each call to the store, in turn.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

use super::{repository, state};
use crate::error::Result;
use crate::repository::{GENERATIONS, PENDING, PRUNING, TABLES};
use crate::store::{Fill, Object, Store};
use crate::{Repository, RepositoryError};

type Hook = Box<dyn Fn(usize) -> Result<()> + Send + Sync>;

/// Calls the hook with the number of each call.
struct Hooked(Arc<dyn Store>, Hook, AtomicUsize);

impl Hooked {
    fn over(repository: &Repository, hook: Hook) -> (Repository, Arc<Self>) {
        let store = Arc::new(Self(
            Arc::clone(&repository.store),
            hook,
            AtomicUsize::new(0),
        ));
        let hooked = Repository {
            store: store.clone(),
            ..repository.clone()
        };
        (hooked, store)
    }

    fn next(&self) -> Result<&dyn Store> {
        self.1(self.2.fetch_add(1, Ordering::Relaxed)).map(|()| &*self.0)
    }
}

impl Store for Hooked {
    fn list(&self, folder: &str, after: &str) -> Result<Vec<Object>> {
        self.next()?.list(folder, after)
    }

    fn read(&self, name: &str, offset: u64, bytes_max: usize) -> Result<Option<Bytes>> {
        self.next()?.read(name, offset, bytes_max)
    }

    fn write(&self, name: &str, length: u64, fill: Fill<'_>) -> Result<()> {
        self.next()?.write(name, length, fill)
    }

    fn remove(&self, name: &str) -> Result<()> {
        self.next()?.remove(name)
    }

    fn check_unused(&self) -> Result<()> {
        self.next()?.check_unused()
    }
}

#[test]
fn a_backup_that_dies_at_any_step_leaves_a_whole_generation() {
    let folder = tempfile::tempdir().unwrap();
    let [(_a, old, old_tables), (_b, new, new_tables)] = [1, 2].map(|at| state(folder.path(), at));
    for step in 0.. {
        let store = repository(&format!("{}/{step}", folder.path().display()), &[]).unwrap();
        store.prepare().unwrap();
        store.add(&old, &mut old_tables.clone()).unwrap();
        let dead = || RepositoryError::Unavailable("dead".to_owned());
        let die = move |call| (call < step).then_some(()).ok_or_else(dead);
        let (dying, _) = Hooked::over(&store, Box::new(die));
        let added = dying.add(&new, &mut new_tables.clone());
        let pruned = added.and_then(|_| dying.prune(NonZeroUsize::MIN));
        let newest = store.verify(&|_| {}).unwrap();
        assert!(
            newest == new || (newest == old && pruned.is_err()),
            "step {step}"
        );
        if pruned.is_ok() {
            assert_eq!(store.store.list(TABLES, "").unwrap().len(), 2);
            assert!(step > 10);
            return;
        }
    }
}

#[test]
fn pruning_at_any_step_of_a_backup_leaves_the_tables_that_it_reuses() {
    let folder = tempfile::tempdir().unwrap();
    let [(_a, first, tables), (_b, second, others)] = [1, 2].map(|at| state(folder.path(), at));
    let mut third = first.clone();
    third.backup.revision = 3;
    for step in 0.. {
        let store = repository(&format!("{}/{step}", folder.path().display()), &[]).unwrap();
        store.prepare().unwrap();
        store.add(&first, &mut tables.clone()).unwrap();
        store.add(&second, &mut others.clone()).unwrap();
        let rival = store.clone();
        let prune = move |call| {
            let outcome = (call == step).then(|| rival.prune(NonZeroUsize::MIN));
            outcome.transpose().map(drop)
        };
        let (adding, calls) = Hooked::over(&store, Box::new(prune));
        adding.add(&third, &mut tables.clone()).unwrap();
        assert_eq!(store.verify(&|_| {}).unwrap(), third, "step {step}");
        assert!(store.store.list(PRUNING, "").unwrap().is_empty());
        if calls.2.load(Ordering::Relaxed) <= step {
            return;
        }
    }
}

#[test]
fn a_table_that_the_node_sends_wrongly_is_not_stored() {
    let folder = tempfile::tempdir().unwrap();
    let [(_a, generation, _), (_b, _, mut others)] = [1, 2].map(|at| state(folder.path(), at));
    let store = repository(&format!("{}/store", folder.path().display()), &[]).unwrap();
    let refused = store.add(&generation, &mut others).unwrap_err();
    assert!(
        refused.to_string().contains("of the node is damaged"),
        "{refused}"
    );
    assert!(store.store.list(TABLES, "").unwrap().is_empty());
    assert_eq!(store.generations().unwrap(), []);
}

#[test]
fn failed_tries_leave_one_marker_and_a_damaged_list_keeps_no_backup_out() {
    let folder = tempfile::tempdir().unwrap();
    let [(_a, mut first, tables), (_b, second, others)] = [1, 2].map(|at| state(folder.path(), at));
    let store = repository(&format!("{}/store", folder.path().display()), &[]).unwrap();
    for time in 1..4 {
        first.backup.taken = kelp_seams::WallMillis::new(time);
        store.add(&first, &mut others.clone()).unwrap_err();
    }
    assert_eq!(store.store.list(PENDING, "").unwrap().len(), 1);
    store.add(&first, &mut tables.clone()).unwrap();
    let copied = [(); 2].map(|()| {
        store
            .add(&second, &mut others.clone())
            .unwrap()
            .copied_bytes
    });
    assert_eq!(copied, [others.0.bytes(), 0], "a table is stored once");
    let list = format!("{GENERATIONS}/{}", second.name());
    store.store.put(&list, b"damaged").unwrap();
    assert_eq!(store.newest().unwrap(), Some(first));
    // Its tables are not known, so none may go.
    store.prune(NonZeroUsize::MAX).unwrap_err();
    assert_eq!(store.store.list(TABLES, "").unwrap().len(), 4);
}
