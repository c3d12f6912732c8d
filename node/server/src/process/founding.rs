//! The signal that lets the waiting nodes of a new cluster start (ADR 58).
//!
//! A node on an empty volume cannot tell a new cluster from one whose other nodes are down. So it
//! waits, and `kelp kube found` signals it once all of them do. Both sides are nodes of one cluster
//! by their certificates. The waiting side sends one byte, and the other answers with one.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kelp_client::{BoxStream, TokioTransport, Transport};
use kelp_command::{Exit, Failure};
use kelp_seams::SystemClock;
use kelp_state::NodeId;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsStream;

use crate::security::tls::PeerTls;

/// The port of the signal is so far above the peer port.
pub const PORT_DISTANCE: u16 = 2;

const WAITING: u8 = b'w';
const FOUND: u8 = b'f';

/// The time for a connection: the signaller asks the other nodes before it answers.
const EXCHANGE_TIME_MAX: Duration = Duration::from_secs(10);
const CONNECT_TIME_MAX: Duration = Duration::from_secs(2);
/// Further connections wait in the backlog.
const CONNECTIONS_MAX: usize = 16;
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// One end of the signal.
pub struct FoundingSignal(PeerTls);

/// A node that waits for the signal.
pub struct WaitingNode(TlsStream<BoxStream>);

impl FoundingSignal {
    /// With the bundle of a node.
    pub fn new(certs: &Path) -> Result<Self, Failure> {
        let (material, node, cluster) = super::identity(certs, Arc::new(SystemClock::new()))?;
        let tls = PeerTls::new(&material, cluster, node);
        tls.map(Self)
            .map_err(|error| Failure::caused(Exit::Usage, &error))
    }

    /// The node of the bundle.
    pub fn node(&self) -> NodeId {
        self.0.node()
    }

    /// Returns when a node of the cluster has sent the signal.
    pub async fn wait(&self, address: SocketAddr) -> io::Result<()> {
        let listener = TokioTransport.listen(address).await?;
        let mut exchanges = FuturesUnordered::new();
        loop {
            tokio::select! {
                accepted = listener.accept(), if exchanges.len() < CONNECTIONS_MAX => match accepted {
                    Ok((stream, _)) => exchanges.push(timeout(EXCHANGE_TIME_MAX, self.answer(stream))),
                    Err(_) => sleep(ACCEPT_PAUSE).await,
                },
                Some(ended) = exchanges.next() => if matches!(ended, Ok(Ok(FOUND))) {
                    return Ok(());
                },
            }
        }
    }

    /// Connects to `node`, if it waits at `address`.
    pub async fn find(&self, node: NodeId, address: &str) -> io::Result<WaitingNode> {
        let found = async {
            let stream = TokioTransport.connect(address).await?;
            let mut stream = self.0.connect(node, stream).await?;
            match stream.read_u8().await? {
                WAITING => Ok(WaitingNode(stream)),
                _ => Err(io::Error::other("something else listens there")),
            }
        };
        timeout(CONNECT_TIME_MAX, found).await?
    }

    async fn answer(&self, stream: BoxStream) -> io::Result<u8> {
        let mut stream = self.0.accept(stream).await?;
        stream.write_u8(WAITING).await?;
        stream.flush().await?;
        stream.read_u8().await
    }
}

impl WaitingNode {
    /// Lets the node start.
    pub async fn signal(mut self) -> io::Result<()> {
        self.0.write_u8(FOUND).await?;
        self.0.shutdown().await
    }
}
