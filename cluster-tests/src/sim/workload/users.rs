//! Users come and go, and each acknowledged change must hold at once on all nodes.
//!
//! ```text
//! create a user -> log in on both ports of each node -> allowed -> take its right -> refused
//! ```
//!
//! Each round has a new user whose rights only shrink, so a change of unknown outcome can be repeated
//! and may arrive late. The keys are in a database that no other workload or check uses.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use kelp_client::{BoxStream, Client, ClientError, ConnectError, Connection, Login};
use kelp_history::Anomaly;
use kelp_server::ports::services::administration::{AccessRequest, Changed};
use kelp_state::NodeId;
use kelp_wire::Status;
use kelp_workloads::{ClientFactory, ClientHost, Env, Violation, Workload, put_or_get};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::time::{Instant, sleep, timeout};

pub(in crate::sim) const NAME: &str = "users";

const DATABASE: u8 = 2;

/// The time for a login or a request. A node that takes longer is left out of the round.
const CALL_TIME_MAX: Duration = Duration::from_millis(700);

/// The range of the pause between rounds.
const PAUSE: [Duration; 2] = [Duration::from_millis(20), Duration::from_millis(400)];

/// The ways to take the rights of a user; no rule stands for its removal.
const REVOCATIONS: [&str; 5] = ["resetkeys", "-@all", "off", "resetpass", ""];

pub(super) struct Users;

impl Workload for Users {
    fn name(&self) -> &'static str {
        NAME
    }

    fn clients(&self, env: &Env) -> Vec<BoxFuture<'static, ()>> {
        // Two, so that changes through different nodes conflict.
        let client = |number| {
            let env = env.fork(&format!("administrator {number}"));
            let rounds = Rounds {
                administrator: ClientFactory::new(&env).bare(),
                host: env.next_host(),
                env,
            };
            rounds.run(number).boxed()
        };
        (0..2).map(client).collect()
    }

    fn last_reads(&self, _: &Env) -> BoxFuture<'static, Result<(), Violation>> {
        std::future::ready(Ok(())).boxed()
    }
}

struct Rounds {
    env: Env,
    host: ClientHost,
    administrator: Client,
}

/// What a node decided. Any other answer, or none, says nothing about rights.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Decision {
    Allowed,
    Refused,
}

enum Link {
    Binary(Connection),
    Redis(BufReader<BoxStream>),
    Broken,
}

impl Rounds {
    async fn run(self, number: u8) {
        let mut stopped = self.env.stopped();
        let rounds = async {
            for round in 0_u64..=u64::MAX {
                self.round(&format!("u{number}-{round}")).await;
                self.env
                    .rest(self.env.rng().duration(PAUSE[0], PAUSE[1]))
                    .await;
            }
        };
        tokio::select! {
            biased;
            _ = stopped.wait_for(|is_stopped| *is_stopped) => {}
            () = rounds => {}
        }
    }

    async fn round(&self, user: &str) {
        let created = self.change(set_user(user, &["on", "+@all", &format!("~{user}")], true));
        let Ok(Some(password)) = created.await.map(|changed| changed.password) else {
            return;
        };
        let login = Login {
            user: user.to_owned(),
            password,
        };
        let ports = self
            .env
            .nodes()
            .iter()
            .flat_map(|node| [(*node, false), (*node, true)]);
        let links = ports.map(|(node, is_redis)| self.log_in(node, is_redis, &login));
        let mut links = join_all(links).await;
        self.expect(&mut links, user, Decision::Allowed).await;
        self.expect(&mut links, "foreign", Decision::Refused).await;
        let rule = *self.env.rng().pick(&REVOCATIONS);
        loop {
            let name = user.to_owned();
            let revocation = match rule {
                "" => AccessRequest::DeleteUser { name },
                rule => set_user(user, &[rule], false),
            };
            match self.change(revocation).await {
                Ok(_) => break,
                Err(ClientError::Refused { message, .. }) if message.starts_with("no user") => {
                    break;
                }
                Err(_) => sleep(PAUSE[0]).await,
            }
        }
        self.expect(&mut links, user, Decision::Refused).await;
    }

    async fn change(&self, request: AccessRequest) -> Result<Changed, ClientError> {
        let options = kelp_client::RequestOptions::default();
        let reply = self
            .administrator
            .change_members(&request.encode(), &options)
            .await?;
        Ok(serde_json::from_str(&reply).expect("a node's reply is valid"))
    }

