//! Calls on keys with a TTL, through either port, for the workloads `ttl` and `mutex`.
//! The workload `expiry` shares their [`Caller`].

mod lifetimes;

use std::time::Duration;

use kelp_client::{Client, ClientError, Condition, Executed, Expiry, RequestOptions, Swapped};
use kelp_history::{Anomaly, Finding};
use kelp_redis::Reply;
use serde::{Deserialize, Serialize};

use super::call::{Id, Outcome, Recorded, number};
use super::session::{Command, Session, command};
use crate::ClientFactory;
use crate::any_client::request_options;
use lifetimes::ACCURACY;
pub(super) use lifetimes::Evidence;

/// The TTLs of a probe. The second outlasts slow replies.
const PROBE_MILLIS: [u64; 2] = [100, 19_500];

const ACQUIRE: &str = "return redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2])";
const RENEW: &str = "
if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
return redis.call('PEXPIRE', KEYS[1], ARGV[2])";
const RELEASE: &str = "
if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
return redis.call('DEL', KEYS[1])";

/// The reply is the value that the step has read, written or changed; `None` if there is none.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Request {
    port: Port,
    key: String,
    step: Step,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Port {
    Client,
    Redis,
}

/// `id` is a value, and `ms` a TTL.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Step {
    Read,
    /// Writes the only value that its key ever has.
    Set {
        id: Id,
        ms: u64,
    },
    /// Changes or removes the TTL of such a key.
    Expire {
        id: Id,
        ms: Option<u64>,
    },
    /// Writes if the key is absent. Only the Redis port has scripts.
    Acquire {
        id: Id,
        ms: u64,
        in_script: bool,
    },
    /// Changes the TTL if the key has this value.
    Renew {
        id: Id,
        ms: u64,
    },
    /// Deletes the key if it has this value.
    Release {
        id: Id,
    },
}

/// A client of all ports that the servers have.
pub(super) struct Caller<'a> {
    pub(super) session: &'a mut Session,
    client: Option<Client>,
}

impl<'a> Caller<'a> {
    /// On the client port, a caller with a `number` knows one node.
    pub(super) fn new(session: &'a mut Session, number: Option<usize>) -> Self {
        let env = &session.env;
        let node = number.map(|number| env.nodes()[number % env.nodes().len()]);
        let client = env
            .target()
            .is_kelp()
            .then(|| ClientFactory::new(env).client(env, node));
        Self { session, client }
    }

    pub(super) fn ports(&self) -> &'static [Port] {
        match (&self.client, &self.session.env.target().redis_port) {
            (None, _) => &[Port::Redis],
            (_, None) => &[Port::Client],
            _ => &[Port::Client, Port::Redis],
        }
    }

    /// What a call on `port` needs, if that is the client port.
    pub(super) fn client_of(&self, port: Port) -> Option<(Client, RequestOptions)> {
        let client = self.client.clone().filter(|_| port == Port::Client)?;
        let target = self.session.env.target();
        let options = RequestOptions {
            database: target.redis_database,
            ..request_options(target, self.session.time_limit)
        };
        Some((client, options))
    }

    /// Lets one key expire and one stay on each port, which a short load may not have done.
    /// `write` and `test` get a new value and the TTL.
    pub(super) async fn probe(
        &mut self,
        write: fn(Id, u64) -> Step,
        test: fn(Id, u64) -> Step,
    ) -> Option<()> {
        let (env, mut written) = (self.session.env.clone(), Vec::new());
        for &port in self.ports() {
            for ms in PROBE_MILLIS {
                let id = env.next_delta();
                let key = format!("{}/last/{id}", env.workload());
                self.ask_at(port, &key, write(id, ms)).await.done()?;
                written.push((port, key, ms));
            }
        }
        tokio::time::sleep(ACCURACY + Duration::from_millis(2 * PROBE_MILLIS[0])).await;
        for (port, key, ms) in written {
            self.ask_at(port, &key, test(env.next_delta(), ms))
                .await
                .done()?;
        }
        Some(())
    }

    /// Sends the step through any port.
    pub(super) async fn ask(&mut self, key: &str, step: Step) -> Outcome<Option<Id>> {
        let port = *self.session.rng().pick(self.ports());
        self.ask_at(port, key, step).await
    }

    pub(super) async fn ask_at(
        &mut self,
        port: Port,
        key: &str,
        step: Step,
    ) -> Outcome<Option<Id>> {
        let client = self.client_of(port);
        let session = &mut *self.session;
        let request = Request {
            port,
            key: key.to_owned(),
            step,
        };
        let Some((client, options)) = client else {
            return session
                .call(request, &[step.command(key)], |reply| step.parse(reply))
                .await;
        };
        let (call, target) = (session.begin(&request), session.env.target());
        let outcome = match step.send(&client, &target.key(key), options).await {
            Ok(reply) => session.outcome(&[reply], |reply| step.parse(reply)),
            Err(error) => {
                session.last_problem = error.to_string();
                match error.executed() {
                    Executed::No => Outcome::Refused(error.to_string()),
                    _ => Outcome::Unknown(error.to_string()),
                }
            }
        };
        session.end(call, &outcome);
        outcome
    }
}

