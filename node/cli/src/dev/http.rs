//! The console of `kelp dev`, which outlives each node. Format: docs/operations/http.md.
//!
//! ```text
//! request -> guard -> file
//!                  |-> login, logout -> callers
//!                  |-> dev/...       -> callers (right) -> supervisor, test writes
//!                  '-> other paths   -> forward -> a node
//! ```

mod callers;
mod exchange;
mod forward;

use std::future::ready;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::header::CONNECTION;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use callers::{Callers, Identity, Right};
use exchange::NodeRequest;
use forward::Forwarder;
use kelp_client::{Executed, Listener, TokioTransport, Transport as _};
use kelp_command::failure::plain;
use kelp_command::{Failure, terminal};
use kelp_console::guard::{Guarded, Site};
use kelp_console::{ApiError, console_file, guard, json_response, wrong_method};
use kelp_server::base::accept::AcceptLoop;
use kelp_server::ports::http::connections;
use kelp_server::ports::services::administration::ShardsReport;
use serde_json::{Map, Value, json};
use tokio::sync::{Mutex, mpsc, oneshot, watch};

use super::cluster::{NODES_MAX, rng};
use super::control::Order;
use super::growth::{add_to_shard, nodes_max};
use super::layout::Layout;
use super::overview::Overview;
use super::supervisor::ConsoleOrder;
use super::test_writes::{CounterKey, TestWrites, conflict};
use crate::cluster::shard::routing::ShardChoice;

/// A browser opens six.
const CONNECTIONS_MAX: usize = 64;

/// Orders that wait while a node stops: a click on each node.
const ORDERS_MAX: usize = NODES_MAX as usize;

const SITE: Site<'_> = Site {
    names: &[],
    advice: "open the address that `kelp dev` has printed",
    is_tls: false,
};

type Answer = Result<Response, ApiError>;

/// The open port. Dropping it closes the port and ends the test writes.
pub(crate) struct ConsolePort {
    pub(crate) url: String,
    _stop: watch::Sender<bool>,
}

struct Server {
    layout: Layout,
    nodes_max: u16,
    overview: Arc<Overview>,
    orders: mpsc::Sender<ConsoleOrder>,
    nodes: Arc<Forwarder>,
    callers: Callers,
    test_writes: Arc<TestWrites>,
    /// Held while a node is added.
    adding: Arc<Mutex<()>>,
}

/// A path below `/api/v1/dev`.
#[derive(Clone, Copy)]
enum Route {
    State,
    Add,
    Node(Order, u16),
    StartWrites,
    StopWrites,
}

impl ConsolePort {
    /// Serves on the port `wanted`, or else on a free one. Returns the orders for the supervisor.
    pub(crate) async fn open(
        wanted: Option<u16>,
        layout: &Layout,
        overview: &Arc<Overview>,
    ) -> Result<(Self, mpsc::Receiver<ConsoleOrder>), Failure> {
        let (listener, address) = listen(wanted.unwrap_or(0)).await.map_err(|error| {
            let message = format!("cannot open a port for the console: {}", plain(&error));
            Failure::unavailable(message)
        })?;
        let (orders, received) = mpsc::channel(ORDERS_MAX);
        let nodes = Arc::new(Forwarder::new(Arc::clone(overview)));
        let server = Arc::new(Server {
            layout: layout.clone(),
            nodes_max: nodes_max(layout)?,
            overview: Arc::clone(overview),
            orders,
            callers: Callers::new(Arc::clone(&nodes), address.port(), rng()?),
            nodes,
            test_writes: TestWrites::new(Arc::clone(overview)),
            adding: Arc::default(),
        });
        let (running, stop) = watch::channel(false);
        tokio::spawn(async move {
            let router = Router::new().fallback(answer);
            let router = router.with_state(Arc::clone(&server));
            let enter = |stream, _| ready(Some((stream, router.clone())));
            let accepting = AcceptLoop::new(listener, "console");
            let serving = connections::serve(accepting, CONNECTIONS_MAX, enter, stop);
            // A page that is first opened when all nodes are down can then start them.
            tokio::join!(serving, server.callers.query_anonymous());
            drop(server.test_writes.stop().await);
        });
        let port = Self {
            url: format!("http://{address}"),
            _stop: running,
        };
        Ok((port, received))
    }
}

