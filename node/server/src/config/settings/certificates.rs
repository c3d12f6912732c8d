//! Reads the options about certificates.

use std::path::PathBuf;

use super::ValueReader;
use crate::security::tls::CertificateFiles;

pub(super) fn read(values: &mut ValueReader<'_>) -> Option<CertificateFiles> {
    let certs = values.required(
        "certs",
        "the bundle of this node, as in --certs /etc/kelp/certs; `kelp certs issue` makes it",
    );
    let renews = values.switch("renew-certs");
    let text = |option| values.text(option).filter(|text| !text.is_empty());
    Some(CertificateFiles {
        certs: certs?.into(),
        client_certs: text("client-certs").map(PathBuf::from),
        renews: renews?,
        renewal_ca: text("renewal-ca").map(PathBuf::from),
    })
}
