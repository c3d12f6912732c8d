//! Failed TLS handshakes: the reason and the certificate name.

use std::io;

use rustls::{CertificateError, Error};

use crate::security::handshake_refusal::HandshakeRefusal;

/// A client that the handshake has refused, inside of an [`io::Error`].
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub(crate) struct RefusedClient {
    /// The reason for the refusal.
    pub(crate) reason: HandshakeRefusal,
    /// The name in the certificate that it showed.
    pub(crate) certificate: Option<String>,
    error: io::Error,
}

impl RefusedClient {
    /// Extracts the refusal from an error; `None` for other connection errors.
    pub(crate) fn of(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }

    /// The error for TLS on a plaintext-only port, or the reverse.
    pub(super) fn by_port(reason: HandshakeRefusal, text: &'static str) -> io::Error {
        let refused = Self {
            reason,
            certificate: None,
            error: io::Error::new(io::ErrorKind::InvalidData, text),
        };
        io::Error::new(io::ErrorKind::InvalidData, refused)
    }

    pub(super) fn wrap(error: io::Error, certificate: Option<String>) -> io::Error {
        let kind = error.kind();
        let fault = error.get_ref().and_then(|fault| fault.downcast_ref());
        let Some(reason) = fault.map(reason_of) else {
            return error;
        };
        let refused = Self {
            reason,
            certificate,
            error,
        };
        io::Error::new(kind, refused)
    }
}

fn reason_of(error: &Error) -> HandshakeRefusal {
    match error {
        Error::NoCertificatesPresented => HandshakeRefusal::NoCertificate,
        Error::InvalidCertificate(
            CertificateError::Expired
            | CertificateError::ExpiredContext { .. }
            | CertificateError::NotValidYet
            | CertificateError::NotValidYetContext { .. },
        ) => HandshakeRefusal::Expired,
        Error::InvalidCertificate(_) => HandshakeRefusal::Foreign,
        // The client says that it does not trust this node.
        Error::AlertReceived(_) => HandshakeRefusal::Distrusted,
        _ => HandshakeRefusal::Protocol,
    }
}
