//! A subscriber that stays connected gets each message once, in the order of its publisher.
//!
//! Messages form streams: one per publishing connection, and one for all that go through the log.
//! A subscriber may miss the end of a stream, because its node or the publisher's may fail. It must
//! not see a gap. After the faults, a last message on each open stream must reach every subscriber
//! that is still connected.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::call::{Call, Id, Outcome, items, number, text, verify_once};
use super::session::{HEALED_TIME_MAX, Link, NoReply, Session, command, multi};
use super::{Shared, Traffic};
use crate::sim::workload::RespValue;

/// A subscriber sends PING after this time without a message.
const IDLE: Duration = Duration::from_millis(500);
/// It leaves a node that answers none of this many, which is longer than most faults last.
const PINGS_MAX: u32 = 20;

#[derive(Default)]
pub(super) struct PubSub {
    messages: BTreeMap<Id, Message>,
    subscriptions: Vec<Subscription>,
    /// The stopped publishers, with their client numbers.
    publishers: Vec<(usize, Session)>,
    /// The connections that were open at the stop, with their indexes in `subscriptions`.
    subscribers: Vec<(usize, Link)>,
}

#[derive(Debug)]
struct Message {
    stream: Stream,
    call: Call<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stream {
    Log,
    Connection { client: usize, link: usize },
}

#[derive(Default)]
struct Subscription {
    confirmed: u64,
    received: Vec<Id>,
    /// The last messages, if it was still connected when the time for them had passed.
    overdue: BTreeSet<Id>,
}

impl Traffic for PubSub {
    const NAME: &'static str = "redis-pubsub";

    async fn client(shared: &Shared<Self>, mut session: Session, number: usize) {
        if number.is_multiple_of(2) {
            while session.pause().await {
                subscribe(shared, &mut session).await;
            }
            return;
        }
        while session.pause().await {
            publish(shared, &mut session, number).await;
            // A connection that needs no majority stays with an isolated node.
            if number == 1 {
                for _ in 0..3 {
                    publish_in_log(shared, &mut session).await;
                }
            }
        }
        shared.lock().publishers.push((number, session));
    }

    async fn last_read(shared: &Shared<Self>, session: &mut Session) -> Option<()> {
        let mut last = BTreeSet::from([publish_in_log(shared, session).await?]);
        let healthy = session.env.healthy_nodes();
        let publishers = std::mem::take(&mut shared.lock().publishers);
        for (number, mut publisher) in publishers {
            if publisher.node().is_some_and(|node| healthy.contains(&node)) {
                last.extend(publish(shared, &mut publisher, number).await);
            }
        }
        let subscribers = std::mem::take(&mut shared.lock().subscribers);
        for (index, mut link) in subscribers {
            let (mut missing, deadline) = (last.clone(), Instant::now() + HEALED_TIME_MAX);
            if !healthy.contains(&link.node) || link.ping(deadline).await.is_none() {
                continue;
            }
            while !missing.is_empty() {
                let received = link.receive(deadline).await;
                let subscription = &mut shared.lock().subscriptions[index];
                match received {
                    Ok(reply) => subscription.add(session, reply),
                    Err(NoReply::Closed) => break,
                    Err(NoReply::Timeout) => subscription.overdue.append(&mut missing),
                }
                missing.retain(|id| subscription.received.last() != Some(id));
            }
        }
        Some(())
    }