/// Checks the calls, and that each port has given all evidence that is `needed`.
pub(super) fn check(calls: &[(Request, &Recorded)], needed: &[Evidence]) -> Result<(), Finding> {
    let found = lifetimes::verify(calls)?;
    for port in [Port::Client, Port::Redis] {
        if calls.iter().any(|(request, _)| request.port == port)
            && let Some(missing) = needed.iter().find(|kind| !found.contains(&(port, **kind)))
        {
            let reason = format!("no call on the {} port {}", port.name(), missing.text());
            return Err(Finding::new(Anomaly::Undecided, reason));
        }
    }
    Ok(())
}

impl Port {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Client => "client",
            Self::Redis => "Redis",
        }
    }
}

impl Step {
    /// The value that it writes or changes.
    fn id(self) -> Option<Id> {
        match self {
            Self::Read => None,
            Self::Set { id, .. }
            | Self::Expire { id, .. }
            | Self::Acquire { id, .. }
            | Self::Renew { id, .. }
            | Self::Release { id } => Some(id),
        }
    }

    fn ttl(self) -> Option<Duration> {
        match self {
            Self::Read | Self::Release { .. } => None,
            Self::Expire { ms, .. } => ms.map(Duration::from_millis),
            Self::Set { ms, .. } | Self::Acquire { ms, .. } | Self::Renew { ms, .. } => {
                Some(Duration::from_millis(ms))
            }
        }
    }

    /// Whole seconds are sent as seconds, so that both units are tested.
    fn command(self, key: &str) -> Command {
        let script = |source: &str, arguments: String| {
            let rest = command(&format!("1 @{key} {arguments}"));
            [vec!["EVAL".to_owned(), source.to_owned()], rest].concat()
        };
        let option = |ms: u64| match ms % 1_000 {
            0 => format!("EX {}", ms / 1_000),
            _ => format!("PX {ms}"),
        };
        command(&match self {
            Self::Acquire { id, ms, in_script } if in_script => {
                return script(ACQUIRE, format!("{id} {ms}"));
            }
            Self::Renew { id, ms } => return script(RENEW, format!("{id} {ms}")),
            Self::Release { id } => return script(RELEASE, id.to_string()),
            Self::Read => format!("GET @{key}"),
            Self::Set { id, ms } => format!("SET @{key} {id} {}", option(ms)),
            Self::Acquire { id, ms, .. } => format!("SET @{key} {id} NX {}", option(ms)),
            Self::Expire { ms, .. } => match ms {
                None => format!("PERSIST @{key}"),
                Some(ms) if ms.is_multiple_of(1_000) => format!("EXPIRE @{key} {}", ms / 1_000),
                Some(ms) => format!("PEXPIRE @{key} {ms}"),
            },
        })
    }

    /// Executes it on the client port, and returns the reply in the form of the Redis port.
    async fn send(
        self,
        client: &Client,
        key: &[u8],
        mut options: RequestOptions,
    ) -> Result<Reply, ClientError> {
        let Some(id) = self.id() else {
            let record = client.get_with(key, &options).await?;
            return Ok(record.map_or(Reply::Null, |record| Reply::Bulk(record.value)));
        };
        options.expiry = self.ttl().map_or(Expiry::Never, Expiry::After);
        let value = id.to_string().into_bytes();
        let is_applied = match self {
            Self::Set { .. } => client.put_with(key, &value, &options).await.map(|_| true)?,
            Self::Expire { .. } => client.expire_with(key, &options).await?,
            _ => {
                let condition = match self {
                    Self::Acquire { .. } => Condition::Absent,
                    _ => Condition::Value(&value),
                };
                let new = self.ttl().map(|_| &value[..]);
                let swapped = client.swap(key, condition, new, &options).await?;
                matches!(swapped, Swapped::Done(_))
            }
        };
        Ok(Reply::Integer(is_applied.into()))
    }

    #[expect(clippy::option_option, reason = "a senseless reply, no value, or one")]
    fn parse(self, reply: &Reply) -> Option<Option<Id>> {
        match (self, reply) {
            (Self::Read | Self::Acquire { .. }, Reply::Null) => Some(None),
            (Self::Read, value) => number(value).map(Some),
            (_, Reply::Simple(_) | Reply::Integer(1)) => Some(self.id()),
            (Self::Set { .. }, _) => None,
            (_, other) => (*other == Reply::Integer(0)).then_some(None),
        }
    }
}
