//! A subscriber that stays connected gets each message once, in the order of its publisher.
//!
//! Messages form streams: one per publishing connection, and one for all that go through the log.
//! A subscriber may miss the end of a stream, because its node or the publisher's may fail. It must
//! not see a gap. After the faults, a last message on each open stream must reach every subscriber
//! that is still connected.
//!
//! Each shard has a log, and so a stream, of its own. With shards, a subscriber that is still connected
//! must therefore get all acknowledged messages of the logs, before any last message reveals a gap.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kelp_history::{Anomaly, Finding};
use kelp_redis::Reply;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::call::{Call, Id, Outcome, Recorded, number, verify_once};
use super::session::{HEALED_TIME_MAX, Link, NoReply, Session, command, multi};
use super::{Shared, Traffic};

/// A subscriber sends PING after this time without a message.
const IDLE: Duration = Duration::from_millis(500);
/// It leaves a node that answers none of this many, which is longer than most faults last.
const PINGS_MAX: u32 = 20;

/// It writes, so its message goes through the log.
const SCRIPT: &str = "redis.call('INCR',KEYS[1]);return(redis.call('PUBLISH',ARGV[1],ARGV[2]))";

#[derive(Default)]
pub(super) struct PubSub {
    /// With shards, the acknowledged messages of the logs, and when they were sent.
    logged: Vec<(Id, u64)>,
    /// The stopped publishers, with their client numbers.
    publishers: Vec<(usize, Session)>,
    /// The connections that were open at the stop.
    subscribers: Vec<Subscriber>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Request {
    Publish {
        id: Id,
        stream: Stream,
    },
    /// It is not sent. The message may be in the log of either side of a split.
    Unplaced {
        id: Id,
    },
    /// It is not sent. Its reply has the messages of a subscriber since its last such call.
    Received {
        subscriber: Id,
        confirmed: u64,
    },
}

#[derive(Debug)]
struct Message {
    stream: Stream,
    call: Call<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Stream {
    Log,
    /// The log that has the keys after so many splits.
    Shard(u32),
    /// One message whose log is not known.
    Unplaced(Id),
    Connection {
        client: usize,
        link: usize,
    },
}

struct Subscriber {
    id: Id,
    link: Link,
    /// When the subscription was confirmed.
    confirmed: u64,
    /// The messages that are not in the history yet.
    received: Vec<Id>,
    /// Those that are.
    recorded: BTreeSet<Id>,
}

impl Traffic for PubSub {
    type Request = Request;

    const NAME: &'static str = "redis-pubsub";

    async fn client(shared: &Shared<Self>, mut session: Session, number: usize) {
        if number.is_multiple_of(2) {
            while session.pause().await {
                subscribe(shared, &mut session).await;
            }
            return;
        }
        while session.pause().await {
            publish(&mut session, number).await;
            // A connection that needs no majority stays with an isolated node.
            if number == 1 {
                for _ in 0..3 {
                    let sent = session.now_millis();
                    if let Some(id) = publish_in_log(&mut session).await
                        && session.env.splits().is_some()
                    {
                        shared.lock().logged.push((id, sent));
                    }
                }
            }
        }
        shared.lock().publishers.push((number, session));
    }

    async fn last_read(shared: &Shared<Self>, session: &mut Session) -> Option<()> {
        if shared.lock().subscribers.is_empty() {
            return Some(());
        }
        expect_logged(shared, session).await;
        let mut last = BTreeSet::from([publish_in_log(session).await?]);
        let healthy = session.env.healthy_nodes();
        let publishers = std::mem::take(&mut shared.lock().publishers);
        for (number, mut publisher) in publishers {
            // Redis does not pass a message from a replica on to the other servers.
            let reaches_all = |node| {
                healthy.contains(&node) && (session.env.target().is_kelp() || healthy.len() == 1)
            };
            if publisher.node().is_some_and(reaches_all) {
                last.extend(publish(&mut publisher, number).await);
            }
        }
        let subscribers = std::mem::take(&mut shared.lock().subscribers);
        for mut subscriber in subscribers {
            if healthy.contains(&subscriber.link.node) {
                subscriber.expect(session, last.clone()).await;
                subscriber.record(session);
            }
        }
        Some(())
    }

