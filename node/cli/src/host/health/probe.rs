//! Probes the local node's `/readyz` endpoint.
//!
//! Uses the HTTP port from the node's configuration, and the node's own certificate if that port
//! requires one for the reasons. A container image therefore needs no other tool for its health check.

use std::error::Error as _;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::header::HOST;
use axum::http::{Request, StatusCode};
use kelp_admin::certs::Identity;
use kelp_client::{BoxStream, TokioTransport, Transport};
use kelp_command::{Exit, Failure};
use kelp_seams::SystemClock;
use kelp_server::config::NodeSettings;
use kelp_server::security::tls::{OwnTls, TlsMaterial};
use tokio::time::timeout;

use crate::base::http::exchange;

/// A node that needs longer is not ready.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

/// The parsed `/readyz` response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Health {
    /// Whether it should get requests.
    pub(crate) is_ready: bool,
    /// One line per check.
    pub(crate) text: String,
}

/// Asks the node that `settings` configure.
///
/// # Errors
/// `Unavailable` when nothing answers there in time.
pub(crate) async fn query(settings: &NodeSettings) -> Result<Health, Failure> {
    if settings.allows_plaintext(settings.http) {
        let health = query_with(settings, None).await?;
        // Once authentication is on, a client without a credential gets only the last line.
        if health.text.lines().count() > 1 {
            return Ok(health);
        }
    }
    query_with(settings, Some(own_tls(settings)?)).await
}

async fn query_with(settings: &NodeSettings, tls: Option<OwnTls>) -> Result<Health, Failure> {
    let address = reachable(settings.http);
    let no_answer = |what: &dyn std::fmt::Display| {
        Failure::unavailable(format!("no answer from {address}: {what}"))
    };
    let asked = async {
        let stream = TokioTransport.connect(&address.to_string()).await;
        let mut stream = stream.map_err(|error| no_answer(&error))?;
        if let Some(tls) = tls {
            let secured = tls.connect(stream).await;
            stream = Box::new(secured.map_err(|error| no_answer(&error))?);
        }
        readiness(stream).await.map_err(|error| no_answer(&error))
    };
    let answer = timeout(ANSWER_TIME_MAX, asked).await;
    let answer = answer.map_err(|_| no_answer(&"it took too long"))??;
    answer.ok_or_else(|| no_answer(&"that is not a node's HTTP port"))
}

/// Where a listener is reached from its own host.
fn reachable(listener: SocketAddr) -> SocketAddr {
    let ip = match listener.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    };
    SocketAddr::new(ip, listener.port())
}

fn own_tls(settings: &NodeSettings) -> Result<OwnTls, Failure> {
    let material = TlsMaterial::load(&settings.certs, Arc::new(SystemClock::new()));
    let material = material.map_err(|error| Failure::caused(Exit::Usage, &error))?;
    let Identity::Node(cluster, node) = material.summary().identity else {
        let problem = "not the certificate of a node";
        return Err(Failure::unusable(&settings.certs, problem));
    };
    let tls = OwnTls::new(&material, cluster, node, b"http/1.1");
    tls.map_err(|error| Failure::caused(Exit::Usage, &error))
}

/// Asks `/readyz`. Returns `None` if something else than a node answers.
async fn readiness(stream: BoxStream) -> Result<Option<Health>, axum::Error> {
    let request = Request::get("/readyz?verbose").header(HOST, "localhost");
    let request = request.body(Body::empty()).expect("its parts are valid");
    let response = match exchange(stream, request).await {
        Err(error) if is_not_http(&error) => return Ok(None),
        response => response?,
    };
    let is_ready = match response.status() {
        StatusCode::OK => true,
        StatusCode::SERVICE_UNAVAILABLE => false,
        _ => return Ok(None),
    };
    let text = String::from_utf8_lossy(response.body()).into_owned();
    Ok(Some(Health { is_ready, text }))
}

fn is_not_http(error: &axum::Error) -> bool {
    let cause = error.source().and_then(|cause| cause.downcast_ref());
    cause.is_some_and(hyper::Error::is_parse)
}

#[cfg(test)]
mod tests;