    async fn log_in(&self, node: NodeId, is_redis: bool, login: &Login) -> (NodeId, Link) {
        let opened = if is_redis {
            timeout(CALL_TIME_MAX, self.open_redis(node, login))
                .await
                .unwrap_or(Err(None))
        } else {
            self.open_binary(node, login).await
        };
        if matches!(opened, Err(Some(Decision::Refused))) {
            let text = format!(
                "node {node} refuses the login of the new user {}",
                login.user
            );
            self.env.report(Anomaly::WrongReply, text);
        }
        (node, opened.unwrap_or(Link::Broken))
    }

    async fn open_binary(&self, node: NodeId, login: &Login) -> Result<Link, Option<Decision>> {
        let (transport, login) = (self.env.transport(self.host), Some(login.clone()));
        let opened = self.env.connect(&*transport, node, login, CALL_TIME_MAX);
        let decision = |error: ConnectError| error.refusal().and_then(decision_of);
        opened.await.map(Link::Binary).map_err(decision)
    }

    async fn open_redis(&self, node: NodeId, login: &Login) -> Result<Link, Option<Decision>> {
        let transport = self.env.secure_transport(self.host);
        let address = self.env.redis_endpoint(node);
        let mut stream = BufReader::new(transport.connect(&address).await.map_err(|_| None)?);
        let auth = format!("AUTH {} {}", login.user, login.password);
        for command in [auth, format!("SELECT {DATABASE}")] {
            match call_inline(&mut stream, &command).await {
                Some(Decision::Allowed) => {}
                other => return Err(other),
            }
        }
        Ok(Link::Redis(stream))
    }

    /// Writes and reads `key` on all links at once, in a random order of the two.
    async fn expect(&self, links: &mut [(NodeId, Link)], key: &str, expected: Decision) {
        let writes_first = self.env.rng().chance(500);
        let checks = links.iter_mut().map(|(node, link)| async move {
            for is_write in [writes_first, !writes_first] {
                self.env.tally().lock().invoked += 1;
                let Some(decision) = link.call(key, is_write).await else {
                    return *link = Link::Broken;
                };
                self.env.tally().lock().acknowledged += u64::from(decision == Decision::Allowed);
                if decision != expected {
                    let what = if is_write { "write" } else { "read" };
                    let text = format!("a {what} of {key} is {decision:?} by node {node}");
                    self.env.report(Anomaly::WrongReply, text);
                }
            }
        });
        join_all(checks).await;
    }
}

impl Link {
    async fn call(&mut self, key: &str, is_write: bool) -> Option<Decision> {
        match self {
            Self::Binary(connection) => {
                let request = put_or_get(DATABASE, key.as_bytes(), is_write.then_some(b"v"));
                let reply = connection
                    .call(&request, Instant::now() + CALL_TIME_MAX)
                    .await;
                decision_of(reply.ok()?.status)
            }
            Self::Redis(stream) => {
                let command = if is_write {
                    format!("SET {key} v")
                } else {
                    format!("STRLEN {key}")
                };
                timeout(CALL_TIME_MAX, call_inline(stream, &command))
                    .await
                    .ok()?
            }
            Self::Broken => None,
        }
    }
}

/// Sends an inline command whose reply is one line.
async fn call_inline(stream: &mut BufReader<BoxStream>, command: &str) -> Option<Decision> {
    stream
        .write_all(format!("{command}\r\n").as_bytes())
        .await
        .ok()?;
    stream.flush().await.ok()?;
    let mut line = String::new();
    stream.read_line(&mut line).await.ok()?;
    match line.split(' ').next()? {
        "-NOPERM" | "-NOAUTH" | "-WRONGPASS" => Some(Decision::Refused),
        reply => reply.starts_with(['+', ':']).then_some(Decision::Allowed),
    }
}

fn decision_of(status: Status) -> Option<Decision> {
    match status {
        Status::Ok | Status::NotFound => Some(Decision::Allowed),
        Status::Refused => Some(Decision::Refused),
        _ => None,
    }
}

fn set_user(name: &str, rules: &[&str], is_new: bool) -> AccessRequest {
    AccessRequest::SetUser {
        name: name.to_owned(),
        rules: rules.iter().map(|rule| (*rule).to_owned()).collect(),
        exists: Some(!is_new),
        generate_password: is_new,
    }
}
