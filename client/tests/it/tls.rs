//! TLS under a connection, over the in-memory network.

use std::sync::Arc;
use std::time::Duration;

use kelp_client::{Client, ClientError, ConnectError, Connection, ConnectionOptions, Status, Tls};
use rcgen::generate_simple_self_signed;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;

use crate::network::{Network, Node, builder, served, soon};

const NAME: &str = "n1.kelp.internal";

struct Fixture {
    acceptor: TlsAcceptor,
    options: ConnectionOptions,
}

fn fixture(expected_name: Option<&'static str>) -> Fixture {
    fixture_with(expected_name, false)
}

/// A node that wants a certificate of its clients, and a client that has none.
fn strict_fixture() -> Fixture {
    fixture_with(Some(NAME), true)
}

fn fixture_with(expected_name: Option<&'static str>, wants_certificate: bool) -> Fixture {
    let certified = generate_simple_self_signed([NAME.to_owned()]).expect("a plain certificate");
    let certificate: CertificateDer<'static> = certified.cert.der().clone();
    let key = PrivateKeyDer::try_from(certified.signing_key.serialize_der()).expect("a fresh key");
    let mut roots = RootCertStore::empty();
    roots.add(certificate.clone()).expect("a fresh certificate");
    // Named, because a build of the whole workspace has another provider too.
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let versions = [&rustls::version::TLS13];
    let server = ServerConfig::builder_with_provider(Arc::clone(&provider));
    let server = server
        .with_protocol_versions(&versions)
        .expect("TLS 1.3 is known");
    let server = if wants_certificate {
        let roots = Arc::new(roots.clone());
        let verifier = WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(&provider));
        server.with_client_cert_verifier(verifier.build().expect("one root"))
    } else {
        server.with_no_client_auth()
    };
    let server = server
        .with_single_cert(vec![certificate], key)
        .expect("key and certificate fit");
    let client = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&versions)
        .expect("TLS 1.3 is known")
        .with_root_certificates(roots)
        .with_no_client_auth();
    let server_name = expected_name.map(|name| ServerName::try_from(name).expect("a name"));
    Fixture {
        acceptor: TlsAcceptor::from(Arc::new(server)),
        options: ConnectionOptions {
            tls: Some(Tls {
                config: Arc::new(client),
                server_name,
            }),
            ..ConnectionOptions::default()
        },
    }
}

/// Why the client of one fixture cannot connect to the node of another.
async fn connect_error(client: &Fixture, node: &Fixture) -> ConnectError {
    let network = Network::new();
    let mut listener = network.node("a:1");
    let opening = Connection::open(network.as_ref(), "a:1", &client.options, soon());
    let (opened, _peer) = tokio::join!(opening, listener.accept_tls(&node.acceptor));
    opened.expect_err("the handshake fails")
}

fn client_of_two(network: &Arc<Network>, options: ConnectionOptions) -> Client {
    let builder = builder(network, &["a:1", "b:1"]).connection_options(options);
    builder.build().expect("endpoints are sound")
}

#[tokio::test(start_paused = true)]
async fn node_of_another_name_is_refused() {
    for expected in [Some("n2.kelp.internal"), None] {
        let fixture = fixture(expected);
        let error = connect_error(&fixture, &fixture).await;
        assert!(matches!(error, ConnectError::Tls { .. }), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_lacks_the_ca_of_the_node_gets_the_cause() {
    // They have one name and different keys, as the old and the new CA of a cluster.
    let (old, new) = (fixture(Some(NAME)), fixture(Some(NAME)));
    let error = connect_error(&old, &new).await;
    assert_eq!(error.refusal(), Some(Status::Refused));
    let text = error.to_string();
    assert!(text.contains("no CA that this client trusts"), "{text}");
    assert!(text.ends_with("BadSignature"), "{text}");
}

/// Expects the TLS handshake of every incoming connection to fail.
async fn refuse_all(mut node: Node, acceptor: TlsAcceptor) {
    loop {
        assert!(node.accept_tls(&acceptor).await.is_err());
    }
}

#[tokio::test(start_paused = true)]
async fn certificates_that_do_not_fit_end_a_call_after_one_round() {
    let other_name = fixture(Some("n2.kelp.internal"));
    for fixture in [other_name, strict_fixture()] {
        let network = Network::new();
        for name in ["a:1", "b:1"] {
            tokio::spawn(refuse_all(network.node(name), fixture.acceptor.clone()));
        }
        let client = client_of_two(&network, fixture.options);
        let start = Instant::now();
        let error = client.put("k", "v").await.unwrap_err();
        let ClientError::Refused { status, message } = &error else {
            panic!("{error}")
        };
        assert_eq!(*status, Status::Refused);
        assert!(message.contains("TLS"), "{message}");
        assert!(start.elapsed() < Duration::from_millis(100));
    }
}

#[tokio::test(start_paused = true)]
async fn one_node_with_another_certificate_does_not_end_a_call() {
    let network = Network::new();
    let other = fixture(Some("n2.kelp.internal"));
    tokio::spawn(refuse_all(network.node("a:1"), other.acceptor.clone()));
    let mut b = network.node("b:1");
    let fixture = fixture(Some(NAME));
    let client = client_of_two(&network, fixture.options);
    let serve = async {
        let peer = b.accept_tls(&fixture.acceptor).await.unwrap();
        peer.answer_with_keys().await;
    };
    let record = served(client.get("k"), serve).await;
    assert_eq!(record.unwrap().unwrap().value, "k");
}
