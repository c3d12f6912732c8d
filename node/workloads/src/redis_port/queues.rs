//! Queues with blocking pops: no element is delivered twice or lost, and no waiter is forgotten.
//!
//! Each pop of unknown outcome may lose one element of its queue. BLMOVE loses none, and neither
//! does a pop of the `worker`, which stays connected, unless its node ends or closes the connection.
//!
//! A timeout or a later push would hide a lost wake-up. So one client waits without a timeout, on a
//! queue that gets one element. If the reply is late, the connection is kept until all faults end.

pub(super) mod jobs;
mod worker;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use kelp_history::{Anomaly, CallId, Finding};
use kelp_redis::Reply;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::call::{Call, Id, Outcome, Recorded, number, numbers, padded, verify_once};
use super::session::{HEALED_TIME_MAX, Link, NoReply, Session, command, multi};
use super::{KEYS_PER_LAST_READ, Shared, Traffic};

/// New queues are used after this time, so that an unknown outcome explains only a nearby loss.
const PERIOD_MILLIS: u64 = 3_000;
/// The timeout of a pop. Some clients disconnect earlier.
const BLOCK_MILLIS_MAX: u64 = 300;
/// A wait starts within about one commit of its push.
const OFFSET_MAX: Duration = Duration::from_millis(20);
/// After this time the client keeps the connection for later, and continues with another queue.
const LATE: Duration = Duration::from_millis(500);
/// Older waiting connections are closed, because the nodes have few connection slots.
const LATE_COUNT_MAX: usize = 8;

#[derive(Default)]
pub(super) struct Queues {
    keys: BTreeSet<String>,
    /// Connections that still wait although the push to their key was acknowledged.
    late: VecDeque<Wait>,
    lost_wake_up: Option<String>,
}

/// A pop without a timeout that has no reply yet.
struct Wait {
    key: String,
    call: CallId,
    link: Link,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Request {
    Push(String, Vec<Id>),
    /// Like `Move`, it returns one element or none.
    Pop(String),
    Move(String),
    /// Returns each queue and the destination of its moves, after all clients have ended.
    Read(Vec<String>),
}

#[derive(Default)]
struct Queue {
    pushes: BTreeMap<Id, Call<usize>>,
    popped: Taken,
    moved: Taken,
}

#[derive(Default)]
struct Taken {
    elements: Vec<Id>,
    unknown_count: usize,
}

impl Traffic for Queues {
    type Request = Request;

    const NAME: &'static str = "redis-queues";
    const CLIENTS: usize = 5;

    async fn client(shared: &Shared<Self>, mut session: Session, number: usize) {
        if number == Self::CLIENTS - 1 {
            return worker::run(shared, session).await;
        }
        let mut link = None;
        while session.pause().await {
            if number == 0 {
                link = push_to_waiter(shared, &mut session, link).await;
                continue;
            }
            let period = session.period(PERIOD_MILLIS);
            let key = format!("queues/shared/{period}");
            shared.lock().keys.insert(key.clone());
            if session.rng().chance(500) {
                push(&mut session, &key).await;
            } else {
                let moves = period.is_multiple_of(2) || session.rng().chance(200);
                pop_or_move(&mut session, key, moves).await;
            }
        }
    }

    async fn last_read(shared: &Shared<Self>, session: &mut Session) -> Option<()> {
        finish_late_waits(shared, session).await;
        let keys: Vec<_> = shared.lock().keys.iter().cloned().collect();
        read_queues(session, &keys).await?;
        // Only now is it certain that the cluster serves.
        if let Some(key) = shared.lock().lost_wake_up.take() {
            let reason = format!("a client still waits for {key}, after a push was acknowledged");
            session.env.report(Anomaly::LostDelivery, reason);
        }
        Some(())
    }

