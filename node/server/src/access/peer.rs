//! The address and the certificate of a client.

use std::net::SocketAddr;
use std::sync::Arc;

use kelp_admin::certs::Identity;

use super::PortKind;
use crate::security::tls::{ClientCertificate, PortStream, PortTls};

/// What is known about a client before its first request.
#[derive(Clone, Debug)]
pub struct Peer {
    pub(crate) port: PortKind,
    pub(crate) address: SocketAddr,
    pub(crate) certificate: Option<Arc<ClientCertificate>>,
    /// Whether it may be the user `default` without a password.
    pub(crate) allows_anonymous: bool,
}

impl Peer {
    pub(crate) fn of(
        port: PortKind,
        tls: &PortTls,
        address: SocketAddr,
        stream: &PortStream,
    ) -> Self {
        Self {
            port,
            address,
            certificate: stream.client_certificate().map(Arc::new),
            allows_anonymous: tls.allows_anonymous(),
        }
    }

    /// The name of its certificate, for the operator.
    pub(super) fn certificate_name(&self) -> Option<&str> {
        let certificate = self.certificate.as_deref()?;
        match &certificate.identity {
            Identity::Client(_, name) => Some(name),
            _ => certificate.names.first().map(String::as_str),
        }
    }
}
