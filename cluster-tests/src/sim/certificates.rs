//! The certificates of simulated clusters, and the provider that uses them.
//!
//! The certificates are fixed, because fresh keys would make runs differ. The `certificates`
//! example generates them for `fixtures/certificates`; their keys are public and protect nothing.
//! The provider is ring, which gets all randomness from the OS, where the simulator intercepts it.
//! The production provider has its own generator.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use kelp_admin::certs::{Bundle, BundleKind};
use kelp_client::Tls;
use kelp_seams::Clock;
use kelp_server::security::tls::{ClientAuth, PortTls, TlsMaterial};
use kelp_state::{ClusterId, NodeId};
use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::time_provider::TimeProvider;
use rustls::{ClientConfig, RootCertStore};

/// The cluster that the certificates are for.
pub const CLUSTER: ClusterId = ClusterId::new([7; 16]);

/// How many nodes have certificates: those with ids from 1 to this.
pub const NODE_COUNT: u16 = 16;

/// The name of the one client with a certificate.
pub const CLIENT: &str = "client";

/// A name that each node's certificate has, whatever the address of the node.
const ANY_NODE: &str = "localhost";

/// The bundle that lies in a folder of the fixtures.
macro_rules! bundle {
    ($folder:literal, $name:literal) => {
        [
            bundle!($folder, "ca", ".crt"),
            bundle!($folder, $name, ".crt"),
            bundle!($folder, $name, ".key"),
        ]
    };
    ($folder:literal, $name:literal, $extension:literal) => {
        include_str!(concat!(
            "../../fixtures/certificates/",
            $folder,
            "/",
            $name,
            $extension
        ))
    };
}

/// CA certificate, certificate and key of each node.
const NODES: [[&str; 3]; NODE_COUNT as usize] = [
    bundle!("n1", "node"),
    bundle!("n2", "node"),
    bundle!("n3", "node"),
    bundle!("n4", "node"),
    bundle!("n5", "node"),
    bundle!("n6", "node"),
    bundle!("n7", "node"),
    bundle!("n8", "node"),
    bundle!("n9", "node"),
    bundle!("n10", "node"),
    bundle!("n11", "node"),
    bundle!("n12", "node"),
    bundle!("n13", "node"),
    bundle!("n14", "node"),
    bundle!("n15", "node"),
    bundle!("n16", "node"),
];

const CLIENT_PARTS: [&str; 3] = bundle!("client", "client");

/// The cryptography of simulated TLS.
#[expect(
    deprecated,
    reason = "a seed decides the randomness of ring, and not that of aws-lc"
)]
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// The TLS credentials of `node`, valid for decades around the start of simulated clocks.
///
/// # Panics
/// For ids that no simulated node has.
pub(crate) fn material(node: NodeId, clock: Arc<dyn Clock>) -> TlsMaterial {
    let index = usize::from(node.get()).checked_sub(1);
    let parts = index.and_then(|index| NODES.get(index));
    let parts = parts.expect("simulated nodes have small ids");
    let [authority_pem, certificate_pem, key_pem] = parts.map(str::to_owned);
    let bundle = Bundle {
        kind: BundleKind::Node,
        authority_pem,
        certificate_pem,
        key_pem,
    };
    TlsMaterial::from_bundle(&bundle, provider(), clock).expect("the fixtures are whole")
}

/// Server TLS configuration that requires client certificates.
///
/// # Panics
/// For material that is not of the fixtures.
pub(crate) fn port(material: &TlsMaterial) -> PortTls {
    PortTls::new(material, ClientAuth::Required, &[], false).expect("the fixtures are whole")
}

/// TLS configuration of [`CLIENT`] for any node, without session resumption.
///
/// # Panics
/// Only if the fixtures are invalid.
pub(crate) fn client_tls(clock: Arc<dyn Clock>) -> Tls {
    let [authority, certificate, key] = CLIENT_PARTS.map(str::as_bytes);
    let mut roots = RootCertStore::empty();
    let read = |pem| CertificateDer::from_pem_slice(pem).expect("the fixtures are whole");
    roots
        .add(read(authority))
        .expect("the authority of the fixtures is one");
    let key = PrivateKeyDer::from_pem_slice(key).expect("the fixtures are whole");
    let time = Arc::new(ClockTime(clock));
    let mut config = ClientConfig::builder_with_details(provider(), time)
        .with_safe_default_protocol_versions()
        .expect("the provider has the usual versions")
        .with_root_certificates(roots)
        .with_client_auth_cert(vec![read(certificate)], key)
        .expect("key and certificate of the fixtures fit");
    config.resumption = Resumption::disabled();
    Tls {
        config: Arc::new(config),
        server_name: Some(ServerName::try_from(ANY_NODE).expect("it is a name")),
    }
}

/// Gives rustls the simulated time.
struct ClockTime(Arc<dyn Clock>);

impl fmt::Debug for ClockTime {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("ClockTime")
    }
}

impl TimeProvider for ClockTime {
    fn current_time(&self) -> Option<UnixTime> {
        let since_epoch = Duration::from_millis(self.0.wall().get());
        Some(UnixTime::since_unix_epoch(since_epoch))
    }
}
