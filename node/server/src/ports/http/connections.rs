//! Limits the number, lifetime and header size of HTTP connections, against denial of service.
//!
//! At the limit the oldest connection is evicted. A probe takes milliseconds, so idle connections
//! cannot lock probes out, which would get a healthy node restarted.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use kelp_client::BoxStream;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;

use crate::base::accept::{AcceptLoop, asked_to_stop};

/// A connection is closed after this long, whatever it does; a scrape takes milliseconds.
pub const CONNECTION_TIME_MAX: Duration = Duration::from_mins(1);

/// Time for a request's head, also for the next one on a kept connection.
const HEAD_TIME_MAX: Duration = Duration::from_secs(5);

/// Bytes of a request's head: the longest target that hyper accepts, 64 KiB, and the cookies that
/// a browser keeps for all servers on `localhost`.
const HEAD_BYTES_MAX: usize = 96 << 10;

/// Header lines of a request.
const HEADERS_MAX: usize = 64;

/// Serves up to `count_max` connections until `stop` is set or its sender is dropped, then closes
/// all. `enter` prepares a stream and its router, or refuses the stream.
pub async fn serve<S, F>(
    mut accepting: AcceptLoop,
    count_max: usize,
    enter: impl Fn(BoxStream, SocketAddr) -> F,
    mut stop: watch::Receiver<bool>,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    F: Future<Output = Option<(S, Router)>> + Send + 'static,
{
    let mut connections = JoinSet::new();
    let mut by_age: VecDeque<AbortHandle> = VecDeque::with_capacity(count_max);
    loop {
        let (stream, address) = tokio::select! {
            accepted = accepting.next() => accepted,
            () = asked_to_stop(&mut stop) => break,
        };
        while connections.try_join_next().is_some() {}
        by_age.retain(|connection| !connection.is_finished());
        if by_age.len() >= count_max
            && let Some(oldest) = by_age.pop_front()
        {
            tracing::debug!(%address, "too many http connections, closed the oldest");
            oldest.abort();
        }
        let entering = enter(stream, address);
        let served = async move {
            if let Some((stream, router)) = entering.await {
                answer(stream, router).await;
            }
        };
        by_age.push_back(connections.spawn(async move {
            // On timeout the connection is closed without a reply.
            let _ = timeout(CONNECTION_TIME_MAX, served).await;
        }));
    }
    drop(accepting);
    connections.shutdown().await;
}

async fn answer(stream: impl AsyncRead + AsyncWrite + Unpin, router: Router) {
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIME_MAX)
        .max_buf_size(HEAD_BYTES_MAX)
        .max_headers(HEADERS_MAX)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(router))
        .await;
    if let Err(error) = served {
        tracing::debug!(%error, "http connection ended");
    }
}
