//! Queues with blocking pops: no element is delivered twice or lost, and no waiter is forgotten.
//!
//! Each pop of unknown outcome may lose one element of its queue. BLMOVE loses none, and neither
//! does a pop of the `worker`, which stays connected, unless its node ends or closes the connection.
//!
//! A timeout or a later push would hide a lost wake-up. So one client waits without a timeout, on a
//! queue that gets one element. If the reply is late, the connection is kept until all faults end.

mod worker;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::call::{Call, Id, Outcome, items, number, numbers, padded, verify_once};
use super::session::{HEALED_TIME_MAX, Link, NoReply, Session, command, multi};
use super::{Shared, Traffic};
use crate::sim::workload::RespValue;

/// New queues are used after this time, so that an unknown outcome explains only a nearby loss.
const GENERATION_MILLIS: u64 = 3_000;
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
    by_key: BTreeMap<String, Queue>,
    /// Connections that still wait although the push to their key was acknowledged.
    late: VecDeque<(String, Link)>,
    lost_wake_up: Option<String>,
}

#[derive(Default)]
struct Queue {
    pushes: BTreeMap<Id, Call<usize>>,
    popped: Taken,
    moved: Taken,
    /// The queue and the destination of its moves, as each node returned them in the end.
    last_reads: Vec<[Vec<Id>; 2]>,
}

#[derive(Default)]
struct Taken {
    elements: Vec<Id>,
    unknown_count: usize,
}

impl Traffic for Queues {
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
            let generation = session.now_millis() / GENERATION_MILLIS;
            let key = format!("queues/shared/{generation}");
            if session.rng().chance(500) {
                push(shared, &mut session, &key).await;
            } else {
                let moves = generation.is_multiple_of(2) || session.rng().chance(200);
                pop_or_move(shared, &mut session, &key, moves).await;
            }
        }
    }

    async fn last_read(shared: &Shared<Self>, session: &mut Session) -> Option<()> {
        finish_late_waits(shared, session).await;
        let keys: Vec<_> = shared.lock().by_key.keys().cloned().collect();
        let reads = keys.iter().flat_map(|key| {
            ["", "/moved"].map(|suffix| command(&format!("LRANGE {key}{suffix} 0 -1")))
        });
        let commands = multi(reads);
        let parse = |reply: &RespValue| {
            let lists = items(reply).filter(|lists| lists.len() == 2 * keys.len())?;
            lists.iter().map(numbers).collect::<Option<Vec<_>>>()
        };
        let call = session.call(&commands, parse).await;
        for (key, lists) in keys.iter().zip(call.reply()?.as_chunks().0) {
            shared.lock().queue(key).last_reads.push(lists.clone());
        }
        Some(())
    }

    fn verify(&self) -> Result<(), String> {
        for (key, queue) in &self.by_key {
            for [left, moved] in &queue.last_reads {
                queue
                    .verify(left, moved)
                    .map_err(|text| format!("{key}: {text}"))?;
                if self.lost_wake_up.as_ref() == Some(key) {
                    return Err(format!(
                        "a client still waits for {key} after {:?}",
                        queue.pushes
                    ));
                }
            }
        }
        Ok(())
    }
}

/// Returns whether it was acknowledged.
async fn push(shared: &Shared<Queues>, session: &mut Session, key: &str) -> bool {
    let id = session.env.next_delta();
    let element = if session.rng().chance(200) {
        padded(id)
    } else {
        id.to_string()
    };
    let call = session
        .call(&[command(&format!("RPUSH {key} {element}"))], number)
        .await;
    let is_done = call.reply().is_some();
    shared.lock().queue(key).pushes.insert(id, call);
    is_done
}

async fn pop_or_move(shared: &Shared<Queues>, session: &mut Session, key: &str, moves: bool) {
    let timeout = format!("0.{:03}", session.rng().within(1, BLOCK_MILLIS_MAX));
    let line = if moves {
        format!("BLMOVE {key} {key}/moved LEFT RIGHT {timeout}")
    } else {
        format!(
            "{} queues/empty {key} {timeout}",
            session.rng().pick(&["BLPOP", "BRPOP"])
        )
    };
    let call = session.call(&[command(&line)], taken).await;
    let mut queues = shared.lock();
    let Queue { moved, popped, .. } = queues.queue(key);
    if moves { moved } else { popped }.add(call.outcome);
}