    fn check(calls: Vec<(Request, &Recorded)>) -> Result<(), Finding> {
        let mut messages = BTreeMap::new();
        let mut subscriptions: BTreeMap<_, (Vec<Id>, Vec<_>)> = BTreeMap::new();
        for (request, call) in calls {
            match request {
                Request::Publish { id, stream } => {
                    let call = Call::of(call)?;
                    messages.insert(id, Message { stream, call });
                }
                Request::Unplaced { id } => {
                    if let Some(message) = messages.get_mut(&id) {
                        message.stream = Stream::Unplaced(id);
                    }
                }
                Request::Received {
                    subscriber,
                    confirmed,
                } => {
                    let (received, calls) =
                        subscriptions.entry((subscriber, confirmed)).or_default();
                    received.extend(
                        Call::<Vec<Id>>::of(call)?
                            .outcome
                            .done()
                            .unwrap_or_default(),
                    );
                    calls.push(call.id);
                }
            }
        }
        subscriptions
            .into_iter()
            .try_for_each(|((_, confirmed), (received, calls))| {
                verify(confirmed, &received, &messages).map_err(|finding| finding.by(calls))
            })
    }
}

/// Returns the message if it was acknowledged. That needs no majority, so it is not progress.
async fn publish(session: &mut Session, client: usize) -> Option<Id> {
    let id = session.env.next_delta();
    let link = session.link_count + usize::from(session.node().is_none());
    let stream = Stream::Connection { client, link };
    let commands = [command(&format!("PUBLISH @news {id}"))];
    let outcome = session
        .call_uncounted(Request::Publish { id, stream }, &commands, number::<usize>)
        .await;
    outcome.done().map(|_| id)
}

async fn publish_in_log(session: &mut Session) -> Option<Id> {
    let (id, splits) = (session.env.next_delta(), session.env.splits());
    let stream = splits.map_or(Stream::Log, |splits| Stream::Shard(splits.count));
    let is_script = splits.is_some() && session.rng().chance(700);
    let commands = if is_script {
        vec![command(&format!(
            "EVAL {SCRIPT} 1 @pubsub/count @news {id}"
        ))]
    } else {
        multi([&format!("PUBLISH @news {id}"), "INCR @pubsub/count"].map(command))
    };
    let parse = |reply: &Reply| {
        number::<usize>(if is_script {
            reply
        } else {
            reply.items()?.first()?
        })
    };
    let outcome = session
        .call(Request::Publish { id, stream }, &commands, parse)
        .await;
    // With an unknown outcome, it can still follow its key in a later split.
    let may_follow = matches!(outcome, Outcome::Unknown(_)) || session.env.splits() != splits;
    if splits.is_some_and(|splits| splits.is_pending || may_follow) {
        session.end(session.begin(&Request::Unplaced { id }), &Outcome::Done(()));
    }
    outcome.done().map(|_| id)
}

/// Each subscriber must get the logged messages since its subscription, or be closed.
async fn expect_logged(shared: &Shared<PubSub>, session: &mut Session) {
    let logged = std::mem::take(&mut shared.lock().logged);
    let mut subscribers = std::mem::take(&mut shared.lock().subscribers);
    for subscriber in &mut subscribers {
        let due = logged
            .iter()
            .filter(|(_, sent)| *sent > subscriber.confirmed);
        let missing = &due.map(|(id, _)| *id).collect::<BTreeSet<_>>() - &subscriber.recorded;
        if !missing.is_empty() && session.env.healthy_nodes().contains(&subscriber.link.node) {
            subscriber.expect(session, missing).await;
        }
    }
    shared.lock().subscribers = subscribers;
}

/// Receives messages until the connection fails or the clients stop.
async fn subscribe(shared: &Shared<PubSub>, session: &mut Session) -> Option<()> {
    let mut link = session.connect().await?;
    let start = command(
        session
            .rng()
            .pick::<&str>(&["SUBSCRIBE @news", "PSUBSCRIBE @n*"]),
    );
    let replies = link.exchange(&[start], Instant::now() + IDLE).await?;
    let is_confirmed = |reply: &Reply| {
        reply
            .items()?
            .first()?
            .as_str()?
            .ends_with("subscribe")
            .then_some(())
    };
    session.outcome(&replies, is_confirmed).done()?;
    let mut subscriber = Subscriber {
        id: session.env.next_delta(),
        link,
        confirmed: session.now_millis(),
        received: Vec::new(),
        recorded: BTreeSet::new(),
    };
    let open = subscriber.listen(session).await;
    subscriber.record(session);
    open.map(|()| shared.lock().subscribers.push(subscriber))
}

impl Subscriber {
    /// Returns `None` if the connection fails before the clients stop.
    async fn listen(&mut self, session: &mut Session) -> Option<()> {
        let (stop, mut ping_count) = (session.env.stopped(), 0);
        while !*stop.borrow() {
            match self.link.receive(Instant::now() + IDLE).await {
                Ok(reply) => {
                    ping_count = 0;
                    self.add(session, reply);
                }
                Err(NoReply::Timeout) if ping_count < PINGS_MAX => {
                    ping_count += 1;
                    self.link.ping(Instant::now() + IDLE).await?;
                }
                Err(_) => return None,
            }
        }
        Some(())
    }

