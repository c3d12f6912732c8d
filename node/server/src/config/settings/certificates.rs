//! Reads the options about certificates.

use std::path::PathBuf;

use super::Reader;
use crate::security::tls::CertificateFiles;

impl Reader<'_> {
    pub(super) fn certificates(&mut self) -> Option<CertificateFiles> {
        let certs = self.required(
            "certs",
            "the bundle of this node, as in --certs /etc/kelp/certs; `kelp certs issue` makes it",
        );
        let renews = self.switch("renew-certs");
        let directory = |option| {
            self.text(option)
                .filter(|text| !text.is_empty())
                .map(PathBuf::from)
        };
        Some(CertificateFiles {
            certs: certs?.into(),
            client_certs: directory("client-certs"),
            renews: renews?,
            renewal_ca: directory("renewal-ca"),
        })
    }
}
