//! The port for clients that speak the binary protocol (docs/formats/wire.md).
//!
//! ```text
//! accept -> tls or plaintext -> connection (bytes, time) -> session (requests, answers)
//!   '-> rejected                                               '-> lane (order)
//!                                                                    |-> proposer (writes)
//!                                                                    '-> ReadIndex, engine (reads)
//! ```

mod answer;
mod entry_types;
mod in_process;
mod needs;
mod read;
mod session;
mod slot_use;
mod watching;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use kelp_client::{BoxStream, Listener};
use kelp_wire::{MAGIC, Status};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

use super::connections::caller::Caller;
use super::connections::client_timeouts::client_timeout;
use super::connections::connection_slots::UnauthenticatedSlot;
use super::connections::{ConnectionSlots, connection, log_panic};
use super::relay::{self, Service};
use super::services::Services;
use crate::access::{AccessGate, Peer, PortKind};
use crate::base::accept::{AcceptLoop, asked_to_stop};
use crate::base::{closing, wrong_port};
use crate::observe::HandshakeRefusal;
use crate::security::tls::{Accepted, PortTls};

pub use in_process::with_client;

use session::Session;

/// The name of the port in logs.
const PORT: &str = "client";

/// Time for the TLS handshake, or for the first byte without TLS.
const GREETING_TIME_MAX: Duration = Duration::from_secs(5);

/// Interval for releasing expired scan snapshots.
const SNAPSHOT_EXPIRY_PERIOD: Duration = Duration::from_secs(10);

/// Maximum concurrent rejections. Further connections are closed without a message.
const REJECTING_COUNT_MAX: usize = 64;

const TLS_ONLY: &str = "this port speaks TLS: give --ca, and --cert and --key or --user";

const CROWDED: &str = "too many connections have not said hello yet; try again or another node";

/// Accepts connections until `stop` is set, then waits until all are drained.
pub(crate) async fn run(
    listener: Box<dyn Listener>,
    tls: PortTls,
    services: Arc<Services>,
    mut stop: watch::Receiver<bool>,
) {
    let port = &services.port;
    let mut accepting = AcceptLoop::new(listener, PORT);
    let mut connections = JoinSet::new();
    let mut rejected = JoinSet::new();
    let mut checks = tokio::time::interval(SNAPSHOT_EXPIRY_PERIOD);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        while rejected.try_join_next().is_some() {}
        let (stream, address, unauthenticated) = tokio::select! {
            Some(ended) = connections.join_next() => {
                log_panic(ended);
                continue;
            }
            () = asked_to_stop(&mut stop) => break,
            _ = checks.tick() => {
                port.scan_snapshots.expire(port.clock.monotonic());
                continue;
            }
            accepted = accept(&mut accepting, &port.slots) => accepted,
        };
        if let Some(unauthenticated) = unauthenticated {
            let (tls, services, stop) = (tls.clone(), Arc::clone(&services), stop.clone());
            connections.spawn(async move {
                let ended =
                    greet_and_serve(stream, address, unauthenticated, &tls, services, stop).await;
                tracing::debug!(?ended, "client connection ended");
            });
            continue;
        }
        port.slots.refused(HandshakeRefusal::Crowded);
        if rejected.len() < REJECTING_COUNT_MAX {
            rejected.spawn(closing::reject(stream, Status::Overloaded, CROWDED));
        }
    }
    drop(accepting);
    while let Some(ended) = connections.join_next().await {
        log_panic(ended);
    }
}

/// Serves the requests that other nodes relay, until `stop` is set.
pub(crate) async fn serve_relayed(services: Arc<Services>, stop: watch::Receiver<bool>) {
    let (port, outbound) = (Arc::clone(&services.port), Arc::clone(&services.relay));
    let serve = move |accepted: relay::Accepted| -> BoxFuture<'static, ()> {
        let (services, origin) = (Arc::clone(&services), accepted.origin);
        Box::pin(accepted.serve(move |gate, slot| Session::relayed(services, origin, gate, slot)))
    };
    relay::accept(port, &outbound, Service::Client, stop, Arc::new(serve)).await;
}

/// The next connection, with a slot if one is free. Cancel-safe.
async fn accept(
    accepting: &mut AcceptLoop,
    slots: &ConnectionSlots,
) -> (BoxStream, SocketAddr, Option<UnauthenticatedSlot>) {
    let permit = slots.wait_for_permit().await;
    let (stream, address) = accepting.next().await;
    let permit = permit.or_else(|| slots.try_permit());
    let unauthenticated = permit.map(|permit| slots.unauthenticated(permit));
    (stream, address, unauthenticated)
}

async fn greet_and_serve(
    stream: BoxStream,
    address: SocketAddr,
    unauthenticated: UnauthenticatedSlot,
    tls: &PortTls,
    services: Arc<Services>,
    stop: watch::Receiver<bool>,
) -> io::Result<connection::End> {
    let port = Arc::clone(&services.port);
    let met = client_timeout(Some(GREETING_TIME_MAX), tls.meet(stream)).await?;
    if let Err(error) = &met {
        port.slots.metrics().handshake_failed(PORT, address, error);
    }
    match met? {
        Accepted::Ready(stream) => {
            let caller = Caller::of(address, &stream);
            let peer = Peer::of(PortKind::Client, tls, address, &stream);
            let session = Session::new(services, caller, AccessGate::new(&port.access, peer));
            connection::serve(stream, Some(unauthenticated), session, port, stop).await
        }
        Accepted::NotTls(stream) => {
            let (metrics, reason) = (port.slots.metrics(), HandshakeRefusal::Plaintext);
            metrics.rejected(PORT, reason, address, None, &"it does not speak TLS");
            match stream.first().filter(|first| *first != MAGIC) {
                Some(first) => wrong_port::answer(stream, PORT, first).await,
                None => closing::reject(stream, Status::Refused, TLS_ONLY).await?,
            }
            Ok(connection::End::Refused)
        }
    }
}
