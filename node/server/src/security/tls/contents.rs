//! The parsed contents of a node's certificate files.

use std::fmt::Display;
use std::sync::Arc;

use kelp_admin::certs::layout::REVOCATION_LIST_FILE;
use kelp_admin::certs::revocation_lists::{RevocationLists, Signers};
use kelp_admin::certs::{AUTHORITY_CERTIFICATE_FILE, CertificateSummary, pem, summarize_der};
use rustls::InconsistentKeys;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::sign::CertifiedKey;

use super::{FileTexts, Issuer, TlsError};

/// The most CAs in one file. A handshake lists their names, which must fit into 64 KiB.
const LISTED_MAX: usize = 200;

/// What errors put before the name of a file in the second directory.
const OUTSIDE: &str = "--client-certs: ";

/// The node's own bundle, and the bundle of an outside CA for the client ports.
#[derive(Clone, Debug)]
pub(super) struct Contents {
    pub(super) own: Certified,
    /// The CAs in the node's `ca.crt`.
    pub(super) listed: Vec<Arc<Issuer>>,
    /// The certificate that the client ports present in place of the node's.
    pub(super) outside: Option<Certified>,
    /// The outside CAs of clients.
    pub(super) outside_listed: Vec<Arc<Issuer>>,
    pub(super) revocation_lists: Arc<RevocationLists>,
}

/// Invariant: the key belongs to the certificate, which the summary describes.
/// Test: `files_that_do_not_fit_change_nothing_and_the_error_names_the_cause`.
#[derive(Clone, Debug)]
pub(super) struct Certified {
    pub(super) key: Arc<CertifiedKey>,
    pub(super) summary: Arc<CertificateSummary>,
}

impl Contents {
    pub(super) fn parse(
        texts: &FileTexts,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self, TlsError> {
        let (node, outside) = (&texts.node, &texts.outside);
        let own = node.pair.as_ref();
        let (certificate, key) = own.ok_or_else(|| unusable("", "certificate", "there is none"))?;
        let outside_pair = outside.pair.as_ref();
        let mut contents = Self {
            own: Certified::parse(certificate, key, "", provider)?,
            listed: issuers(node.authorities.as_deref(), "", provider)?,
            outside: outside_pair
                .map(|(certificate, key)| Certified::parse(certificate, key, OUTSIDE, provider))
                .transpose()?,
            outside_listed: issuers(outside.authorities.as_deref(), OUTSIDE, provider)?,
            revocation_lists: Arc::default(),
        };
        contents.revocation_lists = Arc::new(contents.parse_lists(texts, provider)?);
        Ok(contents)
    }

    fn parse_lists(
        &self,
        texts: &FileTexts,
        provider: &CryptoProvider,
    ) -> Result<RevocationLists, TlsError> {
        let listed = self.listed.iter().chain(&self.outside_listed);
        let presented = self.outside.iter().chain([&self.own]);
        let signers = Signers {
            authorities: listed.map(|issuer| &issuer.certificate).collect(),
            intermediates: presented.flat_map(|own| &own.key.cert).collect(),
            provider,
        };
        let mut lists = RevocationLists::default();
        for (prefix, files) in [("", &texts.node), (OUTSIDE, &texts.outside)] {
            if let Some(text) = &files.revocation_lists {
                let added = lists.add(text, &signers);
                added.map_err(|error| unusable(prefix, REVOCATION_LIST_FILE, error))?;
            }
        }
        Ok(lists)
    }
}

impl Certified {
    /// Reads a certificate with its intermediates, and a key in PKCS#1, SEC1 or PKCS#8 form.
    pub(super) fn parse(
        certificate: &str,
        key: &str,
        prefix: &str,
        provider: &CryptoProvider,
    ) -> Result<Self, TlsError> {
        let bad_certificate = |error: String| unusable(prefix, "certificate", error);
        let bad_key = |error: &dyn Display| unusable(prefix, "key", error);
        let chain = pem::certificates(certificate).map_err(bad_certificate)?;
        let summary = Arc::new(summarize_der(&chain[0]).map_err(bad_certificate)?);
        if key.contains("ENCRYPTED PRIVATE KEY") || key.contains("Proc-Type: 4,ENCRYPTED") {
            return Err(bad_key(&"it has a passphrase; `openssl pkey` removes it"));
        }
        // The parser's error may quote a line of the key.
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes())
            .map_err(|_| bad_key(&"it holds no complete private key in PEM form"))?;
        let key = CertifiedKey::from_der(chain, key, provider).map_err(|error| match error {
            rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch) => {
                bad_key(&"it does not belong to the first certificate in the file beside it")
            }
            error => bad_key(&error),
        })?;
        let key = Arc::new(key);
        Ok(Self { key, summary })
    }
}

fn issuers(
    text: Option<&str>,
    prefix: &str,
    provider: &Arc<CryptoProvider>,
) -> Result<Vec<Arc<Issuer>>, TlsError> {
    let bad = |error: String| unusable(prefix, AUTHORITY_CERTIFICATE_FILE, error);
    let certificates = text.map(pem::certificates).transpose().map_err(bad)?;
    let certificates = certificates.unwrap_or_default();
    if certificates.len() > LISTED_MAX {
        return Err(bad(format!("it has more than {LISTED_MAX} CAs")));
    }
    let issuers = certificates.into_iter();
    issuers
        .map(|certificate| Issuer::new(certificate, provider).map_err(bad))
        .collect()
}

fn unusable(prefix: &str, file: &str, error: impl Display) -> TlsError {
    TlsError::Bundle(format!("{prefix}{file}: {error}"))
}