async fn listen(port: u16) -> io::Result<(Box<dyn Listener>, SocketAddr)> {
    let at = |port| TokioTransport.listen((Ipv4Addr::LOCALHOST, port).into());
    let listener = match at(port).await {
        Err(error) if port != 0 => {
            let reason = plain(&error);
            terminal::message(format!("port {port}: {reason}; the console takes another"));
            at(0).await?
        }
        listener => listener?,
    };
    let address = listener.local_addr()?;
    Ok((listener, address))
}

async fn answer(State(server): State<Arc<Server>>, request: Request) -> Response {
    let response = guard::guarded(SITE, request, |request| server.route(request)).await;
    // The port cuts an old connection even during a change, which a browser would then send again.
    ([(CONNECTION, "close")], response).into_response()
}

impl Server {
    async fn route(&self, request: Guarded) -> Answer {
        if let Some(file) = console_file(&request.head) {
            return Ok(file);
        }
        let path = request.head.uri.path().strip_prefix("/api/v1/");
        let path = path.ok_or_else(ApiError::not_found)?;
        let identity = match self.callers.identify(&request.head.headers) {
            None if !matches!(path, "login" | "logout") => {
                return Ok(self.callers.refuse_ended_session());
            }
            identity => identity.unwrap_or_default(),
        };
        let method = match &request.head.method {
            &Method::HEAD => Method::GET,
            other => other.clone(),
        };
        if let Some(route) = Route::parse(path) {
            let is_read = matches!(route, Route::State);
            let allowed = if is_read { Method::GET } else { Method::POST };
            if method != allowed {
                return Ok(wrong_method([&allowed]));
            }
            let mut query = request.query()?;
            let shard = match route {
                Route::Add | Route::StartWrites => query.parsed("shard")?,
                _ => None,
            };
            query.finish()?;
            self.control(route, shard, &identity).await?;
            return Ok(json_response(&self.state()));
        }
        let target = request.head.uri.path_and_query();
        let mut forwarded = NodeRequest {
            method,
            target: target.map_or_default(ToString::to_string),
            authorization: identity.authorization.clone(),
            body: request.body.clone(),
        };
        // Otherwise the shard would be that of the node that happens to answer.
        if path == "cluster" && request.query()?.parsed::<u32>("shard")?.is_none() {
            let separator = request.head.uri.query().map_or('?', |_| '&');
            forwarded.target = format!("{}{separator}shard=0", forwarded.target);
        }
        match (&forwarded.method, path) {
            (&Method::POST, "login") => self.callers.log_in(&request).await,
            (&Method::POST, "logout") => Ok(self.callers.log_out(&identity)),
            (&Method::GET, "cluster" | "caller") => self.with_caller(&forwarded, &identity).await,
            _ => {
                let answer = self.nodes.send(&forwarded).await?;
                Ok(self.callers.checked(&identity, answer)?.into_response())
            }
        }
    }

    /// Forwards a request whose answer names the caller, and adds what only `kelp dev` knows.
    async fn with_caller(&self, request: &NodeRequest, identity: &Identity) -> Answer {
        let has_state = request.target.starts_with("/api/v1/cluster");
        let add_state = |fields: &mut Map<String, Value>| {
            if has_state {
                fields.insert("dev".to_owned(), self.state());
            }
        };
        match self.callers.query(request, identity).await {
            Ok((mut fields, _)) => {
                add_state(&mut fields);
                Ok(json_response(&fields))
            }
            Err(mut error) => {
                if self.callers.stays_allowed(&error, identity, Right::Status) {
                    add_state(&mut error.beside);
                }
                Err(error)
            }
        }
    }

