//! One trusted CA, and the search for the CA of a certificate chain.

use std::sync::Arc;

use kelp_admin::certs::{CertificateSummary, pem, summarize_der};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, DistinguishedName, Error, RootCertStore};

use super::unix_time;

/// A certificate and the intermediates that came with it.
#[derive(Clone, Copy)]
pub(super) struct Chain<'a> {
    pub(super) leaf: &'a CertificateDer<'a>,
    pub(super) intermediates: &'a [CertificateDer<'a>],
}

impl<'a> Chain<'a> {
    pub(super) fn of(certificates: &'a [CertificateDer<'a>]) -> Result<Self, Error> {
        let (leaf, intermediates) = certificates
            .split_first()
            .ok_or(Error::NoCertificatesPresented)?;
        Ok(Self {
            leaf,
            intermediates,
        })
    }
}

/// The side of a connection that presents a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Client,
    Server,
}

/// A CA. Each has its own verifier, so that the result names the CA.
#[derive(Debug)]
pub(crate) struct Issuer {
    pub(crate) certificate: CertificateDer<'static>,
    pub(crate) summary: CertificateSummary,
    roots: Arc<RootCertStore>,
    clients: Arc<dyn ClientCertVerifier>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Issuer {
    pub(crate) fn new(
        certificate: CertificateDer<'static>,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Arc<Self>, String> {
        let summary = summarize_der(&certificate)?;
        let mut roots = RootCertStore::empty();
        let added = roots.add(certificate.clone());
        added.map_err(|error| error.to_string())?;
        let roots = Arc::new(roots);
        let clients =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(provider));
        Ok(Arc::new(Self {
            certificate,
            summary,
            roots,
            clients: clients.build().map_err(|error| error.to_string())?,
            algorithms: provider.signature_verification_algorithms,
        }))
    }

    /// Whether both have one key. A CA whose certificate was renewed stays the same CA.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.summary.public_key == other.summary.public_key
    }

    /// What commands call it.
    pub(crate) fn id(&self) -> String {
        pem::key_id(&self.summary)
    }

    pub(super) fn subjects(&self) -> &[DistinguishedName] {
        self.clients.root_hint_subjects()
    }

    /// Verifies a chain up to this CA, whose own dates are not checked.
    pub(super) fn verify(&self, chain: Chain<'_>, side: Side, now: UnixTime) -> Result<(), Error> {
        match side {
            Side::Client => self
                .clients
                .verify_client_cert(chain.leaf, chain.intermediates, now)
                .map(drop),
            Side::Server => verify_server_cert_signed_by_trust_anchor(
                &ParsedCertificate::try_from(chain.leaf)?,
                &self.roots,
                chain.intermediates,
                now,
                self.algorithms.all,
            ),
        }
    }
}

/// The first of `issuers` that has issued the chain and has not expired, or the most exact error.
pub(super) fn find<'a>(
    issuers: impl Iterator<Item = &'a Arc<Issuer>>,
    chain: Chain<'_>,
    side: Side,
    now: UnixTime,
) -> Result<&'a Arc<Issuer>, Error> {
    let mut refusal = Error::from(CertificateError::UnknownIssuer);
    for issuer in issuers {
        let not_after = unix_time(issuer.summary.not_after);
        let error = match issuer.verify(chain, side, now) {
            Ok(()) if now <= not_after => return Ok(issuer),
            Ok(()) => CertificateError::ExpiredContext {
                time: now,
                not_after,
            }
            .into(),
            Err(error) => error,
        };
        if exactness(&error) > exactness(&refusal) {
            refusal = error;
        }
    }
    Err(refusal)
}

/// Two CAs of a cluster have one name, so a bad signature may only mean "the other CA".
fn exactness(error: &Error) -> u8 {
    match error {
        Error::InvalidCertificate(CertificateError::UnknownIssuer) => 0,
        Error::InvalidCertificate(CertificateError::BadSignature) => 1,
        _ => 2,
    }
}
