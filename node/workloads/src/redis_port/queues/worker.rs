//! A client that pops all the time and waits for each reply, as a job worker does.
//!
//! A stall therefore nearly always meets one of its pops. Whatever the node replies, even INDOUBT,
//! must account for the element.

use std::time::Duration;

use kelp_wire::NodeId;
use tokio::time::{Instant, sleep};

use super::super::Shared;
use super::super::call::{Id, Outcome, number};
use super::super::session::{HEALED_TIME_MAX, Link, Session, command};
use super::{Queues, Request, taken};

/// Jobs per queue. They are pushed at once, so that most requests are pops.
const JOBS: usize = 8;

/// The range of the time that a job takes.
const WORK: [Duration; 2] = [Duration::from_millis(50), Duration::from_millis(400)];

/// A node that replies INDOUBT because it has failed has ended within this time.
const STOP_TIME_MAX: Duration = Duration::from_secs(1);

pub(super) async fn run(shared: &Shared<Queues>, mut session: Session) {
    let stopped = session.env.stopped();
    let mut link = None;
    while session.pause().await {
        let key = format!("queues/jobs/{}", session.env.next_delta());
        shared.lock().keys.insert(key.clone());
        if !push_jobs(&mut session, &key).await {
            continue;
        }
        for _ in 0..JOBS {
            sleep(session.rng().duration(WORK[0], WORK[1])).await;
            if *stopped.borrow() {
                return;
            }
            if link.is_none() {
                link = session.connect().await;
            }
            let Some(open) = &mut link else {
                continue;
            };
            let call = session.begin(&Request::Pop(key.clone()));
            let outcome = pop(&mut session, open, &key).await;
            session.end(call, &outcome);
            if !matches!(outcome, Outcome::Done(_)) {
                link = None;
            }
        }
    }
}

/// Returns whether the push was acknowledged.
async fn push_jobs(session: &mut Session, key: &str) -> bool {
    let jobs: Vec<Id> = (0..JOBS).map(|_| session.env.next_delta()).collect();
    let mut push = command(&format!("RPUSH @{key}"));
    push.extend(jobs.iter().map(Id::to_string));
    let request = Request::Push(key.to_owned(), jobs);
    session
        .ask(request, &[push], number::<usize>)
        .await
        .is_some()
}

/// The outcome is unknown only if the pop may lose an element.
async fn pop(session: &mut Session, link: &mut Link, key: &str) -> Outcome<Vec<Id>> {
    let request = match session.rng().below(3) {
        0 => format!("BRPOP @{key} 0.2"),
        _ => format!("LPOP @{key}"),
    };
    let (began, deadline) = (session.now_millis(), Instant::now() + HEALED_TIME_MAX);
    let Some(replies) = link.exchange(&[command(&request)], deadline).await else {
        return link.no_reply();
    };
    match session.outcome(&replies, taken) {
        Outcome::Unknown(reason) if is_still_up(session, link.reached, began).await => {
            Outcome::Refused(format!(
                "{reason}; the node went on, so it must keep the element"
            ))
        }
        outcome => outcome,
    }
}

/// Whether the process that got a request at `began` continues after its reply.
async fn is_still_up(session: &mut Session, node: NodeId, began: u64) -> bool {
    sleep(STOP_TIME_MAX).await;
    !session.env.was_down(node, began, session.now_millis())
}
