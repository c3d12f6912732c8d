//! TLS to the source: the CAs that are trusted, and an optional client certificate.

use std::io;
use std::sync::Arc;

use kelp_command::Failure;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore,
    SignatureScheme,
};

use super::Result;

/// The certificates for a `rediss://` address.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct SourceTls {
    /// The CAs that replace those of the system.
    pub authorities: Option<Vec<CertificateDer<'static>>>,
    /// A client certificate with its chain, and its key.
    pub identity: Option<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)>,
}

impl SourceTls {
    pub(super) fn config(&self) -> Result<Arc<ClientConfig>> {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let trusted = self.authorities.clone().unwrap_or_else(system_authorities);
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().cloned());
        let chains =
            WebPkiServerVerifier::builder_with_provider(roots.into(), Arc::clone(&provider))
                .build()
                .map_err(|_| Failure::usage("no CA certificate for the source is valid"))?;
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("the provider has ciphers for these versions")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Verifier { chains, trusted }));
        Ok(Arc::new(match &self.identity {
            None => builder.with_no_client_auth(),
            Some((chain, key)) => builder
                .with_client_auth_cert(chain.clone(), key.clone_key())
                .map_err(|error| {
                    Failure::usage(format!("--source-cert and --source-key: {error}"))
                })?,
        }))
    }
}

/// Those of Mozilla if the system has none, as in the container image.
fn system_authorities() -> Vec<CertificateDer<'static>> {
    match rustls_native_certs::load_native_certs().certs {
        found if found.is_empty() => webpki_root_certs::TLS_SERVER_ROOT_CERTS.to_vec(),
        found => found,
    }
}

/// What to do about an error of TLS.
pub(super) fn advice(error: &io::Error) -> Option<&'static str> {
    match error.get_ref()?.downcast_ref()? {
        Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => Some("name the certificate of its CA with --source-ca"),
        error if is_own_authority(error) => Some("name its certificate with --source-ca"),
        Error::AlertReceived(AlertDescription::CertificateRequired) => {
            Some("give a client certificate with --source-cert and --source-key")
        }
        // TLS 1.2 has no alert of its own for that.
        Error::AlertReceived(AlertDescription::HandshakeFailure) => {
            Some("it may need a client certificate: --source-cert and --source-key")
        }
        Error::InvalidMessage(_) => Some("a server without TLS has an address with redis://"),
        _ => None,
    }
}

/// Verifies as rustls does, but also accepts a server whose certificate is itself a trusted CA.
/// `openssl req -x509` makes such certificates, and Redis' clients accept them.
#[derive(Debug)]
struct Verifier {
    chains: Arc<WebPkiServerVerifier>,
    trusted: Vec<CertificateDer<'static>>,
}

/// Whether the certificate is within its dates, and was refused because it is a CA. rustls has no
/// variant for that error.
fn is_own_authority(error: &Error) -> bool {
    matches!(error, Error::InvalidCertificate(CertificateError::Other(cause)) if cause.to_string() == "CaUsedAsEndEntity")
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self
            .chains
            .verify_server_cert(own, intermediates, name, ocsp, now)
        {
            Err(error)
                if is_own_authority(&error)
                    && self.trusted.iter().any(|one| one[..] == own[..]) =>
            {
                verify_server_name(&ParsedCertificate::try_from(own)?, name)?;
                Ok(ServerCertVerified::assertion())
            }
            result => result,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains
            .verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains
            .verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}