    /// Each of the `missing` messages must arrive, unless the connection is closed.
    async fn expect(&mut self, session: &mut Session, mut missing: BTreeSet<Id>) -> Option<()> {
        let deadline = Instant::now() + HEALED_TIME_MAX;
        self.link.ping(deadline).await?;
        while let Some(first) = missing.first() {
            match self.link.receive(deadline).await {
                Ok(reply) => self.add(session, reply),
                Err(NoReply::Closed) => return None,
                Err(NoReply::Timeout) => {
                    let reason = format!(
                        "message {first} never arrived at a subscriber of node {}",
                        self.link.reached
                    );
                    session.env.report(Anomaly::LostDelivery, reason);
                    return None;
                }
            }
            missing.retain(|id| self.received.last() != Some(id));
        }
        Some(())
    }

    fn add(&mut self, session: &Session, reply: Reply) {
        let parse = |reply: &Reply| match reply.items()?.first()?.as_str()? {
            "message" | "pmessage" => number(reply.items()?.last()?).map(Some),
            "pong" => Some(None),
            _ => None,
        };
        if let Outcome::Done(Some(id)) = session.outcome(&[reply], parse) {
            self.received.push(id);
        }
    }

    fn record(&mut self, session: &Session) {
        let call = session.begin(&Request::Received {
            subscriber: self.id,
            confirmed: self.confirmed,
        });
        self.recorded.extend(&self.received);
        session.end(call, &Outcome::Done(std::mem::take(&mut self.received)));
    }
}

/// Checks what one subscriber has received since `confirmed`.
fn verify(
    confirmed: u64,
    received: &[Id],
    messages: &BTreeMap<Id, Message>,
) -> Result<(), Finding> {
    // Of each stream, the received message that was sent last.
    let (mut newest, mut late) = (BTreeMap::new(), None);
    for Message { stream, call } in received.iter().filter_map(|id| messages.get(id)) {
        let newest = newest.entry(*stream).or_insert(call);
        late = late.or(call
            .is_done_before(newest.began)
            .then_some([call.id, newest.id]));
        if call.began > newest.began {
            *newest = call;
        }
    }
    verify_once(
        received.iter().copied(),
        messages,
        |Message { stream, call }| {
            let is_due = call.began > confirmed
                && newest
                    .get(stream)
                    .is_some_and(|newest| call.ended < newest.began);
            (
                call.id,
                call.is_executed()
                    .filter(|is_executed| !is_executed || is_due),
            )
        },
    )?;
    late.map_or(Ok(()), |calls| {
        Err(Finding::new(Anomaly::Reordered, "a message arrived after a later one").by(calls))
    })
}

#[cfg(test)]
mod tests {
    use super::super::call::assert_finds;
    use super::*;

    #[test]
    fn a_subscriber_may_miss_only_earlier_messages_and_the_end_of_a_stream() {
        let messages = [(1, 10), (2, 20), (3, 30), (4, 40)].map(|(id, time)| {
            let (stream, call) = (Stream::Log, Call::at(time, Outcome::Done(0)));
            (id, Message { stream, call })
        });
        let messages = BTreeMap::from(messages);
        let verify = |received: &[Id]| verify(15, received, &messages);
        assert_eq!(verify(&[2, 3]), Ok(()));
        assert_finds(verify(&[3, 4]), "2 is lost");
        assert_finds(verify(&[2, 4]), "3 is lost");
        assert_finds(verify(&[2, 3, 2]), "twice");
        assert_finds(verify(&[3, 2]), "after a later one");
    }
}
