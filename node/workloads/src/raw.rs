//! A misbehaving client that speaks the binary protocol directly.
//!
//! After a timeout it resends a write to another node with the same session sequence number, and
//! the write must apply at most once. Or it disconnects mid-frame, and the write must not apply.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kelp_client::wire::{
    Hello, ReadOptions, Request, RequestId, Session, SessionAction, SessionId, WriteOptions,
    encode_request,
};
use kelp_client::{Connection, ConnectionOptions, Executed, Login, Reply, Status, Transport};
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, timeout_at};

use crate::{Random, Target};
use kelp_history::{Outcome, Reply as Answer, Seen};

/// Probability that a write is cut off mid-frame.
const TORN_PERMILLE: u64 = 250;

/// How long it waits for a session.
const OPEN_TIME_MAX: Duration = Duration::from_secs(1);

/// Nodes that one write is sent to, at most.
const ATTEMPTS_MAX: u32 = 3;

/// A client that resends and truncates writes.
pub(crate) struct RawClient {
    transport: Arc<dyn Transport>,
    endpoints: Vec<String>,
    place: usize,
    connection: Option<Connection>,
    session: Option<SessionId>,
    sequence: u64,
    rng: Random,
    database: u8,
    login: Option<Login>,
}

impl RawClient {
    /// A client with an identity of its own, that knows these endpoints, at least one.
    pub(crate) fn new(
        transport: Arc<dyn Transport>,
        endpoints: Vec<String>,
        rng: Random,
        target: &Target,
    ) -> Self {
        Self {
            place: rng.index(endpoints.len()),
            transport,
            endpoints,
            connection: None,
            session: None,
            sequence: 0,
            rng,
            database: target.database,
            login: target.login.clone(),
        }
    }

    /// Sends a write, either truncated or with retries.
    pub(crate) async fn put(
        &mut self,
        key: &Bytes,
        value: &Bytes,
        time_limit: Duration,
    ) -> Outcome {
        if self.rng.chance(TORN_PERMILLE) {
            let deadline = Instant::now() + time_limit;
            let torn = timeout_at(deadline, self.send_torn(key, value)).await;
            return Outcome::Fail(match torn {
                Ok(Ok(())) => "broken off in the middle".to_owned(),
                Ok(Err(error)) => error.to_string(),
                Err(_) => "not even half of it was sent in time".to_owned(),
            });
        }
        let session = match self.session().await {
            Ok(session) => session,
            Err(reason) => return Outcome::Fail(reason),
        };
        self.sequence += 1;
        let request = Request::Put {
            database: self.database,
            key,
            value,
            options: WriteOptions {
                deadline: None,
                session: Some(Session {
                    session,
                    sequence: self.sequence,
                    floor: self.sequence,
                }),
                ..WriteOptions::default()
            },
        };
        self.send_often(&request, time_limit).await
    }

    /// The session, which is opened if there is none.
    async fn session(&mut self) -> Result<SessionId, String> {
        if let Some(session) = self.session {
            return Ok(session);
        }
        let open = Request::Session {
            action: SessionAction::Open,
            deadline: None,
        };
        let deadline = Instant::now() + OPEN_TIME_MAX;
        let opened = self.attempt(&open, deadline).await;
        let name = match opened {
            Ok(Reply {
                revision: Some(name),
                ..
            }) => name,
            Ok(reply) => return Err(self.moved_on(format!("no session: {}", reply.status))),
            Err((_, reason)) => return Err(self.moved_on(format!("no session: {reason}"))),
        };
        let session = SessionId::new(name.get());
        self.sequence = 0;
        Ok(*self.session.insert(session))
    }

    /// The next attempt is for another node.
    fn moved_on<T>(&mut self, result: T) -> T {
        self.place = (self.place + 1) % self.endpoints.len();
        self.connection = None;
        result
    }

    /// Sends one request to one node after the other until one answers it.
    async fn send_often(&mut self, request: &Request<'_>, time_limit: Duration) -> Outcome {
        let mut open = false;
        let mut reason = String::new();
        for _ in 0..ATTEMPTS_MAX {
            let deadline = Instant::now() + time_limit / ATTEMPTS_MAX;
            match self.attempt(request, deadline).await {
                Ok(reply) if reply.status == Status::Ok => {
                    return Outcome::Ok(Answer {
                        seen: Seen::Done,
                        revision: reply.revision,
                    });
                }
                Ok(reply) => {
                    if reply.status == Status::SessionExpired {
                        self.session = None;
                    }
                    open |= reply.status.executed() != Executed::No;
                    reason = format!("{}: {}", reply.status, reply.error_text());
                    if !reply.status.is_transient() {
                        break;
                    }
                }
                Err((executed, text)) => {
                    open |= executed != Executed::No;
                    reason = text;
                }
            }
            self.moved_on(());
        }
        if open {
            Outcome::Info(reason)
        } else {
            Outcome::Fail(reason)
        }
    }

    async fn attempt(
        &mut self,
        request: &Request<'_>,
        deadline: Instant,
    ) -> Result<Reply, (Executed, String)> {
        let connection = match &self.connection {
            Some(connection) if connection.closed().is_none() => connection.clone(),
            _ => {
                let options = ConnectionOptions {
                    login: self.login.clone(),
                    ..ConnectionOptions::default()
                };
                let endpoint = &self.endpoints[self.place];
                let opened =
                    Connection::open(self.transport.as_ref(), endpoint, &options, deadline).await;
                let opened = opened.map_err(|error| (Executed::No, error.to_string()))?;
                self.connection.insert(opened).clone()
            }
        };
        let called = connection.call(request, deadline).await;
        called.map_err(|error| (error.executed(), error.to_string()))
    }

    /// Sends the handshake and part of a write, then disconnects.
    async fn send_torn(&mut self, key: &Bytes, value: &Bytes) -> std::io::Result<()> {
        let mut frames = BytesMut::new();
        let hello = Request::Hello(Hello::default());
        let put = put_or_get(self.database, key, Some(value));
        let invalid = |error| std::io::Error::new(std::io::ErrorKind::InvalidInput, error);
        encode_request(&mut frames, RequestId::new(1), &hello).map_err(invalid)?;
        let whole = frames.len();
        encode_request(&mut frames, RequestId::new(2), &put).map_err(invalid)?;
        let cut = whole + self.rng.index(frames.len() - whole);
        let endpoint = &self.endpoints[self.place];
        let mut stream = self.transport.connect(endpoint).await?;
        stream.write_all(&frames[..cut]).await?;
        stream.flush().await?;
        if self.rng.chance(500) {
            stream.shutdown().await?;
        }
        Ok(())
    }
}

/// A write of `value`, or a read if there is none, with the default options.
pub fn put_or_get<'a>(database: u8, key: &'a [u8], value: Option<&'a [u8]>) -> Request<'a> {
    match value {
        Some(value) => Request::Put {
            database,
            key,
            value,
            options: WriteOptions::default(),
        },
        None => Request::Get {
            database,
            key,
            without_value: false,
            options: ReadOptions::default(),
        },
    }
}
