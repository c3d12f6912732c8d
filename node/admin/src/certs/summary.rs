//! Parses certificates for `kelp certs show`, the expiry metric and startup checks.

use std::net::IpAddr;
use std::path::Path;

use kelp_seams::WallMillis;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{ASN1Time, FromDer, X509Certificate};

use super::{CertsError, Identity, LOCAL_HOSTS, files, names};

/// The readable parts of one certificate.
#[derive(Clone, Debug)]
pub struct CertificateSummary {
    /// The identity that it certifies.
    pub identity: Identity,
    /// The subject, as text.
    pub subject: String,
    /// The issuer's subject, as text.
    pub issuer: String,
    /// All DNS names and IP addresses in it.
    pub names: Vec<String>,
    /// The serial number in hexadecimal.
    pub serial: String,
    /// Start of the validity period.
    pub not_before: WallMillis,
    /// End of the validity period, inclusive.
    pub not_after: WallMillis,
    /// Whether it is valid for server authentication.
    pub server: bool,
    /// Whether it is valid for client authentication.
    pub client: bool,
    pub is_ca: bool,
    pub public_key: Vec<u8>,
    /// The serial number, big endian, without leading zero bytes.
    pub serial_bytes: Vec<u8>,
    /// The issuer's subject in DER, by which revocation lists name it.
    pub(crate) issuer_der: Vec<u8>,
}

impl CertificateSummary {
    /// Its names in their order, without those that every node gets, and without wildcards.
    pub fn given_hosts(&self) -> impl Iterator<Item = &str> {
        let names = self.names.iter().map(String::as_str);
        names.filter(|name| {
            !(names::is_internal_name(name) || LOCAL_HOSTS.contains(name) || name.contains('*'))
        })
    }

    /// The names of `earlier` for which this certificate is not valid.
    pub fn lacks_names_of<'a>(&self, earlier: &'a Self) -> Vec<&'a str> {
        let covers = |own: &str, name: &str| {
            let parent = name.split_once('.').map(|(_, parent)| parent);
            let wildcard = own.strip_prefix("*.").zip(parent);
            own.eq_ignore_ascii_case(name)
                || wildcard.is_some_and(|(own, parent)| own.eq_ignore_ascii_case(parent))
        };
        let names = earlier.names.iter().map(String::as_str);
        let lacking = names.filter(|name| !self.names.iter().any(|own| covers(own, name)));
        lacking.collect()
    }
}

/// Describes the first certificate in the PEM file `path`.
pub fn describe(path: &Path) -> Result<CertificateSummary, CertsError> {
    let pem = files::read_public(path)?;
    summarize(pem.as_bytes(), path)
}

/// Describes the first certificate in `pem`; `path` names it in errors.
pub fn summarize(pem: &[u8], path: &Path) -> Result<CertificateSummary, CertsError> {
    let malformed = |reason: String| CertsError::Malformed {
        path: path.to_owned(),
        reason,
    };
    let der = CertificateDer::from_pem_slice(pem).map_err(|error| malformed(error.to_string()))?;
    summarize_der(&der).map_err(malformed)
}

/// Describes a certificate; the error says what is wrong with it.
pub fn summarize_der(der: &CertificateDer<'_>) -> Result<CertificateSummary, String> {
    let (_, certificate) = X509Certificate::from_der(der).map_err(|error| error.to_string())?;
    let names = alternative_names(&certificate)?;
    let usage = certificate
        .extended_key_usage()
        .map_err(|error| error.to_string())?;
    let has = |flag: fn(&x509_parser::extensions::ExtendedKeyUsage<'_>) -> bool| {
        usage.as_ref().is_some_and(|usage| flag(usage.value))
    };
    let subject = certificate.subject();
    let common_name = subject
        .iter_common_name()
        .next()
        .and_then(|name| name.as_str().ok());
    let identity = if certificate.is_ca() {
        common_name
            .and_then(names::parse_authority_subject)
            .map_or(Identity::Foreign, Identity::Authority)
    } else {
        leaf_identity(&names)
    };
    Ok(CertificateSummary {
        identity,
        subject: subject.to_string(),
        issuer: certificate.issuer().to_string(),
        names,
        serial: certificate.raw_serial_as_string(),
        not_before: wall(certificate.validity().not_before),
        not_after: wall(certificate.validity().not_after),
        server: has(|usage| usage.server_auth),
        client: has(|usage| usage.client_auth),
        is_ca: certificate.is_ca(),
        serial_bytes: without_leading_zeros(certificate.raw_serial()).to_vec(),
        issuer_der: certificate.issuer().as_raw().to_vec(),
        public_key: certificate.public_key().subject_public_key.data.to_vec(),
    })
}

/// A serial number without the zero byte that DER puts before a set sign bit.
pub(crate) fn without_leading_zeros(serial: &[u8]) -> &[u8] {
    let zeros = serial.iter().take_while(|byte| **byte == 0).count();
    &serial[zeros..]
}

/// The identity of the only internal name. Several such names are ambiguous and count as foreign.
fn leaf_identity(names: &[String]) -> Identity {
    let mut found = names.iter().filter_map(|name| names::parse_name(name));
    match (found.next(), found.next()) {
        (Some(identity), None) => identity,
        _ => Identity::Foreign,
    }
}

fn alternative_names(certificate: &X509Certificate<'_>) -> Result<Vec<String>, String> {
    let extension = certificate
        .subject_alternative_name()
        .map_err(|error| error.to_string())?;
    let Some(extension) = extension else {
        return Ok(Vec::new());
    };
    let names = extension.value.general_names.iter();
    Ok(names.filter_map(general_name).collect())
}

fn general_name(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => {
            let address = <[u8; 4]>::try_from(*bytes)
                .map(IpAddr::from)
                .or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from));
            address.ok().map(|address| address.to_string())
        }
        _ => None,
    }
}

pub(super) fn wall(time: ASN1Time) -> WallMillis {
    let seconds = u64::try_from(time.timestamp()).unwrap_or(0);
    WallMillis::new(seconds.saturating_mul(1000))
}