/// The elements in the reply to a pop or a move.
fn taken(reply: &RespValue) -> Option<Vec<Id>> {
    match reply {
        RespValue::Null => Some(Vec::new()),
        RespValue::Array(pair) => Some(vec![number(pair.get(1)?)?]),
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
    // The outcome is unknown until a reply arrives.
    shared.lock().queue(&key).popped.unknown_count = 1;
    let wait = async {
        sleep(offset).await;
        let deadline = Instant::now() + LATE;
        link.send(&[command(&format!("BLPOP {key} 0"))], deadline)
            .await?;
        Some(link.receive(deadline).await)
    };
    let (reply, is_pushed) = tokio::join!(wait, push(shared, session, &key));
    let mut queues = shared.lock();
    match reply? {
        Ok(reply) => return queues.end_wait(session, &key, reply).then_some(link),
        Err(NoReply::Timeout) if is_pushed => queues.late.push_front((key, link)),
        Err(_) => {}
    }
    queues.late.truncate(LATE_COUNT_MAX);
    None
}

/// Each waiting connection must now get a reply or be closed.
async fn finish_late_waits(shared: &Shared<Queues>, session: &mut Session) {
    let late = std::mem::take(&mut shared.lock().late);
    for (key, mut link) in late {
        let deadline = Instant::now() + HEALED_TIME_MAX;
        if !session.env.healthy_nodes().contains(&link.node) || link.ping(deadline).await.is_none()
        {
            continue;
        }
        match link.receive(deadline).await {
            Ok(reply) => {
                shared.lock().end_wait(session, &key, reply);
            }
            Err(NoReply::Closed) => {}
            Err(NoReply::Timeout) => {
                shared.lock().lost_wake_up = Some(key);
                return;
            }
        }
    }
}

impl Queues {
    fn queue(&mut self, key: &str) -> &mut Queue {
        self.by_key.entry(key.to_owned()).or_default()
    }

    /// Records the reply to a pop without a timeout. Returns whether it has an element.
    fn end_wait(&mut self, session: &Session, key: &str, reply: RespValue) -> bool {
        let popped = &mut self.queue(key).popped;
        popped.unknown_count = 0;
        popped.add(session.outcome(&[reply], |reply| taken(reply).filter(|all| !all.is_empty())));
        !popped.elements.is_empty()
    }
}

impl Taken {
    fn add(&mut self, outcome: Outcome<Vec<Id>>) {
        match outcome {
            Outcome::Done(elements) => self.elements.extend(elements),
            Outcome::Refused => {}
            Outcome::Unknown => self.unknown_count += 1,
        }
    }
}

impl Queue {
    fn verify(&self, left: &[Id], moved: &[Id]) -> Result<(), String> {
        let found = [left, moved, &self.popped.elements].concat();
        let is_lost =
            |(id, push): &(&Id, &Call<usize>)| push.reply().is_some() && !found.contains(id);
        let explained = self
            .pushes
            .iter()
            .filter(is_lost)
            .take(self.popped.unknown_count);
        let all = found.iter().chain(explained.map(|(id, _)| id));
        verify_once(all.copied(), &self.pushes, Call::is_executed)?;
        let mut unreported: BTreeSet<_> = moved.iter().collect();
        if let Some(id) = self.moved.elements.iter().find(|id| !unreported.remove(id)) {
            return Err(format!("BLMOVE returned {id} without moving it"));
        }
        if unreported.len() > self.moved.unknown_count {
            return Err(format!(
                "no BLMOVE returned the moved elements {unreported:?}"
            ));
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
        queue.moved.add(Outcome::Unknown);
        assert_finds(queue.verify(&[4], &[2]), "lost");
        queue.popped.add(Outcome::Unknown);
        assert_eq!(queue.verify(&[4], &[2]), Ok(()));
        assert_finds(queue.verify(&[], &[2]), "lost");
    }
}
