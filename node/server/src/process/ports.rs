//! Opens the ports that the process hands to its node, or serves beside it.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use kelp_client::{Listener, TokioTransport, Transport};
use kelp_command::{Exit, Failure};

use super::failure::listen_failure;
use crate::config::NodeSettings;
use crate::node::RedisListener;
use crate::ports::http::HealthPort;
use crate::security::tls::{PortTls, TlsMaterial};

/// Opens the health port, which needs no certificate, if one is configured.
pub(super) async fn open_health(
    address: Option<SocketAddr>,
) -> Result<Option<HealthPort>, Failure> {
    let Some(address) = address else {
        return Ok(None);
    };
    let port = HealthPort::open(address, &TokioTransport).await;
    let port = port.map_err(|error| listen_failure("health", error.source.kind(), &error))?;
    tracing::info!(health = %port.address(), "plaintext health port is open");
    Ok(Some(port))
}

/// Opens the port for clients of Redis Cluster, if one is configured.
pub(super) async fn open_cluster_port(
    settings: &NodeSettings,
    material: &TlsMaterial,
) -> Result<Option<RedisListener>, Failure> {
    let (address, open) = (settings.resp_cluster, RedisListener::cluster_mode);
    let port = open_redis_port(settings, material, "resp-cluster", address, open).await?;
    Ok(port.map(|port| port.announcing(settings.redis.cluster_announce.clone())))
}

/// Opens the port for clients of Redis Sentinel, if one is configured.
pub(super) async fn open_sentinel_port(
    settings: &NodeSettings,
    material: &TlsMaterial,
) -> Result<Option<RedisListener>, Failure> {
    let (address, open) = (settings.redis.sentinel, RedisListener::sentinel_mode);
    let port = open_redis_port(settings, material, "resp-sentinel", address, open).await?;
    Ok(port.map(|port| port.announcing(settings.redis.sentinel_announce.clone())))
}

async fn open_redis_port(
    settings: &NodeSettings,
    material: &TlsMaterial,
    option: &'static str,
    address: Option<SocketAddr>,
    open: fn(Box<dyn Listener>, PortTls) -> io::Result<RedisListener>,
) -> Result<Option<RedisListener>, Failure> {
    let Some(address) = address else {
        return Ok(None);
    };
    let tls = port_tls(settings, material, address, &[])?.with_tls12();
    let listener = TokioTransport.listen(address).await;
    let port = listener.and_then(|listener| open(listener, tls));
    port.map(Some).map_err(|error| {
        let named = io::Error::other(format!("cannot listen on {address}: {error}"));
        listen_failure(option, error.kind(), &named)
    })
}

/// Opens the Unix socket for Redis clients, if one is configured. It has the rules of loopback.
pub(super) async fn open_socket(
    settings: &NodeSettings,
    material: &TlsMaterial,
) -> Result<Option<RedisListener>, Failure> {
    let Some(path) = &settings.redis.socket else {
        return Ok(None);
    };
    let loopback = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let tls = port_tls(settings, material, loopback, &[])?.with_tls12();
    let opened = RedisListener::unix(path, tls).await;
    opened.map(Some).map_err(|error| {
        let exit = match error.kind() {
            io::ErrorKind::AddrInUse => Exit::Unavailable,
            _ => Exit::Usage,
        };
        Failure::new(
            exit,
            format!("cannot listen on {}: {error}", path.display()),
        )
        .hint("choose a free name in a directory that the node may write to with --resp-socket")
    })
}

pub(super) fn port_tls(
    settings: &NodeSettings,
    material: &TlsMaterial,
    listener: SocketAddr,
    alpn: &[&[u8]],
) -> Result<PortTls, Failure> {
    let plaintext = settings.allows_plaintext(listener);
    PortTls::with_logins(material, alpn, plaintext)
        .map_err(|error| Failure::caused(Exit::Usage, &error))
}
