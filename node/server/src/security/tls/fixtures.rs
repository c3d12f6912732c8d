//! Certificates for tests, and the configuration of a TLS client that is not Kelp's.

use std::sync::Arc;

use kelp_raft::{ClusterId, NodeId};
use kelp_seams::{ManualClock, SeededRng, WallMillis};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};

use super::{SeamTime, TlsMaterial, default_provider};
use crate::security::certs::{Authority, Bundle, LEAF_LIFETIME, NodeRequest, pem};

/// The cluster that the files in `node/testdata/certificates` name too.
pub(crate) const CLUSTER: ClusterId = ClusterId::new([3; 16]);

/// 2026-01-01, when the certificates are issued and checked.
pub(crate) const START: WallMillis = WallMillis::new(1_767_225_600_000);

pub(crate) fn clock() -> Arc<ManualClock> {
    clock_at(START)
}

pub(crate) fn clock_at(wall: WallMillis) -> Arc<ManualClock> {
    let clock = ManualClock::new();
    clock.set_wall(wall);
    Arc::new(clock)
}

/// A CA with a new key. `seed` decides only its serial number.
pub(crate) fn authority(seed: u64) -> Authority {
    Authority::generate(CLUSTER, &*clock(), &SeededRng::new(seed)).unwrap()
}

pub(crate) fn node_bundle(authority: &Authority, node: u16) -> Bundle {
    let (request, rng) = (
        NodeRequest::local(NodeId::new(node)),
        SeededRng::new(node.into()),
    );
    authority.issue_node(&request, &*clock(), &rng).unwrap()
}

pub(crate) fn client_bundle(authority: &Authority, name: &str) -> Bundle {
    let bundle = authority.issue_client(name, LEAF_LIFETIME, &*clock(), &SeededRng::new(4));
    bundle.unwrap()
}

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
