//! SIGHUP reloads a node's certificate, and other servers' control signals do not terminate it.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use kelp_test_kit::{ClusterNode, Signal, wait_until};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore, crypto::aws_lc_rs};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::driver::program;

/// The certificate that a node presents to a client that trusts its CA.
async fn shown(node: &ClusterNode, authority: &Path) -> CertificateDer<'static> {
    let mut roots = RootCertStore::empty();
    roots.add(certificate(authority)).expect("it is one");
    let config = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("the provider has them")
        .with_root_certificates(roots)
        .with_no_client_auth();
    let stream = TcpStream::connect(&node.client).await;
    let name = ServerName::try_from("localhost").expect("it is a name");
    let connector = TlsConnector::from(Arc::new(config));
    let connected = connector.connect(name, stream.expect("the node listens"));
    let connected = connected.await.expect("the client trusts the node");
    let certificates = connected.get_ref().1.peer_certificates();
    certificates.expect("a node shows one")[0].clone()
}

fn certificate(path: &Path) -> CertificateDer<'static> {
    CertificateDer::from_pem_file(path).expect("it holds a certificate")
}

#[tokio::test]
async fn a_renewed_certificate_is_shown_after_sighup_and_a_broken_one_changes_nothing() {
    let kelp = program();
    let cluster = kelp.start_cluster(3);
    let node = cluster.node(2).expect("there are three");
    let certs = cluster.directory().join("certs");
    let (authority, own) = (certs.join("ca.crt"), certs.join("n2"));
    let first = certificate(&own.join("node.crt"));
    assert_eq!(shown(&node, &authority).await, first);

    kelp.succeeds("certs issue --node 2 --ca-dir c/certs --out renewed");
    let renewed = kelp.path("renewed");
    for file in ["node.key", "node.crt"] {
        fs::copy(renewed.join(file), own.join(file)).expect("it can be replaced");
    }
    let second = certificate(&own.join("node.crt"));
    assert_ne!(first, second);
    node.signal(Signal::HUP).expect("it runs");
    wait_until(async || shown(&node, &authority).await == second).await;

    fs::write(own.join("node.crt"), "no certificate").expect("it can be replaced");
    for signal in [Signal::USR1, Signal::USR2, Signal::HUP] {
        node.signal(signal).expect("it runs");
    }
    let refused = "cannot use the certificate that was read again";
    wait_until(async || {
        let log = fs::read_to_string(&node.log).expect("the node has a log");
        log.contains(refused)
    })
    .await;
    assert_eq!(shown(&node, &authority).await, second);
    let now = cluster.node(2).expect("it is there");
    assert_eq!(now.pid, node.pid, "it was not started again");
}