    async fn control(
        &self,
        route: Route,
        shard: Option<u32>,
        identity: &Identity,
    ) -> Result<(), ApiError> {
        // Without a node to ask, only what does no harm is allowed by an earlier answer.
        let (right, is_harmless) = match route {
            Route::State => (Right::Status, true),
            Route::Node(Order::Start | Order::Resume | Order::Heal, _) => (Right::Operate, true),
            Route::Node(..) | Route::Add => (Right::Operate, false),
            Route::StartWrites => (Right::Write, false),
            Route::StopWrites => (Right::Write, true),
        };
        self.callers.check(identity, right, is_harmless).await?;
        match route {
            Route::State => Ok(()),
            Route::Add => self.add(shard.unwrap_or(0)).await,
            Route::Node(order, node) => self.order(order, node).await,
            Route::StartWrites => {
                let counter = self.counter_key(shard, identity).await?;
                self.test_writes.start(counter, identity.login()).await
            }
            Route::StopWrites => self.test_writes.stop().await,
        }
    }

    async fn counter_key(
        &self,
        shard: Option<u32>,
        identity: &Identity,
    ) -> Result<CounterKey, ApiError> {
        let Some(number) = shard else {
            return Ok(CounterKey::default());
        };
        let request = NodeRequest {
            authorization: identity.authorization.clone(),
            ..NodeRequest::get("/api/v1/shards")
        };
        let fields = self.nodes.send(&request).await?.fields()?;
        let map: ShardsReport = serde_json::from_value(fields.into()).map_err(|error| {
            ApiError::unavailable(format!("the list of shards is not understood: {error}"))
        })?;
        let shard = map.shards.iter().find(|shard| shard.shard == number);
        let counter = shard.and_then(CounterKey::of);
        counter.ok_or_else(|| conflict(&format!("there is no shard {number}")))
    }

    async fn order(&self, order: Order, node: u16) -> Result<(), ApiError> {
        let (outcome, done) = oneshot::channel();
        let ordered = ConsoleOrder {
            order,
            node,
            outcome,
        };
        let sent = self.orders.try_send(ordered);
        sent.map_err(|_| ApiError::busy("earlier actions are still running; try again"))?;
        let outcome = done.await.map_err(|_| in_doubt("`kelp dev` ends"))?;
        outcome.map_err(|message| conflict(&message))
    }

    async fn add(&self, shard: u32) -> Result<(), ApiError> {
        let adding = Arc::clone(&self.adding).try_lock_owned();
        let adding = adding.map_err(|_| ApiError::busy("another node is being added"))?;
        if !self.can_add() {
            let nodes_max = self.nodes_max;
            return Err(conflict(&format!(
                "the cluster has {nodes_max} or more nodes"
            )));
        }
        let directory = self.layout.root().to_owned();
        let choice = ShardChoice { shard: Some(shard) };
        // A closed tab must not leave a member without its process.
        let added = tokio::spawn(async move { (add_to_shard(&directory, choice).await, adding).0 });
        match added.await.map_err(|_| in_doubt("`kelp dev` ends"))? {
            Ok(_) => Ok(()),
            // The member may exist although a later step has failed.
            Err(failure) => Err(in_doubt(&failure.message)),
        }
    }

    fn can_add(&self) -> bool {
        self.overview.nodes().len() < usize::from(self.nodes_max)
    }

    fn state(&self) -> Value {
        json!({
            "nodes": self.overview.nodes(),
            "can_add": self.can_add(),
            "events": self.overview.events(),
            "test_writes": self.test_writes.report(),
        })
    }
}

impl Route {
    /// `path` is what follows `/api/v1/`.
    fn parse(path: &str) -> Option<Self> {
        Some(match path {
            "dev" => Self::State,
            "dev/nodes" => Self::Add,
            "dev/test-writes/start" => Self::StartWrites,
            "dev/test-writes/stop" => Self::StopWrites,
            _ => {
                let (node, word) = path.strip_prefix("dev/nodes/")?.split_once('/')?;
                let order = Order::parse(word).filter(|order| *order != Order::Adopt)?;
                Self::Node(order, node.parse().ok()?)
            }
        })
    }
}

/// The error of a change that may have been executed.
fn in_doubt(message: &str) -> ApiError {
    ApiError {
        executed: Executed::Unknown,
        ..ApiError::new(StatusCode::GATEWAY_TIMEOUT, "no_answer", message)
    }
}
