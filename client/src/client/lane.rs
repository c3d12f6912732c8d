//! A lane: one connection in use at a time, to whichever endpoint works.
//!
//! Callers share the connection. After a refusal the lane moves to the next endpoint but keeps the
//! connection for a while: without a leader all nodes refuse, and redialling each time would cause
//! a connection storm. A lost or slow connection is dropped; callers that still wait on it keep it
//! open until they finish.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::builder::Settings;
use super::session::LaneSession;
use crate::connection::handshake::{self, Deadlines};
use crate::connection::{ConnectError, Connection};

/// How long a connection stays reusable after a refusal: longer than an election, and short enough
/// that its host is probably still up.
const PASSED_KEPT: Duration = Duration::from_secs(5);

/// Extra time for a hello with a password. A node hashes one password at a time, and delays an
/// address with many failures by a second; a new attempt would only wait again.
const LOGIN_TIME: Duration = Duration::from_secs(2);

pub(super) struct Lane {
    /// Assigns sequence numbers to this lane's writes.
    pub(super) session: LaneSession,
    state: Mutex<State>,
    /// Held while dialling, so that one caller dials and the others wait for the result.
    dialling: tokio::sync::Mutex<()>,
}

struct State {
    /// One entry per endpoint.
    cache: Vec<Option<Cached>>,
    endpoint: usize,
}

struct Cached {
    connection: Connection,
    passed_at: Option<Instant>,
}

impl State {
    fn advance(&mut self) {
        self.endpoint = (self.endpoint + 1) % self.cache.len();
    }

    /// The current endpoint's entry, if it holds this connection.
    fn in_use(&mut self, connection: &Connection) -> Option<&mut Option<Cached>> {
        let cached = &mut self.cache[self.endpoint];
        cached
            .as_ref()
            .is_some_and(|cached| cached.connection.is_same(connection))
            .then_some(cached)
    }

    /// The connection in use, unless it is closed or was set aside for too long.
    fn current(&mut self) -> Option<Connection> {
        let cached = self.cache[self.endpoint].as_mut()?;
        let idle = cached
            .passed_at
            .take()
            .map_or(Duration::ZERO, |at| at.elapsed());
        if idle > PASSED_KEPT || cached.connection.closed().is_some() {
            self.cache[self.endpoint] = None;
            return None;
        }
        Some(cached.connection.clone())
    }
}

impl Lane {
    /// A lane over `endpoints` endpoints, at least one, that begins with `first`.
    pub(super) fn new(endpoints: usize, first: usize) -> Self {
        Self {
            session: LaneSession::default(),
            state: Mutex::new(State {
                cache: (0..endpoints).map(|_| None).collect(),
                endpoint: first,
            }),
            dialling: tokio::sync::Mutex::new(()),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The connection in use, or a new one. `None` when another caller was still dialling at the
    /// deadline.
    pub(super) async fn connection(
        &self,
        settings: &Settings,
        deadline: Instant,
    ) -> Result<Connection, Option<ConnectError>> {
        if let Some(connection) = self.lock().current() {
            return Ok(connection);
        }
        // Boxed, because the future of every call would otherwise have the size of a TLS handshake.
        Box::pin(self.dial(settings, deadline)).await
    }

    async fn dial(
        &self,
        settings: &Settings,
        deadline: Instant,
    ) -> Result<Connection, Option<ConnectError>> {
        let _dialling = timeout_at(deadline, self.dialling.lock())
            .await
            .map_err(|_| None)?;
        let endpoint = {
            let mut state = self.lock();
            if let Some(connection) = state.current() {
                return Ok(connection);
            }
            state.endpoint
        };
        let dial = deadline.min(Instant::now() + settings.connect_timeout);
        let hello = match settings.connection.login {
            Some(_) => deadline.min(dial + LOGIN_TIME),
            None => dial,
        };
        let opened = handshake::open(
            settings.transport.as_ref(),
            &settings.endpoints[endpoint],
            &settings.connection,
            Deadlines { dial, hello },
        )
        .await;
        let mut state = self.lock();
        match opened {
            Ok(connection) => {
                state.cache[endpoint] = Some(Cached {
                    connection: connection.clone(),
                    passed_at: None,
                });
                Ok(connection)
            }
            Err(error) => {
                if state.endpoint == endpoint {
                    state.advance();
                }
                Err(Some(error))
            }
        }
    }

    /// The node refused: moves on to the next endpoint, if this connection is still in use.
    pub(super) fn pass(&self, connection: &Connection) {
        let mut state = self.lock();
        if let Some(Some(cached)) = state.in_use(connection) {
            cached.passed_at = Some(Instant::now());
            state.advance();
        }
    }

    /// The connection is lost or slow: drops it, and moves on if it is still in use.
    pub(super) fn leave(&self, connection: &Connection) {
        let mut state = self.lock();
        if let Some(cached) = state.in_use(connection) {
            *cached = None;
            state.advance();
            return;
        }
        for cached in &mut state.cache {
            cached.take_if(|cached| cached.connection.is_same(connection));
        }
    }
}
