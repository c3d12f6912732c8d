//! Something happens before each call to the store, in turn.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;

use bytes::Bytes;
use futures_util::FutureExt;

use super::{add, now, prune, repository, state, writer};
use crate::error::Result;
use crate::repository::{GENERATIONS, PENDING, PRUNING, TABLES};
use crate::{
    Change, Generation, Object, Pending, Repository, RepositoryError, Retention, Store, Writer,
};

type Hook = Box<dyn Fn(usize) -> Result<()> + Send + Sync>;

/// Calls the hook with the number of each call.
struct Hooked {
    store: Arc<dyn Store>,
    hook: Hook,
    count: AtomicUsize,
    /// The number of a call whose answer has not come yet.
    unanswered: Arc<AtomicUsize>,
}

impl Hooked {
    /// A writer whose calls after its admission pass the hook.
    fn over(repository: &Repository, hook: Hook) -> (Writer, Arc<Self>) {
        let mut hooked = writer(repository);
        let store = Arc::new(Self {
            store: hooked.repository.store,
            hook,
            count: AtomicUsize::new(0),
            unanswered: Arc::new(AtomicUsize::new(usize::MAX)),
        });
        hooked.repository.store = store.clone();
        (hooked, store)
    }

    fn next<T: Send + 'static>(&self, call: impl FnOnce(&dyn Store) -> Pending<T>) -> Pending<T> {
        let number = self.count.fetch_add(1, Ordering::Relaxed);
        let mut answer = match (self.hook)(number) {
            Ok(()) => call(&*self.store),
            Err(error) => Box::pin(std::future::ready(Err(error))),
        };
        let unanswered = Arc::clone(&self.unanswered);
        Box::pin(std::future::poll_fn(move |context| {
            if unanswered.load(Ordering::Relaxed) == number {
                return Poll::Pending;
            }
            answer.poll_unpin(context)
        }))
    }
}

impl Store for Hooked {
    fn list(&self, folder: String, after: String) -> Pending<Vec<Object>> {
        self.next(|store| store.list(folder, after))
    }

    fn read(&self, name: String, offset: u64, bytes_max: usize) -> Pending<Option<Bytes>> {
        self.next(|store| store.read(name, offset, bytes_max))
    }

    fn change(&self, name: String, change: Change) -> Pending<String> {
        self.next(|store| store.change(name, change))
    }

    fn check_unused(&self) -> Pending<()> {
        self.next(|store| store.check_unused())
    }

    fn pause(&self, time: std::time::Duration) -> Pending<()> {
        self.next(|store| store.pause(time))
    }
}

/// Reads every object, and returns the newest generation.
fn verified(store: &Repository) -> Generation {
    let inventory = now(store.verify(&|_| {})).unwrap();
    assert!(inventory.listed.iter().all(|own| own.damage.is_none()));
    inventory.plan(None).unwrap().generation().clone()
}

