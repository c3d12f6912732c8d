//! Certificates for tests, and the configuration of a TLS client that is not Kelp's.

use std::sync::Arc;

use kelp_admin::certs::{Authority, Bundle, pem};
pub(crate) use kelp_admin::testing::certs::{
    CLUSTER, START, authority, client_bundle, clock, clock_at, node_bundle,
};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};

use super::{SeamTime, TlsMaterial, default_provider};

pub(crate) fn material(bundle: &Bundle) -> TlsMaterial {
    TlsMaterial::from_bundle(bundle, default_provider(), clock()).unwrap()
}

/// The defaults of rustls, which try to resume a session, with the certificate of `shown` if any.
pub(crate) fn client_config(trusted: &Authority, shown: Option<&Bundle>) -> ClientConfig {
    let mut roots = RootCertStore::empty();
    let mut root = pem::certificates(trusted.certificate_pem()).unwrap();
    roots.add(root.remove(0)).unwrap();
    let config =
        ClientConfig::builder_with_details(default_provider(), Arc::new(SeamTime(clock())))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots);
    let Some(bundle) = shown else {
        return config.with_no_client_auth();
    };
    let chain = pem::certificates(&bundle.certificate_pem).unwrap();
    let key = PrivateKeyDer::from_pem_slice(bundle.key_pem.as_bytes()).unwrap();
    config.with_client_auth_cert(chain, key).unwrap()
}
