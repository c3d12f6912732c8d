//! Loopback addresses for servers that must know them before they start.

use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};

use tokio::net::TcpSocket;

/// Below the ephemeral range, so that no outgoing connection takes a port before its server does.
/// Also below the ports that the `kelp dev` of a parallel test chooses, and above the default ones.
const PORTS: Range<u16> = 6_500..10_000;

/// Spreads processes with neighbouring ids over [`PORTS`].
const PROCESS_STRIDE: u32 = 7_919;

/// The first of `count` consecutive free ports. A process gets no port twice before it has had all
/// others, because parallel tests bind theirs later.
///
/// # Panics
/// When there are no such ports.
pub fn free_ports(count: u16) -> u16 {
    static OFFERED: AtomicU32 = AtomicU32::new(0);
    // It must not depend on `count`, or calls with different counts would start at different ports.
    let span = u32::from(PORTS.end - PORTS.start);
    let start = std::process::id().wrapping_mul(PROCESS_STRIDE) % span;
    let mut candidates = (0..span).map(|_| {
        let offset = (start + OFFERED.fetch_add(count.into(), Ordering::Relaxed)) % span;
        PORTS.start + u16::try_from(offset).expect("the span fits")
    });
    let found =
        candidates.find(|first| first + count <= PORTS.end && (*first..first + count).all(is_free));
    found.expect("some ports are free")
}

/// A free port on 127.0.0.1, see [`free_ports`].
pub fn free_address() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, free_ports(1)).into()
}

/// A loopback host that no other process uses, so that the default ports are free there. Each
/// `number` gives another host. It is for the long tests: macOS has only 127.0.0.1.
pub fn own_host(number: u8) -> String {
    let [.., high, low] = std::process::id().to_be_bytes();
    format!("127.{number}.{high}.{low}")
}

/// The probe does not listen: a child that another thread is starting holds a copy of it for a
/// moment, and a listening copy would keep the server from binding.
fn is_free(port: u16) -> bool {
    let probe = TcpSocket::new_v4().expect("a socket can be made");
    let address = (Ipv4Addr::LOCALHOST, port).into();
    probe.set_reuseaddr(true).is_ok() && probe.bind(address).is_ok()
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn no_port_is_offered_twice_and_a_listener_takes_its_port() {
        let (first, second) = (free_ports(3), free_address());
        assert!(!(first..first + 3).contains(&second.port()));
        let _listener = TcpListener::bind(second).unwrap();
        assert!(!is_free(second.port()));
    }
}
