//! Which reads get a thread, on an executor whose work the test runs by hand.

use std::collections::VecDeque;

use kelp_seams::{BlockingWork, JobHandle};

use super::*;
use crate::base::memory_plan::MemoryPlan;
use crate::observe::MemoryMetrics;
use crate::ports::connections::mailbox::{self, Mailbox};

#[derive(Default)]
struct ManualExecutor(Mutex<VecDeque<BlockingWork>>);

impl Executor for ManualExecutor {
    fn spawn(&self, _: &str, _: Box<dyn kelp_seams::Job>) -> JobHandle {
        unreachable!("a read starts no job")
    }

    fn run_blocking(&self, work: BlockingWork) {
        lock(&self.0).push_back(work);
    }
}

struct Fixture {
    executor: Arc<ManualExecutor>,
    reads: Arc<DiskReads>,
    mailbox: Arc<Mailbox>,
}

impl Fixture {
    fn new() -> Self {
        let memory = Arc::new(MemoryMetrics::new(MemoryPlan::new(512 << 20, 100)));
        let budget = Budget::new(usize::MAX, Arc::default(), memory, ReadThreads::default());
        let executor = Arc::<ManualExecutor>::default();
        let reads = DiskReads::new(&(Arc::clone(&executor) as Arc<dyn Executor>), &budget);
        Self {
            executor,
            reads,
            mailbox: Arc::default(),
        }
    }

    /// Starts a read that passes `key_count` keys and needs `work`.
    fn start(&self, token: u32, class: ReadClass, key_count: usize, work: u64) {
        let serve = move |_: &mut BytesMut, limit: ReadLimit| {
            let fits = key_count <= limit.walked_keys_max && work <= limit.work_max;
            Ok(fits.then_some(Status::Ok))
        };
        let pending = PendingRequest::new(token, Arc::clone(&self.mailbox));
        self.reads.start(pending, class, Box::new(serve));
    }

    /// The work that would be on a thread now.
    async fn take_work(&self) -> VecDeque<BlockingWork> {
        // The clock is paused, so this returns when all tasks wait.
        tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        std::mem::take(&mut lock(&self.executor.0))
    }

    /// Runs work until there is none. Returns the tokens of the finished reads, and the most
    /// threads that were used.
    async fn run_all(&self) -> (Vec<u32>, usize) {
        let mut thread_count = 0;
        loop {
            let work = self.take_work().await;
            if work.is_empty() {
                break;
            }
            thread_count = thread_count.max(work.len());
            run(work);
        }
        let mut completions = Vec::new();
        self.mailbox.take(&mut completions);
        let tokens = completions.iter().map(|completion| match completion {
            mailbox::Completion::Served {
                token,
                result: Ok(served),
            } if served.status == Status::Ok => *token,
            _ => panic!("a read has failed"),
        });
        (tokens.collect(), thread_count)
    }
}

fn run(work: VecDeque<BlockingWork>) {
    for work in work {
        work()();
    }
}

#[tokio::test(start_paused = true)]
async fn first_tries_take_only_their_part_of_the_threads() {
    let fixture = Fixture::new();
    for _ in 0..2 {
        for token in 0..50 {
            fixture.start(token, ReadClass::Unknown, 0, 1);
        }
        let (finished, thread_count) = fixture.run_all().await;
        assert_eq!((finished.len(), thread_count), (50, 4));
    }
}

#[tokio::test(start_paused = true)]
async fn short_and_long_reads_finish_while_walks_hold_their_threads() {
    let fixture = Fixture::new();
    for token in 0..4 {
        fixture.start(token, ReadClass::Walk, 1_000_000, 1);
    }
    run(fixture.take_work().await);
    let walks = fixture.take_work().await;
    assert_eq!(walks.len(), 2);

    fixture.start(10, ReadClass::Unknown, 0, 1);
    fixture.start(11, ReadClass::Walk, 100, 1);
    fixture.start(12, ReadClass::Unknown, 0, SHORT_WORK_MAX + 1);
    assert_eq!(fixture.run_all().await.0, [10, 11, 12]);

    run(walks);
    assert_eq!(fixture.run_all().await.0.len(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_walk_with_a_large_reply_becomes_a_long_read_and_a_long_read_runs_once() {
    let fixture = Fixture::new();
    fixture.start(1, ReadClass::Walk, 1_000_000, SHORT_WORK_MAX + 1);
    assert_eq!(fixture.run_all().await.0, [1]);
    fixture.start(2, ReadClass::Long, 0, SHORT_WORK_MAX + 1);
    run(fixture.take_work().await);
    assert_eq!(fixture.run_all().await, (vec![2], 0));
}
