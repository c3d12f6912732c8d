//! Failed TLS handshakes: records the reason and the certificate name, and delivers the alert.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};

use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::base::closing;
use crate::security::certs::summarize_der;
use crate::security::handshake_refusal::HandshakeRefusal;

/// Passes the name of a rejected certificate from the verifier to the handshake task.
type Shown = Arc<Mutex<Option<String>>>;

tokio::task_local! {
    static SHOWN: Shown;
}

/// A client that the handshake has refused, inside of an [`io::Error`].
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub struct RefusedClient {
    /// The reason for the refusal.
    pub reason: HandshakeRefusal,
    /// The name in the certificate that it showed.
    pub certificate: Option<String>,
    error: io::Error,
}

impl RefusedClient {
    /// Extracts the refusal from an error; `None` for other connection errors.
    pub fn of(error: &io::Error) -> Option<&Self> {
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

    fn wrap(error: io::Error, certificate: Option<String>) -> io::Error {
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

/// Runs the server handshake. On failure closes gracefully, because a reset could drop the alert.
pub(super) async fn accept<S>(acceptor: &TlsAcceptor, stream: S) -> io::Result<TlsStream<S>>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let shown = Shown::default();
    let accepting = acceptor.accept(stream).into_fallible();
    match SHOWN.scope(Arc::clone(&shown), accepting).await {
        Ok(stream) => Ok(stream),
        Err((error, stream)) => {
            let (mut reader, mut writer) = tokio::io::split(stream);
            closing::close(&mut reader, &mut writer).await;
            let certificate = shown.lock().unwrap_or_else(PoisonError::into_inner).take();
            Err(RefusedClient::wrap(error, certificate))
        }
    }
}

/// Wraps a client certificate verifier and records the names of rejected certificates.
#[derive(Debug)]
pub(super) struct NamingVerifier(pub(super) Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for NamingVerifier {
    fn offer_client_auth(&self) -> bool {
        self.0.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.0.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.0.verify_client_cert(end_entity, intermediates, now);
        if verified.is_err() {
            let name = summarize_der(end_entity).map(|summary| {
                let name = summary.names.into_iter().next();
                name.unwrap_or(summary.subject)
            });
            // Fails only outside `accept`, where the name is not needed.
            let _ = SHOWN.try_with(|shown| {
                *shown.lock().unwrap_or_else(PoisonError::into_inner) = name.ok();
            });
        }
        verified
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
