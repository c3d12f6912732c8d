//! The client builder, with all limits and their defaults.

use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kelp_seams::{OsRng, Rng, SeededRng};
use kelp_wire::ClusterId;

use super::lane::Lane;
use super::{Client, Inner};
use crate::connection::{ConnectionOptions, Login, Tls};
use crate::endpoint;
use crate::error::ClientError;
use crate::transport::{TokioTransport, Transport};

/// More connections than this from one client only compete with each other.
const CONNECTIONS_MAX: usize = 1_024;

/// Settings shared by all calls of a client.
pub(super) struct Settings {
    pub(super) endpoints: Vec<String>,
    pub(super) timeout: Duration,
    pub(super) attempt_timeout: Duration,
    pub(super) exactly_once: bool,
    pub(super) patient: bool,
    pub(super) connect_timeout: Duration,
    pub(super) connection: ConnectionOptions,
    pub(super) transport: Arc<dyn Transport>,
}

/// Configures a [`Client`].
#[must_use = "a builder does nothing until it builds"]
pub struct ClientBuilder {
    settings: Settings,
    connections: usize,
    rng: Option<Arc<dyn Rng>>,
}

impl Default for ClientBuilder {
    fn default() -> Self {
        Self {
            settings: Settings {
                endpoints: Vec::new(),
                timeout: Duration::from_secs(5),
                attempt_timeout: Duration::from_secs(2),
                exactly_once: true,
                patient: true,
                connect_timeout: Duration::from_secs(1),
                connection: ConnectionOptions::default(),
                transport: Arc::new(TokioTransport),
            },
            connections: 1,
            rng: None,
        }
    }
}

impl ClientBuilder {
    /// The nodes to use, as "host:port"; at least one. Any node serves any request. If a name has
    /// several addresses, all are tried, with a short delay between them.
    pub fn endpoints<T: Into<String>>(mut self, endpoints: impl IntoIterator<Item = T>) -> Self {
        self.settings.endpoints = endpoints.into_iter().map(Into::into).collect();
        self
    }

    /// Enables TLS; plaintext by default.
    pub fn tls(mut self, tls: Tls) -> Self {
        self.settings.connection.tls = Some(tls);
        self
    }

    /// Logs in with a name and password; no login by default. Needs [TLS](Self::tls), except on
    /// loopback. A refused login is not retried.
    pub fn login(mut self, login: Login) -> Self {
        self.settings.connection.login = Some(login);
        self
    }

    /// Refuses nodes of any other cluster; any cluster by default.
    pub fn cluster(mut self, cluster: ClusterId) -> Self {
        self.settings.connection.cluster = Some(cluster);
        self
    }

    /// How long a call may take, all attempts together; 5 s by default.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.settings.timeout = timeout;
        self
    }

    /// How long one attempt may take before another node is tried; 2 s by default. Writes that are
    /// not made [exactly once](Self::exactly_once) have all the time of the call.
    pub fn attempt_timeout(mut self, timeout: Duration) -> Self {
        self.settings.attempt_timeout = timeout;
        self
    }

    /// Whether writes use a session, so that a retried write is applied only once; true by default.
    /// The first write on a connection opens the session, which costs one extra write. The cluster
    /// then keeps each write's reply for a while. If false, a write whose reply is lost fails with
    /// `OutcomeUnknown` immediately.
    pub fn exactly_once(mut self, exactly_once: bool) -> Self {
        self.settings.exactly_once = exactly_once;
        self
    }

    /// Whether a call retries until its timeout while no node accepts a connection; true by
    /// default. If false, it fails after one attempt per endpoint, which suits health checks.
    pub fn patient(mut self, patient: bool) -> Self {
        self.settings.patient = patient;
        self
    }

    /// How long opening a connection may take before another node is tried; 1 s by default. The
    /// check of a password may take 2 s more.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.settings.connect_timeout = timeout;
        self
    }

    /// The number of connections that calls are spread over; 1 by default, at most 1,024. Each
    /// picks its own node, so several connections use several nodes.
    pub fn connections(mut self, count: usize) -> Self {
        self.connections = count;
        self
    }

    /// Options for each connection. Overwrites any TLS, login and cluster settings made earlier.
    pub fn connection_options(mut self, options: ConnectionOptions) -> Self {
        self.settings.connection = options;
        self
    }

    /// The network; the real one by default.
    pub fn transport(mut self, transport: Arc<dyn Transport>) -> Self {
        self.settings.transport = transport;
        self
    }

    /// Randomness for node selection and backoff jitter; seeded by the OS by default.
    pub fn rng(mut self, rng: Arc<dyn Rng>) -> Self {
        self.rng = Some(rng);
        self
    }

    /// Makes the client without connecting; calls connect as needed.
    ///
    /// # Errors
    /// `Configuration`, naming the problem.
    pub fn build(self) -> Result<Client, ClientError> {
        let problem = |problem: &str| ClientError::Configuration {
            problem: problem.to_owned(),
        };
        let given = &self.settings.endpoints;
        if given.is_empty() {
            return Err(problem("no endpoints"));
        }
        let parsed = given.iter().map(|text| endpoint::parse(text));
        let endpoints = parsed.collect::<Result<Vec<_>, _>>();
        let endpoints = endpoints.map_err(|text| problem(&text))?;
        if !(1..=CONNECTIONS_MAX).contains(&self.connections) {
            return Err(problem("connections must be 1 to 1024"));
        }
        let rng = match self.rng {
            Some(rng) => rng,
            None => seeded_by_system()?,
        };
        let count = u64::try_from(endpoints.len()).unwrap_or(u64::MAX);
        let first = usize::try_from(rng.next_u64() % count).unwrap_or(0);
        // Lanes begin at successive endpoints, from a random one: load spreads over the nodes.
        let lanes = (0..self.connections)
            .map(|lane| Lane::new(endpoints.len(), (first + lane) % endpoints.len()))
            .map(Arc::new)
            .collect();
        Ok(Client {
            inner: Arc::new(Inner {
                settings: Settings {
                    endpoints,
                    ..self.settings
                },
                rng,
                lanes,
                next_lane: AtomicUsize::new(0),
                seen: Mutex::default(),
            }),
        })
    }

    /// Makes the client and opens a first connection.
    ///
    /// # Errors
    /// `Configuration`; `Unavailable` when no node answers within the timeout; `Refused`.
    pub async fn connect(self) -> Result<Client, ClientError> {
        let client = self.build()?;
        client.reach().await?;
        Ok(client)
    }
}

/// Node selection and jitter need no cryptographic randomness, so one seed from the OS is enough.
fn seeded_by_system() -> Result<Arc<dyn Rng>, ClientError> {
    let system = OsRng::open().map_err(|error| ClientError::Configuration {
        problem: format!("no randomness: {error}"),
    })?;
    Ok(Arc::new(SeededRng::new(system.next_u64())))
}
