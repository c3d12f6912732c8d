//! The revocation lists in `crl.pem`.
//!
//! A list counts only with the signature of a CA of `ca.crt`, or of an intermediate below one. Its
//! dates never switch it off: what an outdated list names stays revoked, and it stops no other login.

use std::collections::{BTreeMap, BTreeSet};

use kelp_seams::WallMillis;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use x509_parser::prelude::{CertificateRevocationList, FromDer, X509Certificate, X509Name};

use super::CertificateSummary;
use super::summary::{wall, without_leading_zeros};

/// The most certificates in `crl.pem`, as in `ca.crt`. The search for their CAs compares all pairs.
const INTERMEDIATES_MAX: usize = 200;

/// The lists by the name of their issuer, in DER.
#[derive(Debug, Default)]
pub struct RevocationLists(BTreeMap<Vec<u8>, Revoked>);

/// All lists of one issuer.
#[derive(Debug)]
struct Revoked {
    issuer: String,
    serials: BTreeSet<Vec<u8>>,
    /// When the newest list was issued, and when it expects its successor.
    dates: (WallMillis, Option<WallMillis>),
}

/// The certificates that may have signed a list.
pub struct Signers<'a> {
    /// The trusted CAs.
    pub authorities: Vec<&'a CertificateDer<'a>>,
    /// Certificates that count if they are CAs below a trusted one.
    pub intermediates: Vec<&'a CertificateDer<'a>>,
    pub provider: &'a CryptoProvider,
}

impl RevocationLists {
    /// Adds the lists in `pem`, which must have at least one, and may have intermediates.
    pub fn add(&mut self, pem: &str, signers: &Signers<'_>) -> Result<(), String> {
        let mut lists = CertificateRevocationListDer::pem_slice_iter(pem.as_bytes()).peekable();
        if lists.peek().is_none() {
            return Err("it holds no revocation list".to_owned());
        }
        let beside: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
        let beside = beside.map_err(|error| error.to_string())?;
        if beside.len() > INTERMEDIATES_MAX {
            return Err(format!("it has more than {INTERMEDIATES_MAX} certificates"));
        }
        let trusted = signers.trusted(&beside)?;
        for list in lists {
            let list = list.map_err(|error| error.to_string())?;
            let (_, list) =
                CertificateRevocationList::from_der(&list).map_err(|error| error.to_string())?;
            signers.check(&list, &trusted)?;
            self.insert(&list);
        }
        Ok(())
    }

    pub fn contains(&self, certificate: &CertificateSummary) -> bool {
        let revoked = self.0.get(&certificate.issuer_der);
        revoked.is_some_and(|revoked| revoked.serials.contains(&certificate.serial_bytes))
    }

    /// The issuers whose next list is overdue.
    pub fn outdated(&self, now: WallMillis) -> Vec<&str> {
        let overdue = self.0.values();
        let overdue = overdue.filter(|revoked| revoked.dates.1.is_some_and(|next| next < now));
        overdue.map(|revoked| revoked.issuer.as_str()).collect()
    }

    /// An issuer whose list is older than in `before`, and so may lack revocations.
    pub fn older_than(&self, before: &Self) -> Option<&str> {
        self.0.iter().find_map(|(name, revoked)| {
            (revoked.dates.0 < before.0.get(name)?.dates.0).then_some(revoked.issuer.as_str())
        })
    }

    fn insert(&mut self, list: &CertificateRevocationList<'_>) {
        let dates = (wall(list.last_update()), list.next_update().map(wall));
        let revoked = self.0.entry(list.issuer().as_raw().to_vec());
        let revoked = revoked.or_insert_with(|| Revoked {
            issuer: list.issuer().to_string(),
            serials: BTreeSet::new(),
            dates,
        });
        revoked.dates = revoked.dates.max(dates);
        let entries = list.iter_revoked_certificates();
        let serials = entries.map(|entry| without_leading_zeros(entry.raw_serial()).to_vec());
        revoked.serials.extend(serials);
    }
}

impl Signers<'_> {
    /// The trusted CAs, and the intermediates below them, which may also be in `beside`.
    fn trusted<'a>(
        &'a self,
        beside: &'a [CertificateDer<'a>],
    ) -> Result<Vec<X509Certificate<'a>>, String> {
        let mut trusted = parse_all(self.authorities.iter().copied())?;
        let mut others = parse_all(self.intermediates.iter().copied().chain(beside))?;
        others.retain(|other| other.is_ca());
        let mut next = 0;
        while let Some(issuer) = trusted.get(next) {
            let is_below = |other: &mut X509Certificate<'_>| {
                let (content, signature) = (&other.tbs_certificate, &other.signature_value);
                is_named(issuer, other.issuer())
                    && self.has_signed(issuer, content.as_ref(), &signature.data)
            };
            let below: Vec<_> = others.extract_if(.., is_below).collect();
            trusted.extend(below);
            next += 1;
        }
        Ok(trusted)
    }

    fn check(
        &self,
        list: &CertificateRevocationList<'_>,
        trusted: &[X509Certificate<'_>],
    ) -> Result<(), String> {
        let issuer = list.issuer();
        let mut named = trusted.iter().filter(|ca| is_named(ca, issuer)).peekable();
        if named.peek().is_none() {
            return Err(format!(
                "it has a list of '{issuer}', which is neither in ca.crt nor an intermediate below \
                 it; remove the list, or append the certificate of that intermediate to this file"
            ));
        }
        let (content, signature) = (list.tbs_cert_list.as_ref(), &list.signature_value.data);
        let Some(signer) = named.find(|ca| self.has_signed(ca, content, signature)) else {
            return Err(format!(
                "the list of '{issuer}' is not signed by the trusted CA of that name: it is \
                 damaged, or of another key of that CA"
            ));
        };
        let usage = signer.key_usage().map_err(|error| error.to_string())?;
        if usage.is_some_and(|usage| !usage.value.crl_sign()) {
            return Err(format!("the CA '{issuer}' lacks the key usage cRLSign"));
        }
        Ok(())
    }

    /// Whether the signature is valid under one of the algorithms that TLS accepts.
    fn has_signed(&self, signer: &X509Certificate<'_>, content: &[u8], signature: &[u8]) -> bool {
        let key = &signer.public_key().subject_public_key.data;
        let mut algorithms = self.provider.signature_verification_algorithms.all.iter();
        algorithms.any(|algorithm| algorithm.verify_signature(key, content, signature).is_ok())
    }
}

fn is_named(certificate: &X509Certificate<'_>, name: &X509Name<'_>) -> bool {
    certificate.subject().as_raw() == name.as_raw()
}

fn parse_all<'a>(
    certificates: impl Iterator<Item = &'a CertificateDer<'a>>,
) -> Result<Vec<X509Certificate<'a>>, String> {
    let parsed = certificates.map(|der| X509Certificate::from_der(der).map(|(_, parsed)| parsed));
    let parsed: Result<_, _> = parsed.collect();
    parsed.map_err(|error| error.to_string())
}
