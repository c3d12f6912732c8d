//! SIGHUP reloads a node's certificate, and other servers' control signals do not terminate it.
#![expect(
    clippy::disallowed_methods,
    reason = "this test starts programs, changes files and opens a socket as any client does"
)]

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use kelp_cluster_tests::{ClusterNode, DevCluster, kelp_program, until};
use rustix::process::{Pid, Signal, kill_process};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore, crypto::ring};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// The certificate that a node presents to a client that trusts its CA.
async fn shown(node: &ClusterNode, authority: &Path) -> CertificateDer<'static> {
    let mut roots = RootCertStore::empty();
    roots.add(certificate(authority)).expect("it is one");
    let config = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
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

fn send(node: &ClusterNode, signal: Signal) {
    let pid = node.pid.and_then(|pid| Pid::from_raw(pid.cast_signed()));
    kill_process(pid.expect("the node runs"), signal).expect("the process is there");
}

#[tokio::test]
async fn a_renewed_certificate_is_shown_after_sighup_and_a_broken_one_changes_nothing() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let program = kelp_program().expect("it was built before");
    let cluster = DevCluster::start(&program, &folder.path().join("c")).expect("it starts");
    let node = cluster.node(2).expect("there are three");
    let certs = cluster.directory().join("certs");
    let (authority, own) = (certs.join("ca.crt"), certs.join("n2"));
    let first = certificate(&own.join("node.crt"));
    assert_eq!(shown(&node, &authority).await, first);

    let renewed = folder.path().join("renewed");
    let mut issue = Command::new(&program);
    issue.args(["certs", "issue", "--node", "2", "--ca-dir"]);
    issue.arg(&certs).arg("--out").arg(&renewed);
    assert!(issue.status().expect("the program starts").success());
    for file in ["node.key", "node.crt"] {
        fs::copy(renewed.join(file), own.join(file)).expect("it can be replaced");
    }
    let second = certificate(&own.join("node.crt"));
    assert_ne!(first, second);
    send(&node, Signal::HUP);
    until(async || (shown(&node, &authority).await == second).then_some(())).await;

    fs::write(own.join("node.crt"), "no certificate").expect("it can be replaced");
    for signal in [Signal::USR1, Signal::USR2, Signal::HUP] {
        send(&node, signal);
    }
    let refused = "cannot use the certificate that was read again";
    until(async || {
        let log = fs::read_to_string(&node.log).expect("the node has a log");
        log.contains(refused).then_some(())
    })
    .await;
    assert_eq!(shown(&node, &authority).await, second);
    let now = cluster.node(2).expect("it is there");
    assert_eq!(now.pid, node.pid, "it was not started again");
}
