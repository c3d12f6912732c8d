//! A client connection within the process, for a caller that another port has identified.
//!
//! The HTTP API reads and writes keys through it. Its requests therefore have the rights, limits,
//! metrics and slow log of the client port, and no second copy of these checks exists.

use std::future::{pending, ready};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::BoxFuture;
use kelp_admin::lock::lock;
use kelp_client::{BoxStream, Client, Datagrams, Listener, Transport};
use kelp_seams::SeededRng;
use tokio::sync::watch;

use super::session::Session;
use crate::access::AccessGate;
use crate::ports::connections::caller::Caller;
use crate::ports::connections::connection;
use crate::ports::services::Services;

/// The time for one request, which spans several elections.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(5);

/// Larger frames pass in several steps.
const PIPE_BYTES: usize = 64 << 10;

/// Runs `work` with a client of this node that acts as the user of `gate`. The client does not
/// repeat a write whose outcome is unknown. Dropping the future closes the connection.
pub async fn with_client<F: Future>(
    services: &Arc<Services>,
    gate: AccessGate,
    work: impl FnOnce(Client) -> F,
) -> F::Output {
    let (near, far) = tokio::io::duplex(PIPE_BYTES);
    let client = Client::builder()
        // `Pipe` ignores the address.
        .endpoints(["127.0.0.1:1"])
        .transport(Arc::new(Pipe(Mutex::new(Some(Box::new(near))))))
        .rng(Arc::new(SeededRng::new(0)))
        .exactly_once(false)
        .patient(false)
        .timeout(REQUEST_TIME_MAX)
        .attempt_timeout(REQUEST_TIME_MAX)
        .connect_timeout(REQUEST_TIME_MAX)
        .build()
        .expect("the settings are constant and valid");
    let port = Arc::clone(&services.port);
    let session = Session::new(Arc::clone(services), Caller::at(gate.peer().address), gate);
    let (_running, stop) = watch::channel(false);
    let serving = async {
        // If the connection ends first, the client reports that to `work`.
        drop(connection::serve(far, None, session, port, stop).await);
        pending().await
    };
    tokio::select! {
        biased;
        output = Box::pin(work(client)) => output,
        never = Box::pin(serving) => never,
    }
}

/// A transport with one stream.
struct Pipe(Mutex<Option<BoxStream>>);

impl Transport for Pipe {
    fn connect<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        let stream = lock(&self.0).take();
        let closed = || io::Error::other("the node has ended the request");
        Box::pin(ready(stream.ok_or_else(closed)))
    }

    fn listen(&self, _: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        unsupported()
    }

    fn bind_datagrams(&self, _: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Datagrams>>> {
        unsupported()
    }

    fn resolve<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        unsupported()
    }
}

fn unsupported<T: Send + 'static>() -> BoxFuture<'static, io::Result<T>> {
    Box::pin(ready(Err(io::ErrorKind::Unsupported.into())))
}
