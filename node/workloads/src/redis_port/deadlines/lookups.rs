//! The ways to read a key on each port, and the calls of the workload `expiry`.

use std::time::Duration;

use kelp_client::{Client, ClientError, Consistency, Expiry, RequestOptions, ScanOptions};
use kelp_history::CallId;
use kelp_redis::Reply;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::super::call::{Outcome, number};
use super::super::expiring::{Caller, Port};
use super::super::session::{Command, Link, command, multi};
use super::{Request, Sighting, WITNESS_MILLIS};
use crate::Target;

/// Long enough that a stale read seldom needs a round.
const STALE_AGE: Duration = Duration::from_secs(10);

const SCRIPT: &str = "return redis.call('GET', KEYS[1])";

/// A lookup may miss a live key, as one page of SCAN does. Only what it finds is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Lookup {
    Get,
    Stale,
    Exists,
    Transaction,
    Script,
    Scan,
    Keys,
    Range,
}

/// A client that sends whole pipelines and reads all their replies.
pub(super) struct Prober<'a> {
    pub(super) caller: Caller<'a>,
    link: Option<Link>,
}

impl Lookup {
    pub(super) fn all(port: Port, target: &Target) -> &'static [Self] {
        use Lookup::{Exists, Get, Keys, Range, Scan, Script, Stale, Transaction};
        match port {
            Port::Client => &[Get, Stale, Scan],
            Port::Redis if target.is_kelp() => {
                &[Get, Exists, Transaction, Script, Scan, Keys, Range]
            }
            // On Redis, KEYS stops all clients while it passes every key.
            Port::Redis => &[Get, Exists, Transaction, Script, Scan],
        }
    }

    fn commands(self, key: &str) -> Vec<Command> {
        let get = command(&format!("GET @{key}"));
        vec![match self {
            Self::Get | Self::Stale => get,
            Self::Transaction => return multi([get]),
            Self::Script => ["EVAL", SCRIPT, "1", &format!("@{key}")]
                .map(str::to_owned)
                .into(),
            Self::Exists => command(&format!("EXISTS @{key}")),
            Self::Scan => command(&format!("SCAN 0 MATCH @{key} COUNT 100")),
            Self::Keys => command(&format!("KEYS @{key}")),
            Self::Range => command(&format!("KELP.RANGE @{key} @{key}!")),
        }]
    }

    /// Whether the last reply to its commands shows the key.
    fn finds(self, reply: &Reply) -> Option<bool> {
        Some(match self {
            Self::Get | Self::Stale | Self::Script => *reply != Reply::Null,
            Self::Transaction => *reply.items()?.first()? != Reply::Null,
            Self::Exists => number::<u64>(reply)? > 0,
            Self::Keys => !reply.items()?.is_empty(),
            Self::Scan | Self::Range => !reply.items()?.last()?.items()?.is_empty(),
        })
    }

    async fn send(
        self,
        client: &Client,
        key: &[u8],
        mut options: RequestOptions,
    ) -> Result<bool, ClientError> {
        if self == Self::Scan {
            let mut scan = client.scan(ScanOptions {
                request: options,
                ..ScanOptions::between(key, [key, b"!"].concat())
            });
            let page = scan.next_page().await?;
            return Ok(page.is_some_and(|page| !page.records.is_empty()));
        }
        if self == Self::Stale {
            options.consistency = Consistency::Stale { max_age: STALE_AGE };
        }
        Ok(client.get_with(key, &options).await?.is_some())
    }
}

impl<'a> Prober<'a> {
    pub(super) fn new(caller: Caller<'a>) -> Self {
        Self { caller, link: None }
    }

