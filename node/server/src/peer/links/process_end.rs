//! Detects that a peer's process has ended while its host still runs.

use std::io::ErrorKind;
use std::time::Duration;

use kelp_state::NodeId;

use super::PeerLinks;

/// The kernel closes the sockets of a killed process one by one, so its listener may still accept
/// the first probe. These are the pauses after the probes.
const PROBE_PAUSES: [Duration; 3] = [
    Duration::from_millis(2),
    Duration::from_millis(20),
    Duration::ZERO,
];

/// Resolves when all connections from `peer` are closed and a new one to it is refused.
pub(super) async fn wait(links: PeerLinks, peer: NodeId) {
    let Some(record) = links.inner.book.record(peer) else {
        return std::future::pending().await;
    };
    loop {
        // Created before the check, so that it misses no close.
        let closed = record.connection_closed.notified();
        for pause in PROBE_PAUSES {
            // The name service may be down too.
            let last_good = record.addresses().last_good();
            let address = last_good.map_or_else(|| record.address(), |at| Some(at.to_string()));
            let Some(address) = address.filter(|_| !record.has_accepted()) else {
                break;
            };
            match links.identify(&address).await {
                Ok(_) => break,
                Err(error) if error.kind() == ErrorKind::ConnectionRefused => return,
                Err(_) => tokio::time::sleep(pause).await,
            }
        }
        closed.await;
    }
}
