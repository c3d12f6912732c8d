//! Certificates for any number of nodes. Ed25519 signs without randomness, so fixed keys give the
//! same bytes in each run. The keys protect nothing.

use std::sync::Arc;

use kelp_admin::certs::{Bundle, BundleKind, node_name};
use kelp_seams::Clock;
use kelp_server::security::tls::TlsMaterial;
use kelp_state::{ClusterId, NodeId};
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};

use crate::sim::certificates::provider;

/// What precedes the 32 bytes of an Ed25519 key in PKCS #8.
const KEY_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// The TLS credentials of `node`.
pub(in crate::sim) fn material(
    cluster: ClusterId,
    node: NodeId,
    clock: Arc<dyn Clock>,
) -> TlsMaterial {
    let bundle = issue(cluster, node).expect("the keys and names are valid");
    TlsMaterial::from_bundle(&bundle, provider(), clock).expect("the bundle is that of a node")
}

fn issue(cluster: ClusterId, node: NodeId) -> Result<Bundle, rcgen::Error> {
    let (authority_key, node_key) = (key(0)?, key(node.get())?);
    let mut authority = CertificateParams::default();
    authority
        .distinguished_name
        .push(DnType::CommonName, format!("kelp {cluster}"));
    authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    let mut leaf = CertificateParams::new([node_name(cluster, node)])?;
    leaf.extended_key_usages = vec![ServerAuth, ClientAuth];
    Ok(Bundle {
        kind: BundleKind::Node,
        authority_pem: authority.self_signed(&authority_key)?.pem(),
        certificate_pem: leaf
            .signed_by(&node_key, &Issuer::new(authority, authority_key))?
            .pem(),
        key_pem: node_key.serialize_pem(),
    })
}

fn key(number: u16) -> Result<KeyPair, rcgen::Error> {
    KeyPair::try_from([KEY_PREFIX, &number.to_be_bytes().repeat(16)].concat())
}
