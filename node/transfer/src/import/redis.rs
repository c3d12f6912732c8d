//! `kelp import` from Redis and Valkey: an RDB file, append-only files, or a running server.
//!
//! ```text
//! file, replica, scan --> snapshot, value ----+--> importer (batches) --> Kelp --> compare
//!                     --> replay (commands) --+
//! ```
//!
//! The work is sequential and blocks its own thread. This module sends its requests to the cluster
//! and handles signals.

mod address;
mod by_slot;
mod compare;
mod connection;
mod expiry;
mod file;
mod fingerprint;
mod importer;
mod live;
mod readback;
mod replay;
mod replica;
mod resp;
mod server;
mod sizes;
mod snapshot;
mod tls;
mod value;

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

pub(super) use address::Address;
pub(super) use file::Files;
use importer::Importer;
use kelp_client::{Client, ClientError};
use kelp_command::interruption::{BlockingPool, Interruption};
use kelp_command::{Exit, Failure, terminal};
use kelp_redis::Reply;
use kelp_seams::{Clock, SystemClock};
use kelp_wire::Status;
use server::{Command, LOST, Server};
pub use tls::SourceTls;
use tokio::sync::{mpsc, oneshot};

use super::Clients;

type Result<T, E = Failure> = std::result::Result<T, E>;

/// How a Redis server is copied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RedisOptions {
    /// Keep applying a Redis server's writes until Ctrl-C or SIGTERM.
    pub follow: bool,
    /// Copy a Redis server by SCAN and DUMP instead of as a replica.
    pub scan: bool,
    /// Skip the comparison at the end of an import from Redis.
    pub no_compare: bool,
}

/// What is imported.
pub(super) enum Source {
    Files(Files),
    Live(Address),
}

pub(super) async fn import(
    source: Source,
    options: RedisOptions,
    clients: &Clients,
) -> Result<Exit> {
    let (client, raise_revisions) = (&clients.exactly_once, Arc::clone(&clients.raise_revisions));
    if matches!(source, Source::Files(_)) && (options.follow || options.scan) {
        return Err(Failure::usage(
            "--follow and --scan need a redis:// address",
        ));
    }
    let mut interruption = Interruption::new()?;
    // The worker waits for each reply.
    let (requests, received) = mpsc::channel(1);
    let is_following = Arc::new(AtomicBool::new(false));
    let (pool, keeps_following) = (BlockingPool::default(), Arc::clone(&is_following));
    let work = pool.run(move || {
        let mut cluster = Cluster(requests);
        let mut importer =
            Importer::new(&mut cluster, unix_millis, |line| terminal::message(line))?;
        importer.raise_revisions = Some(raise_revisions);
        let result = match source {
            Source::Files(files) => files.import(&mut importer, options),
            Source::Live(address) => {
                live::import(&mut importer, &address, options, &keeps_following)
            }
        };
        importer.conclude(result)
    });
    let mut work = pin!(async { tokio::join!(work, forward(received, client)).0 });
    loop {
        tokio::select! {
            result = &mut work => return result?,
            failure = interruption.next() => if !is_following.swap(false, Ordering::Relaxed) {
                return Err(failure.hint("the copy is incomplete and its TTLs may be too long: run the import again"));
            },
        }
    }
}

type Request = (u8, Vec<Command>, oneshot::Sender<Result<Reply>>);

/// The cluster, as seen from the worker's thread.
struct Cluster(mpsc::Sender<Request>);

impl Server for Cluster {
    fn execute(&mut self, database: u8, commands: &[Command]) -> Result<Reply> {
        let (sender, reply) = oneshot::channel();
        // A request that cannot be sent drops its sender.
        drop(self.0.blocking_send((database, commands.to_vec(), sender)));
        reply
            .blocking_recv()
            .map_err(|_| Failure::silent(Exit::Interrupted))?
    }
}

async fn forward(mut requests: mpsc::Receiver<Request>, client: &Client) {
    while let Some((database, commands, sender)) = requests.recv().await {
        let reply = match send(client, database, &commands).await {
            Ok(reply) if database == 0 && commands.len() > 1 && by_slot::is_refusal(&reply) => {
                by_slot::execute(client, database, &commands).await
            }
            reply => reply,
        };
        drop(sender.send(reply));
    }
}

/// Like `Server::execute`.
async fn send(client: &Client, database: u8, commands: &[Command]) -> Result<Reply> {
    match client.redis(database, commands).await {
        Ok(mut bytes) => Reply::decode(&mut bytes)
            .ok_or_else(|| Failure::new(Exit::Unknown, "the cluster sent a malformed reply")),
        // Nothing was executed, and a part of the commands may succeed.
        Err(ClientError::Refused {
            status: Status::BadRequest | Status::TooLarge,
            message,
        }) => Ok(Reply::Error(
            format!("ERR {}", message.trim_start_matches("ERR ")).into(),
        )),
        // The client refuses a request over its limits.
        Err(ClientError::Invalid(error)) => Ok(Reply::Error(format!("ERR {error}").into())),
        // Short commands, such as LPOP, can have replies that are too large to keep or to send.
        Err(ClientError::AnswerLost { .. }) => Ok(Reply::Array(vec![LOST; commands.len()])),
        Err(error) => Err(Failure::from(&error)),
    }
}

fn unix_millis() -> u64 {
    SystemClock::new().wall().get()
}

#[cfg(test)]
mod tests;
