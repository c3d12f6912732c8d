//! TLS under a connection.

use std::io;
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio_rustls::TlsConnector;

use crate::transport::BoxStream;

/// TLS for a connection.
#[derive(Clone, Debug)]
pub struct Tls {
    /// Trusted roots, identity and versions; made by the caller.
    pub config: Arc<ClientConfig>,
    /// The name that the node's certificate must carry; the host of the endpoint by default.
    pub server_name: Option<ServerName<'static>>,
}

impl Tls {
    pub(super) async fn connect(&self, address: &str, stream: BoxStream) -> io::Result<BoxStream> {
        let name = match &self.server_name {
            Some(name) => name.clone(),
            None => host_of(address)?,
        };
        let connector = TlsConnector::from(Arc::clone(&self.config));
        Ok(Box::new(connector.connect(name, stream).await?))
    }
}

/// Whether it is an error of TLS, and not of the socket below.
pub(super) fn is_fault(error: &io::Error) -> bool {
    fault(error).is_some()
}

/// A TLS error in plain words.
pub(super) fn text(error: &io::Error) -> String {
    use rustls::CertificateError::{BadSignature, Other, UnknownIssuer};
    match fault(error) {
        // Two CAs of a cluster have the same name, so the certificate of the unknown one fails
        // with a bad signature.
        Some(rustls::Error::InvalidCertificate(BadSignature | UnknownIssuer)) => format!(
            "no CA that this client trusts has signed the node's certificate (if the cluster has a \
             new CA, add it to the client's ca.crt): {error}"
        ),
        // rustls prints the error of a custom verifier in its debug form.
        Some(rustls::Error::InvalidCertificate(Other(other))) => {
            format!("invalid peer certificate: {other}")
        }
        _ => error.to_string(),
    }
}

fn fault(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

/// The host part of "host:port", also of "[v6]:port".
fn host_of(address: &str) -> io::Result<ServerName<'static>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    ServerName::try_from(host.to_owned())
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))
}
