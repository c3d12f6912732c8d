//! Makes the HTTP client for one server: its timeouts, its proxy and the CAs that it trusts.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ureq::config::ConfigBuilder;
use ureq::http::Uri;
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use ureq::typestate::AgentScope;
use ureq::{Agent, Proxy, ProxyProtocol};

use super::config::Variables;
use crate::error::{RepositoryError, Result};

const CONNECT_TIME_MAX: Duration = Duration::from_secs(5);
/// The time in which a transfer must make progress.
const SILENCE_MAX: Duration = Duration::from_secs(20);
/// The time of a whole request: a part at 30 kB/s.
const REQUEST_TIME_MAX: Duration = Duration::from_mins(5);

type Builder = ConfigBuilder<AgentScope>;

/// Where the requests of one client go.
#[derive(Clone, Copy)]
pub(super) struct Server<'a> {
    /// An IPv6 address has its brackets.
    pub(super) host: &'a str,
    pub(super) port: u16,
    pub(super) is_https: bool,
}

impl<'a> Server<'a> {
    pub(super) fn of(uri: &'a Uri) -> Self {
        let is_https = uri.scheme_str() == Some("https");
        Self {
            host: uri.host().unwrap_or_default(),
            port: uri.port_u16().unwrap_or(if is_https { 443 } else { 80 }),
            is_https,
        }
    }
}

/// The client for a server, which the caller may restrict further.
pub(super) fn builder(
    server: Server<'_>,
    proxy: Option<Proxy>,
    variables: Variables<'_>,
) -> Result<Builder> {
    let needs_tls =
        server.is_https || proxy.as_ref().map(Proxy::protocol) == Some(ProxyProtocol::Https);
    let mut config = Agent::config_builder()
        .proxy(proxy)
        .http_status_as_error(false)
        // A signed request, or a token, must reach no other host.
        .max_redirects(0)
        .user_agent(concat!("kelp/", env!("CARGO_PKG_VERSION")))
        .timeout_resolve(Some(CONNECT_TIME_MAX))
        .timeout_connect(Some(CONNECT_TIME_MAX))
        .timeout_per_read(Some(SILENCE_MAX))
        .timeout_per_write(Some(SILENCE_MAX))
        .timeout_global(Some(REQUEST_TIME_MAX));
    if needs_tls {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let tls = TlsConfig::builder()
            .unversioned_rustls_crypto_provider(provider)
            .root_certs(roots(variables("AWS_CA_BUNDLE"))?);
        config = config.tls_config(tls.build());
    }
    Ok(config)
}

/// A server as messages name it. A failure or a reply may be that of the proxy, so that is named too.
pub(super) fn route_to(server: &str, agent: &Agent) -> String {
    match agent.config().proxy() {
        Some(proxy) => format!(
            "{server} (through the proxy {}:{})",
            proxy.host(),
            proxy.port()
        ),
        None => server.to_owned(),
    }
}

/// The address that the host of a URL is, unless it is a name.
pub(super) fn address(host: &str) -> Option<IpAddr> {
    match host.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']')?.parse().ok().map(IpAddr::V6),
        None => host.parse().ok().map(IpAddr::V4),
    }
}

pub(super) fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || address(host).is_some_and(|own| own.is_loopback())
}

/// Why a request has failed, without its URL.
pub(super) fn cause_of(error: &ureq::Error) -> String {
    match error {
        ureq::Error::Io(error) => error.to_string(),
        ureq::Error::BadUri(_) | ureq::Error::RequireHttpsOnly(_) => "invalid URL".to_owned(),
        error => error.to_string(),
    }
}

/// The CAs in the file `authorities`, or else those of the system, or else Mozilla's: the container
/// image has none.
fn roots(authorities: Option<String>) -> Result<RootCerts> {
    let found = match &authorities {
        Some(path) => rustls_native_certs::load_certs_from_paths(Some(Path::new(path)), None),
        None => rustls_native_certs::load_native_certs(),
    };
    let found = match (&found.certs[..], authorities) {
        ([], Some(path)) => {
            let text = format!("AWS_CA_BUNDLE: {path} cannot be read, or holds no certificate");
            return Err(RepositoryError::Configuration(text));
        }
        ([], None) => webpki_root_certs::TLS_SERVER_ROOT_CERTS,
        (found, _) => found,
    };
    let certificates = found
        .iter()
        .map(|der| Certificate::from_der(der).to_owned());
    Ok(RootCerts::Specific(Arc::new(certificates.collect())))
}