    fn verify(&self) -> Result<(), String> {
        self.subscriptions.iter().try_for_each(|subscription| {
            let verified = subscription.verify(&self.messages);
            verified.map_err(|text| {
                format!(
                    "subscriber since {} ms: message {text}",
                    subscription.confirmed
                )
            })
        })
    }
}

/// Returns the message if it was acknowledged. That needs no majority, so it is not progress.
async fn publish(shared: &Shared<PubSub>, session: &mut Session, client: usize) -> Option<Id> {
    let id = session.env.next_delta();
    let call = session
        .call_uncounted(&[command(&format!("PUBLISH news {id}"))], number)
        .await;
    let link = session.link_count;
    shared
        .lock()
        .add(id, Stream::Connection { client, link }, call)
}

async fn publish_in_log(shared: &Shared<PubSub>, session: &mut Session) -> Option<Id> {
    let id = session.env.next_delta();
    let commands = multi([&format!("PUBLISH news {id}"), "INCR pubsub/count"].map(command));
    let call = session
        .call(&commands, |reply| number(items(reply)?.first()?))
        .await;
    shared.lock().add(id, Stream::Log, call)
}

/// Receives messages until the connection fails or the clients stop.
async fn subscribe(shared: &Shared<PubSub>, session: &mut Session) -> Option<()> {
    let mut link = session.connect().await?;
    let start = command(
        session
            .rng()
            .pick::<&str>(&["SUBSCRIBE news", "PSUBSCRIBE n*"]),
    );
    let replies = link.exchange(&[start], Instant::now() + IDLE).await?;
    let is_confirmed = |reply: &RespValue| {
        text(items(reply)?.first()?)?
            .ends_with("subscribe")
            .then_some(())
    };
    if session.outcome(&replies, is_confirmed) != Outcome::Done(()) {
        return None;
    }
    let index = shared.lock().subscriptions.len();
    shared.lock().subscriptions.push(Subscription {
        confirmed: session.now_millis(),
        ..Subscription::default()
    });
    let (stop, mut ping_count) = (session.env.stopped(), 0);
    while !*stop.borrow() {
        match link.receive(Instant::now() + IDLE).await {
            Ok(reply) => {
                ping_count = 0;
                shared.lock().subscriptions[index].add(session, reply);
            }
            Err(NoReply::Timeout) if ping_count < PINGS_MAX => {
                ping_count += 1;
                link.ping(Instant::now() + IDLE).await?;
            }
            Err(_) => return None,
        }
    }
    shared.lock().subscribers.push((index, link));
    Some(())
}

impl PubSub {
    fn add(&mut self, id: Id, stream: Stream, call: Call<usize>) -> Option<Id> {
        let acknowledged = call.reply().map(|_| id);
        self.messages.insert(id, Message { stream, call });
        acknowledged
    }
}

impl Subscription {
    fn add(&mut self, session: &Session, reply: RespValue) {
        let parse = |reply: &RespValue| match text(items(reply)?.first()?)? {
            "message" | "pmessage" => number(items(reply)?.last()?).map(Some),
            "pong" => Some(None),
            _ => None,
        };
        if let Outcome::Done(Some(id)) = session.outcome(&[reply], parse) {
            self.received.push(id);
        }
    }

    fn verify(&self, messages: &BTreeMap<Id, Message>) -> Result<(), String> {
        let received = self
            .received
            .iter()
            .filter_map(|id| messages.get_key_value(id));
        // When the newest received message of each stream was sent.
        let (mut newest, mut late) = (BTreeMap::new(), None);
        for (id, message) in received {
            let time = newest.entry(message.stream).or_insert(0);
            late = late.or(message.call.is_done_before(*time).then_some(id));
            *time = message.call.began.max(*time);
        }
        verify_once(
            self.received.iter().copied(),
            messages,
            |Message { stream, call }| {
                let is_due = call.began > self.confirmed
                    && newest.get(stream).is_some_and(|time| call.ended < *time);
                call.is_executed()
                    .filter(|is_executed| !is_executed || is_due)
            },
        )?;
        match (late, self.overdue.first()) {
            (Some(id), _) => Err(format!(
                "{id} arrived after a later one: {:?}",
                messages[id]
            )),
            (_, Some(id)) => Err(format!("{id} never arrived: {:?}", messages[id])),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::call::assert_finds;
    use super::*;

    #[test]
    fn a_subscriber_may_miss_only_earlier_messages_and_the_end_of_a_stream() {
        let mut record = PubSub::default();
        for (id, time) in [(1, 10), (2, 20), (3, 30), (4, 40)] {
            record.add(id, Stream::Log, Call::at(time, Outcome::Done(0)));
        }
        let verify = |received: &[Id]| {
            let subscription = Subscription {
                confirmed: 15,
                received: received.into(),
                ..Subscription::default()
            };
            subscription.verify(&record.messages)
        };
        assert_eq!(verify(&[2, 3]), Ok(()));
        assert_finds(verify(&[3, 4]), "2 is lost");
        assert_finds(verify(&[2, 4]), "3 is lost");
        assert_finds(verify(&[2, 3, 2]), "twice");
        assert_finds(verify(&[3, 2]), "after a later one");
    }
}
