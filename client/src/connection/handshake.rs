//! Opens a connection: dial, TLS, hello.

use std::net::SocketAddr;
use std::sync::Arc;

use kelp_wire::{
    FEATURE_LARGE_VALUES, FEATURE_OMITTED_VALUES, FEATURE_REDIS, FEATURE_STOP_NOTICE, FrameFault,
    HELLO_VERSION, Hello, HelloReply, Request, Status,
};
use tokio::time::{Instant, timeout_at};

use super::driver::Driver;
use super::shared::Shared;
use super::{
    CallError, CloseReason, ConnectError, Connection, ConnectionOptions, Handle,
    NOT_THE_CLIENT_PORT, NodeInfo, Reply,
};
use crate::race::first_of;
use crate::transport::{BoxStream, Transport};

/// When the steps of opening a connection must be complete.
#[derive(Clone, Copy)]
pub(crate) struct Deadlines {
    /// Name resolution, TCP and TLS.
    pub(crate) dial: Instant,
    /// The reply to the hello.
    pub(crate) hello: Instant,
}

/// How often an address is dialled again for each excluded node. A balancer that takes turns needs
/// one, and other clients take some of its turns.
const REDIALS_PER_NODE: usize = 4;

/// Connects to a node at this address that is not excluded.
pub(crate) async fn open(
    transport: &dyn Transport,
    address: &str,
    options: &ConnectionOptions,
    deadlines: Deadlines,
) -> Result<Connection, ConnectError> {
    let mut redials = REDIALS_PER_NODE * options.excluded_nodes.len();
    loop {
        match open_once(transport, address, options, deadlines).await {
            Err(ConnectError::ExcludedNode { .. }) if redials > 0 => redials -= 1,
            opened => return opened,
        }
    }
}

/// Connects to the first node that responds at this address. A host may accept connections and
/// never respond, so an address counts as working only after the hello.
async fn open_once(
    transport: &dyn Transport,
    address: &str,
    options: &ConnectionOptions,
    deadlines: Deadlines,
) -> Result<Connection, ConnectError> {
    let found = if address.parse::<SocketAddr>().is_ok() {
        Vec::new()
    } else {
        // If name resolution fails, the dial below reports the error.
        let resolved = timeout_at(deadlines.dial, transport.resolve(address)).await;
        resolved.ok().and_then(Result::ok).unwrap_or_default()
    };
    if found.len() < 2 {
        return open_at(transport, address, address, options, deadlines).await;
    }
    let open = |found: SocketAddr| async move {
        open_at(transport, &found.to_string(), address, options, deadlines).await
    };
    first_of(&found, open).await
}

/// Opens a connection to the node at `target`, which is an address of `address`.
async fn open_at(
    transport: &dyn Transport,
    target: &str,
    address: &str,
    options: &ConnectionOptions,
    deadlines: Deadlines,
) -> Result<Connection, ConnectError> {
    let timed_out = || ConnectError::TimedOut {
        address: address.to_owned(),
    };
    let refused = |(status, message)| ConnectError::Refused {
        address: address.to_owned(),
        status,
        message,
    };
    let dialled = dial(transport, target, address, options);
    let stream = timeout_at(deadlines.dial, dialled)
        .await
        .map_err(|_| timed_out())??;
    let shared = Arc::new(Shared::new(options));
    // The task ends with the last handle: see `Handle`.
    tokio::spawn(Driver::new(Arc::clone(&shared), stream, options));
    let handle = Arc::new(Handle { shared });
    let reply = exchange_hello(&handle, options, deadlines.hello)
        .await
        .map_err(|error| match error {
            CallError::TimedOut { .. } => timed_out(),
            CallError::Lost { reason, .. } => lost(address, reason),
            CallError::Invalid(fault) => refused((fault.status(), fault.to_string())),
        })?;
    let hello = check_hello(&reply, options).map_err(refused)?;
    if options.excluded_nodes.contains(&hello.node.get()) {
        let (address, node) = (address.to_owned(), hello.node.get());
        return Err(ConnectError::ExcludedNode { address, node });
    }
    let node_info = Arc::new(NodeInfo {
        hello,
        address: address.to_owned(),
    });
    Ok(Connection { handle, node_info })
}

/// The error for a connection that has ended during the hello.
fn lost(address: &str, reason: CloseReason) -> ConnectError {
    let address = address.to_owned();
    let other_port = |kind: &str| format!("this is {kind} port, {NOT_THE_CLIENT_PORT}");
    let message = match &reason {
        // The first byte of an error in RESP, or of a response in HTTP.
        CloseReason::BadFrame(error) => match error.fault {
            FrameFault::BadMagic { got: b'-' } => other_port("a Redis"),
            FrameFault::BadMagic { got: b'H' } => other_port("an HTTP"),
            _ => return ConnectError::Lost { address, reason },
        },
        CloseReason::GivenUpByNode { message } if message.contains(NOT_THE_CLIENT_PORT) => {
            message.clone()
        }
        _ => return ConnectError::Lost { address, reason },
    };
    ConnectError::WrongPort { address, message }
}

async fn exchange_hello(
    handle: &Arc<Handle>,
    options: &ConnectionOptions,
    deadline: Instant,
) -> Result<Reply, CallError> {
    let login = options.login.as_ref();
    let hello = Hello {
        features: FEATURE_REDIS
            | FEATURE_STOP_NOTICE
            | FEATURE_LARGE_VALUES
            | FEATURE_OMITTED_VALUES,
        cluster: options.cluster,
        user: login.map_or("", |login| &login.user),
        password: login.map_or(&[], |login| login.password.as_bytes()),
        ..Hello::default()
    };
    handle
        .try_start(&Request::Hello(hello), deadline)?
        .expect("a fresh connection has capacity for one request")
        .await
}

/// Validates the hello reply. A refusal is returned as a status and a message.
fn check_hello(reply: &Reply, options: &ConnectionOptions) -> Result<HelloReply, (Status, String)> {
    if reply.status != Status::Ok {
        return Err((reply.status, reply.error_text()));
    }
    let hello = HelloReply::decode(&reply.value)
        .map_err(|fault| (Status::BadRequest, fault.to_string()))?;
    if hello.version != HELLO_VERSION {
        let message = format!("node chose version {}, not {HELLO_VERSION}", hello.version);
        return Err((Status::Unsupported, message));
    }
    match options.cluster {
        Some(cluster) if cluster != hello.cluster => Err((
            Status::WrongCluster,
            format!("node belongs to cluster {}, not {cluster}", hello.cluster),
        )),
        _ => Ok(hello),
    }
}

async fn dial(
    transport: &dyn Transport,
    target: &str,
    address: &str,
    options: &ConnectionOptions,
) -> Result<BoxStream, ConnectError> {
    let connected = if options.login.is_some() && options.tls.is_none() {
        transport.connect_privately(target).await
    } else {
        transport.connect(target).await.map(Some)
    };
    let stream = connected.map_err(|source| ConnectError::Unreachable {
        address: address.to_owned(),
        source,
    })?;
    let stream = stream.ok_or_else(|| ConnectError::Refused {
        address: address.to_owned(),
        status: Status::Refused,
        message: "a password is sent only over TLS or to a loopback address".to_owned(),
    })?;
    let Some(tls) = &options.tls else {
        return Ok(stream);
    };
    let secured = tls.connect(address, stream).await;
    secured.map_err(|source| ConnectError::Tls {
        address: address.to_owned(),
        source,
    })
}
