//! A producer and its workers: each job is delivered or stored, once.
//!
//! A worker reads until its node closes the connection, also when it leaves. So a pop without a reply
//! may lose a job only if that node has ended since: until then it must put the job back.

use std::collections::BTreeSet;
use std::time::Duration;

use kelp_history::{CallId, Finding};
use kelp_wire::NodeId;
use tokio::time::Instant;

use super::super::call::{Id, Outcome, Recorded, number};
use super::super::session::{HEALED_TIME_MAX, Link, NoReply, Session, command};
use super::super::{Shared, Traffic, check};
use super::{PERIOD_MILLIS, Queues, Request, read_queues, taken};

/// The name of the workload.
pub const NAME: &str = "redis-jobs";

/// Above 64 KiB, a node that pops in its own shard can lose the reply with a snapshot.
const JOB_BYTES_MAX: usize = 60 << 10;

/// After this time each worker leaves. A blocking pop and a failover take less.
const REPLY_TIME_MAX: Duration = Duration::from_secs(3);

const LARGE_PERMILLE: u64 = 50;
const PIPELINE_DEPTH_MAX: usize = 3;
const PAUSE_MAX: Duration = Duration::from_millis(900);

/// The share of the requests after which a worker leaves, unless it has its reply in time.
const LEAVING_PERMILLE: u64 = 300;
/// Those times: within a commit, and within a failover.
const LEAVING_MILLIS: [u64; 2] = [20, 1_000];

pub(in crate::redis_port) struct Jobs {
    job_bytes_max: usize,
    keys: BTreeSet<String>,
    /// The pops without a reply, with their nodes and the milliseconds at which they were sent.
    unanswered: Vec<(CallId, NodeId, u64)>,
    /// When the nodes must have put their jobs back.
    deadline: Option<Instant>,
}

impl Jobs {
    pub(in crate::redis_port) fn up_to(job_bytes_max: usize) -> Self {
        Self {
            job_bytes_max,
            keys: BTreeSet::new(),
            unanswered: Vec::new(),
            deadline: None,
        }
    }
}

impl Default for Jobs {
    fn default() -> Self {
        Self::up_to(JOB_BYTES_MAX)
    }
}

impl Traffic for Jobs {
    type Request = Request;

    const NAME: &'static str = NAME;
    const ENDS_AT_EACH_NODE: bool = false;

    async fn client(shared: &Shared<Self>, mut session: Session, number: usize) {
        let (env, mut link) = (session.env.clone(), None);
        let pause = || env.rng().duration(Duration::ZERO, PAUSE_MAX) / env.speed_up();
        while env.rest_unless_stopped(pause()).await {
            let key = format!("jobs/{}", session.period(PERIOD_MILLIS));
            shared.lock().keys.insert(key.clone());
            if number == 0 {
                let bytes_max = shared.lock().job_bytes_max;
                produce(&mut session, key, bytes_max).await;
            } else if let Some(open) = link {
                link = work(shared, &mut session, open, &key).await;
            } else {
                link = session.connect().await;
            }
        }
    }

    async fn last_read(shared: &Shared<Self>, session: &mut Session) -> Option<()> {
        for (call, node, sent) in std::mem::take(&mut shared.lock().unanswered) {
            let outcome: Outcome<()> = if session.env.was_down(node, sent, session.now_millis()) {
                Outcome::Unknown(format!("no reply, and node {node} has ended"))
            } else {
                Outcome::Refused(format!("no reply, so node {node} must keep the job"))
            };
            session.end(call, &outcome);
        }
        let keys: Vec<_> = shared.lock().keys.iter().cloned().collect();
        read_queues(session, &keys).await?;
        let now = Instant::now();
        let is_late = now
            >= *shared
                .lock()
                .deadline
                .get_or_insert(now + HEALED_TIME_MAX / 2);
        (is_late || session.env.history().with_calls(check::<Self>).is_ok()).then_some(())
    }

    /// Only the last read of a queue counts, because a job may be put back after an earlier one.
    fn check(calls: Vec<(Request, &Recorded)>) -> Result<(), Finding> {
        let mut read = BTreeSet::new();
        let counts = |(request, call): &(Request, &Recorded)| match request {
            Request::Read(keys) => call.reply().is_some() && read.insert(keys.clone()),
            _ => true,
        };
        let mut calls: Vec<_> = calls.into_iter().rev().filter(counts).collect();
        calls.reverse();
        Queues::check(calls)
    }
}

/// Pushes about as many jobs as the workers take, so that some of them wait.
async fn produce(session: &mut Session, key: String, bytes_max: usize) {
    let rng = session.rng();
    let jobs: Vec<Id> = (0..rng.within(1, 4))
        .map(|_| session.env.next_delta())
        .collect();
    let mut push = command(&format!("RPUSH @{key}"));
    push.extend(jobs.iter().map(|id| {
        let bytes = if rng.chance(LARGE_PERMILLE) {
            bytes_max >> rng.below(5)
        } else {
            0
        };
        let digits = id.to_string();
        "0".repeat(bytes.saturating_sub(digits.len())) + &digits
    }));
    session
        .call(Request::Push(key, jobs), &[push], number::<usize>)
        .await;
}

/// Sends one pop or a pipeline of them. Returns the link if it can be used again.
async fn work(
    shared: &Shared<Jobs>,
    session: &mut Session,
    mut link: Link,
    key: &str,
) -> Option<Link> {
    let rng = session.rng().clone();
    let pops = if rng.chance(500) {
        vec![command(&format!("BLPOP @{key} 1"))]
    } else {
        vec![command(&format!("LPOP @{key}")); 1 + rng.index(PIPELINE_DEPTH_MAX)]
    };
    let (sent, request) = (session.now_millis(), Request::Pop(key.to_owned()));
    let calls: Vec<_> = pops.iter().map(|_| session.begin(&request)).collect();
    let leaves_at = Instant::now()
        + if rng.chance(LEAVING_PERMILLE) {
            Duration::from_millis(rng.below(*rng.pick(&LEAVING_MILLIS)))
        } else {
            REPLY_TIME_MAX
        };
    let mut deadline = leaves_at + HEALED_TIME_MAX;
    let mut is_usable = link.send(&pops, deadline).await.is_some();
    for call in calls {
        let mut reply = link.receive(leaves_at).await;
        if reply == Err(NoReply::Timeout) {
            is_usable = false;
            link.close_sending(deadline).await;
        }
        // A machine that has lost its power does not close the connection.
        while reply == Err(NoReply::Timeout)
            && Instant::now() < deadline
            && !session
                .env
                .was_down(link.reached, sent, session.now_millis())
        {
            reply = link.receive(Instant::now() + PAUSE_MAX).await;
            // A fault may last until the clients stop.
            if !*session.env.stopped().borrow() {
                deadline = Instant::now() + HEALED_TIME_MAX;
            }
        }
        match reply.map(|reply| session.outcome(&[reply], taken)) {
            Ok(Outcome::Unknown(_)) | Err(_) => {
                is_usable = false;
                shared.lock().unanswered.push((call, link.reached, sent));
            }

            Ok(outcome) => session.end(call, &outcome),
        }
    }
    is_usable.then_some(link)
}
