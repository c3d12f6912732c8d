//! What the check of rights needs from a client's verified certificate.

use kelp_admin::certs::Identity;
use rustls::pki_types::CertificateDer;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};

/// The certificate that a client has presented.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClientCertificate {
    /// Its identity in the cluster; `Foreign` unless a CA of the cluster has issued it.
    pub(crate) identity: Identity,
    /// Its DNS names, URIs and email addresses. The common name never counts.
    pub(crate) names: Vec<String>,
    /// Its serial number, big endian.
    pub(crate) serial: Vec<u8>,
}

impl ClientCertificate {
    pub(super) fn of(leaf: &CertificateDer<'_>, identity: Identity) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(leaf).ok()?;
        let extension = certificate.subject_alternative_name().ok()?;
        let names = extension
            .iter()
            .flat_map(|names| &names.value.general_names);
        let names = names.filter_map(|name| match name {
            GeneralName::DNSName(name) | GeneralName::URI(name) | GeneralName::RFC822Name(name) => {
                Some((*name).to_owned())
            }
            _ => None,
        });
        Some(Self {
            identity,
            names: names.collect(),
            serial: certificate.raw_serial().to_vec(),
        })
    }
}