#[test]
fn a_backup_that_dies_at_any_step_leaves_a_whole_generation() {
    let folder = tempfile::tempdir().unwrap();
    let [(_a, old, old_tables), (_b, new, new_tables)] = [1, 2].map(|at| state(folder.path(), at));
    for step in 0.. {
        let store = repository(&folder.path().join(step.to_string()));
        add(&writer(&store), &old, &old_tables).unwrap();
        let dead = || RepositoryError::Unavailable("dead".to_owned());
        let die = move |call| (call < step).then_some(()).ok_or_else(dead);
        let (dying, _) = Hooked::over(&store, Box::new(die));
        let added = add(&dying, &new, &new_tables);
        let pruned = added.and_then(|_| prune(&dying, NonZeroUsize::MIN));
        let newest = verified(&store);
        assert!(
            newest == new || (newest == old && pruned.is_err()),
            "step {step}"
        );
        if pruned.is_ok() {
            assert_eq!(now(store.list(TABLES, "")).unwrap().len(), 2);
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
        let store = repository(&folder.path().join(step.to_string()));
        add(&writer(&store), &first, &tables).unwrap();
        add(&writer(&store), &second, &others).unwrap();
        let rival = writer(&store);
        let hook = move |call| {
            let outcome = (call == step).then(|| prune(&rival, NonZeroUsize::MIN));
            outcome.transpose().map(drop)
        };
        let (adding, calls) = Hooked::over(&store, Box::new(hook));
        add(&adding, &third, &tables).unwrap();
        assert_eq!(verified(&store), third, "step {step}");
        assert!(now(store.list(PRUNING, "")).unwrap().is_empty());
        if calls.count.load(Ordering::Relaxed) <= step {
            return;
        }
    }
}

#[test]
fn a_table_that_the_node_sends_wrongly_is_not_stored() {
    let folder = tempfile::tempdir().unwrap();
    let [(_a, generation, _), (_b, _, others)] = [1, 2].map(|at| state(folder.path(), at));
    let store = repository(&folder.path().join("store"));
    let refused = add(&writer(&store), &generation, &others).unwrap_err();
    assert!(
        refused.to_string().contains("of the node is damaged"),
        "{refused}"
    );
    assert!(now(store.list(TABLES, "")).unwrap().is_empty());
    assert_eq!(now(store.generations()).unwrap(), []);
}

#[test]
fn failed_tries_leave_one_marker_and_a_damaged_list_keeps_no_backup_out() {
    let folder = tempfile::tempdir().unwrap();
    let [(_a, mut first, tables), (_b, second, others)] = [1, 2].map(|at| state(folder.path(), at));
    let store = repository(&folder.path().join("store"));
    for time in 1..4 {
        first.backup.taken = kelp_seams::WallMillis::new(time);
        add(&writer(&store), &first, &others).unwrap_err();
    }
    assert_eq!(now(store.list(PENDING, "")).unwrap().len(), 1);
    add(&writer(&store), &first, &tables).unwrap();
    let copied = [(); 2].map(|()| add(&writer(&store), &second, &others).unwrap().copied_bytes);
    assert_eq!(copied, [others.bytes(), 0], "a table is stored once");
    let list = format!("{GENERATIONS}/{}", second.name());
    now(store.put(&list, "damaged")).unwrap();
    assert_eq!(now(store.newest()).unwrap(), Some(first));
    // Its tables are not known, so none may go.
    prune(&writer(&store), NonZeroUsize::MAX).unwrap_err();
    assert_eq!(now(store.list(TABLES, "")).unwrap().len(), 4);
}

#[test]
fn a_removal_without_an_answer_leaves_the_marker_of_its_pruning() {
    let folder = tempfile::tempdir().unwrap();
    let [(_a, old, old_tables), (_b, new, new_tables)] = [1, 2].map(|at| state(folder.path(), at));
    let mut guarded_count = 0;
    for step in 0.. {
        let store = repository(&folder.path().join(step.to_string()));
        add(&writer(&store), &old, &old_tables).unwrap();
        add(&writer(&store), &new, &new_tables).unwrap();
        let late = || RepositoryError::Unavailable("no answer".to_owned());
        let fail = move |call| (call != step).then_some(()).ok_or_else(late);
        let (failing, calls) = Hooked::over(&store, Box::new(fail));
        drop(prune(&failing, NonZeroUsize::MIN));
        let count = |folder| now(store.list(folder, "")).unwrap().len();
        guarded_count += usize::from(count(PRUNING) == 1 && count(TABLES) > 2);
        if calls.count.load(Ordering::Relaxed) <= step {
            break;
        }
    }
    assert_eq!(guarded_count, 2, "one step for each old table");
}

/// Drops a pruning while each of its calls waits, in turn. Returns how often a marker stayed until
/// the answer.
fn drop_at_each_step(keep: NonZeroUsize) -> usize {
    let folder = tempfile::tempdir().unwrap();
    let states = [1, 2].map(|at| state(folder.path(), at));
    let mut guarded_count = 0;
    for step in 0.. {
        let store = repository(&folder.path().join(step.to_string()));
        for (_, generation, tables) in &states {
            add(&writer(&store), generation, tables).unwrap();
        }
        let (slow, calls) = Hooked::over(&store, Box::new(|_| Ok(())));
        calls.unanswered.store(step, Ordering::Relaxed);
        let retention = Retention { keep, every: None };
        if let Some(pruned) = slow.prune(retention).now_or_never() {
            pruned.unwrap();
            break;
        }
        let markers = || now(store.list(PRUNING, "")).unwrap().len();
        slow.repository.end_dropped_prunings().now_or_never();
        guarded_count += markers();
        calls.unanswered.store(usize::MAX, Ordering::Relaxed);
        now(slow.repository.end_dropped_prunings());
        assert_eq!(markers(), 0, "step {step}");
    }
    guarded_count
}

#[test]
fn a_dropped_pruning_removes_its_marker_after_the_answer_to_its_last_request() {
    let guarded_count = drop_at_each_step(NonZeroUsize::MIN);
    assert_eq!(guarded_count, 3, "the marker, and each old table");
}

#[test]
fn a_pruning_without_unused_tables_writes_no_marker() {
    assert_eq!(drop_at_each_step(NonZeroUsize::MAX), 0);
}