    /// Writes the key, and then its witness.
    pub(super) async fn write(&mut self, request: &Request) -> Option<()> {
        let keys = [
            (request.key.clone(), request.ms),
            (witness_of(request), WITNESS_MILLIS),
        ];
        let Some((client, mut options)) = self.caller.client_of(request.port) else {
            let writes = keys.map(|(key, ms)| command(&format!("SET @{key} 1 PX {ms}")));
            return self.exchange(request, &multi(writes), |_| Some(())).await;
        };
        let target = self.caller.session.env.target().clone();
        let writes = async {
            for (key, ms) in keys {
                options.expiry = Expiry::After(Duration::from_millis(ms));
                client.put_with(target.key(key), "1", &options).await?;
            }
            Ok(())
        };
        self.record(request, writes).await
    }

    pub(super) async fn read(&mut self, request: &Request) -> Option<Sighting> {
        let (lookup, witness) = (request.lookup?, witness_of(request));
        let Some((client, options)) = self.caller.client_of(request.port) else {
            let ask = [command(&format!("PTTL @{witness}"))];
            let commands = [&ask, &lookup.commands(&request.key)[..], &ask].concat();
            let sighting = |replies: &[Reply]| {
                let [before, .., found, after] = replies else {
                    return None;
                };
                let age = |reply| number::<i64>(reply).map(|left| age_of(left.try_into().ok()));
                Some(Sighting {
                    age_before: age(before)?,
                    is_found: lookup.finds(found)?,
                    age_after: age(after)?,
                })
            };
            return self.exchange(request, &commands, sighting).await;
        };
        let target = self.caller.session.env.target();
        let (key, witness) = (target.key(&request.key), target.key(witness));
        let reads = async {
            Ok(Sighting {
                age_before: ask_age(&client, &witness, &options).await?,
                is_found: lookup.send(&client, &key, options).await?,
                age_after: ask_age(&client, &witness, &options).await?,
            })
        };
        self.record(request, reads).await
    }

    /// Records a pipeline on the Redis port as one call.
    async fn exchange<T: Serialize>(
        &mut self,
        request: &Request,
        commands: &[Command],
        parse: impl FnOnce(&[Reply]) -> Option<T>,
    ) -> Option<T> {
        let session = &mut *self.caller.session;
        let mut link = match self.link.take() {
            Some(link) => link,
            None => session.connect().await?,
        };
        let (call, deadline) = (session.begin(request), Instant::now() + session.time_limit);
        let outcome = match link.exchange(commands, deadline).await {
            Some(replies) => session.outcome(&replies, |_| parse(&replies)),
            None => link.no_reply(),
        };
        self.link = matches!(outcome, Outcome::Done(_)).then_some(link);
        self.end(call, outcome)
    }

    /// Records requests on the client port as one call. One that fails may follow one that has not.
    async fn record<T: Serialize>(
        &mut self,
        request: &Request,
        requests: impl Future<Output = Result<T, ClientError>>,
    ) -> Option<T> {
        let call = self.caller.session.begin(request);
        let outcome = requests.await;
        let outcome =
            outcome.map_or_else(|error| Outcome::Unknown(error.to_string()), Outcome::Done);
        self.end(call, outcome)
    }

    fn end<T: Serialize>(&mut self, call: CallId, outcome: Outcome<T>) -> Option<T> {
        let session = &mut *self.caller.session;
        session.end(call, &outcome);
        if let Outcome::Refused(reason) | Outcome::Unknown(reason) = &outcome {
            session.last_problem.clone_from(reason);
        }
        outcome.done()
    }
}

fn witness_of(request: &Request) -> String {
    format!("{}/witness", request.key)
}

async fn ask_age(
    client: &Client,
    witness: &[u8],
    options: &RequestOptions,
) -> Result<u64, ClientError> {
    let record = client.get_with(witness, options).await?;
    let left = record.and_then(|record| record.time_left);
    Ok(age_of(
        left.and_then(|left| left.as_millis().try_into().ok()),
    ))
}

/// The age of a witness with this remaining TTL.
fn age_of(left_millis: Option<u64>) -> u64 {
    left_millis.map_or(0, |left| WITNESS_MILLIS.saturating_sub(left))
}