    fn check(calls: Vec<(Request, &Recorded)>) -> Result<(), Finding> {
        let mut queues: BTreeMap<String, Queue> = BTreeMap::new();
        for (request, call) in calls {
            match request {
                Request::Push(key, ids) => {
                    let call = Call::of(call)?;
                    queues
                        .entry(key)
                        .or_default()
                        .pushes
                        .extend(ids.into_iter().map(|id| (id, call.clone())));
                }
                Request::Pop(key) => queues
                    .entry(key)
                    .or_default()
                    .popped
                    .add(Call::of(call)?.outcome),
                Request::Move(key) => queues
                    .entry(key)
                    .or_default()
                    .moved
                    .add(Call::of(call)?.outcome),
                Request::Read(keys) => {
                    let lists: Vec<Vec<Id>> = Call::of(call)?.outcome.done().unwrap_or_default();
                    for (key, [left, moved]) in keys.iter().zip(lists.as_chunks().0) {
                        let queue = queues.entry(key.clone()).or_default();
                        queue.verify(left, moved).map_err(|mut finding| {
                            finding.reason = format!("in {key}, {}", finding.reason);
                            finding.by([call.id])
                        })?;
                    }
                }
            }
        }
        Ok(())
    }
}

async fn read_queues(session: &mut Session, keys: &[String]) -> Option<()> {
    for keys in keys.chunks(KEYS_PER_LAST_READ) {
        let reads = keys.iter().flat_map(|key| {
            ["", "/moved"].map(|suffix| command(&format!("LRANGE @{key}{suffix} 0 -1")))
        });
        let commands = multi(reads);
        let parse = |reply: &Reply| {
            let lists = reply
                .items()
                .filter(|lists| lists.len() == 2 * keys.len())?;
            lists.iter().map(numbers).collect::<Option<Vec<_>>>()
        };
        session
            .ask(Request::Read(keys.to_vec()), &commands, parse)
            .await?;
    }
    Some(())
}

/// Returns whether it was acknowledged.
async fn push(session: &mut Session, key: &str) -> bool {
    let id = session.env.next_delta();
    let element = if session.rng().chance(200) {
        padded(id)
    } else {
        id.to_string()
    };
    let push = [command(&format!("RPUSH @{key} {element}"))];
    let request = Request::Push(key.to_owned(), vec![id]);
    session.ask(request, &push, number::<usize>).await.is_some()
}

async fn pop_or_move(session: &mut Session, key: String, moves: bool) {
    let timeout = format!("0.{:03}", session.rng().within(1, BLOCK_MILLIS_MAX));
    let (line, request) = if moves {
        (
            format!("BLMOVE @{key} @{key}/moved LEFT RIGHT {timeout}"),
            Request::Move(key),
        )
    } else {
        let name = session.rng().pick(&["BLPOP", "BRPOP"]);
        (
            format!("{name} @queues/empty @{key} {timeout}"),
            Request::Pop(key),
        )
    };
    session.call(request, &[command(&line)], taken).await;
}

/// The elements in the reply to a pop or a move.
fn taken(reply: &Reply) -> Option<Vec<Id>> {
    match reply {
        Reply::Null => Some(Vec::new()),
        Reply::Array(pair) => Some(vec![number(pair.get(1)?)?]),
        element => Some(vec![number(element)?]),
    }
}

/// Waits on a new queue and pushes to it at about the same time. Returns the link if it is idle.
async fn push_to_waiter(
    shared: &Shared<Queues>,
    session: &mut Session,
    link: Option<Link>,
) -> Option<Link> {
    let mut link = match link {
        Some(link) => link,
        None => session.connect().await?,
    };
    let key = format!("queues/single/{}", session.env.next_delta());
    let offset = session.rng().duration(Duration::ZERO, OFFSET_MAX);
    shared.lock().keys.insert(key.clone());
    // A call that never ends has an unknown outcome.
    let call = session.begin(&Request::Pop(key.clone()));
    let wait = async {
        sleep(offset).await;
        let deadline = Instant::now() + LATE;
        link.send(&[command(&format!("BLPOP @{key} 0"))], deadline)
            .await?;
        Some(link.receive(deadline).await)
    };
    let (reply, is_pushed) = tokio::join!(wait, push(session, &key));
    let late = &mut shared.lock().late;
    match reply? {
        Ok(reply) => return end_wait(session, call, reply).then_some(link),
        Err(NoReply::Timeout) if is_pushed => late.push_front(Wait { key, call, link }),
        Err(_) => {}
    }
    late.truncate(LATE_COUNT_MAX);
    None
}

/// Each waiting connection must now get a reply or be closed.
async fn finish_late_waits(shared: &Shared<Queues>, session: &mut Session) {
    let late = std::mem::take(&mut shared.lock().late);
    for Wait {
        key,
        call,
        mut link,
    } in late
    {
        let deadline = Instant::now() + HEALED_TIME_MAX;
        if !session.env.healthy_nodes().contains(&link.node) || link.ping(deadline).await.is_none()
        {
            continue;
        }
        match link.receive(deadline).await {
            Ok(reply) => {
                end_wait(session, call, reply);
            }
            Err(NoReply::Closed) => {}
            Err(NoReply::Timeout) => {
                shared.lock().lost_wake_up = Some(key);
                return;
            }
        }
    }
}

/// Records the reply to a pop without a timeout. Returns whether it has an element.
fn end_wait(session: &Session, call: CallId, reply: Reply) -> bool {
    let outcome = session.outcome(&[reply], |reply| taken(reply).filter(|all| !all.is_empty()));
    session.end(call, &outcome);
    outcome.done().is_some()
}

impl Taken {
    fn add(&mut self, outcome: Outcome<Vec<Id>>) {
        match outcome {
            Outcome::Done(elements) => self.elements.extend(elements),
            Outcome::Refused(_) => {}
            Outcome::Unknown(_) => self.unknown_count += 1,
        }
    }
}

impl Queue {
    fn verify(&self, left: &[Id], moved: &[Id]) -> Result<(), Finding> {
        let found = [left, moved, &self.popped.elements].concat();
        let is_lost =
            |(id, push): &(&Id, &Call<usize>)| push.reply().is_some() && !found.contains(id);
        let explained = self
            .pushes
            .iter()
            .filter(is_lost)
            .take(self.popped.unknown_count);
        let all = found.iter().chain(explained.map(|(id, _)| id));
        verify_once(all.copied(), &self.pushes, Call::effect)?;
        let mut unreported: BTreeSet<_> = moved.iter().collect();
        if let Some(id) = self.moved.elements.iter().find(|id| !unreported.remove(id)) {
            let reason = format!("BLMOVE returned {id} without moving it");
            return Err(Finding::new(Anomaly::LostWrite, reason));
        }
        if unreported.len() > self.moved.unknown_count {
            let reason = format!("no BLMOVE returned the moved elements {unreported:?}");
            return Err(Finding::new(Anomaly::FailedWrite, reason));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::call::assert_finds;
    use super::*;

    #[test]
    fn only_a_pop_of_unknown_outcome_may_lose_an_element() {
        let mut queue = Queue::default();
        queue
            .pushes
            .extend((1..=4).map(|id| (id, Call::at(0, Outcome::Done(1)))));
        queue.popped.add(Outcome::Done(vec![1]));
        queue.moved.add(Outcome::Done(vec![2]));
        assert_eq!(queue.verify(&[3, 4], &[2]), Ok(()));
        assert_finds(queue.verify(&[1, 3, 4], &[2]), "twice");
        assert_finds(queue.verify(&[2, 3, 4], &[]), "without moving");
        assert_finds(queue.verify(&[4], &[2, 3]), "no BLMOVE");
        queue.moved.add(Outcome::unknown());
        assert_finds(queue.verify(&[4], &[2]), "lost");
        queue.popped.add(Outcome::unknown());
        assert_eq!(queue.verify(&[4], &[2]), Ok(()));
        assert_finds(queue.verify(&[], &[2]), "lost");
    }
}
