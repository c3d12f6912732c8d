//! Which TLS versions and certificates each port accepts.

use kelp_client::BoxStream;
use rustls::version::{TLS12, TLS13};
use rustls::{AlertDescription, SupportedProtocolVersion};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::*;
use crate::cluster::eventually_async;
use crate::socket::client_config;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Port {
    Client,
    Redis,
    Http,
    Peer,
}

const PORTS: [Port; 4] = [Port::Client, Port::Redis, Port::Http, Port::Peer];

/// Runs the client's handshake with the first node, and shows the certificate of node `shown`.
async fn dial(
    nodes: &Certified,
    port: Port,
    version: &'static SupportedProtocolVersion,
    shown: u16,
) -> std::io::Result<TlsStream<BoxStream>> {
    let read = |name: &str| fs::read_to_string(nodes.files.path(name)).unwrap();
    let [certificate, key] = ["crt", "key"].map(|end| read(&format!("n{shown}/node.{end}")));
    let config = client_config(&[version], &read("ca/ca.crt"), Some([&certificate, &key]));
    let node = &nodes.cluster.nodes[0];
    let address = match port {
        Port::Client => &node.member.client,
        Port::Redis => &node.resp,
        Port::Http => &node.member.http,
        Port::Peer => &node.member.peer,
    };
    let stream = TokioTransport.connect(address).await?;
    let name = "localhost".try_into().unwrap();
    TlsConnector::from(config).connect(name, stream).await
}

/// The alert with which a port refuses the handshake; `None` if it accepts it.
fn alert(
    nodes: &Certified,
    port: Port,
    version: &'static SupportedProtocolVersion,
    shown: u16,
) -> Option<AlertDescription> {
    let (request, reply) = match port {
        Port::Redis => ("PING\r\nQUIT\r\n", "+PONG"),
        Port::Http => ("GET /livez HTTP/1.0\r\n\r\n", "HTTP/1.0 200"),
        Port::Client | Port::Peer => ("", ""),
    };
    let mut answer = Vec::new();
    // With TLS 1.3 the client learns of a refusal only when it reads.
    let ended = nodes.runtime.block_on(async {
        let mut stream = dial(nodes, port, version, shown).await?;
        stream.write_all(request.as_bytes()).await?;
        if request.is_empty() {
            stream.shutdown().await?;
        }
        stream.read_to_end(&mut answer).await
    });
    let fault = ended
        .as_ref()
        .err()
        .and_then(|error| error.get_ref()?.downcast_ref());
    if let Some(rustls::Error::AlertReceived(alert)) = fault {
        return Some(*alert);
    }
    assert!(
        answer.starts_with(reply.as_bytes()),
        "{port:?}: {ended:?} {answer:?}"
    );
    None
}

/// An open Redis connection that has had a reply.
fn connected(nodes: &Certified, shown: u16) -> TlsStream<BoxStream> {
    nodes.runtime.block_on(async {
        let mut stream = dial(nodes, Port::Redis, &TLS13, shown).await.unwrap();
        stream.write_all(b"PING\r\n").await.unwrap();
        stream.read_exact(&mut [0; 7]).await.unwrap();
        stream
    })
}

fn wait_until_closed(nodes: &Certified, mut stream: TlsStream<BoxStream>) {
    nodes.runtime.block_on(eventually_async(async || {
        let _ = stream.read_to_end(&mut Vec::new()).await;
        Some(())
    }));
}

#[test]
fn only_redis_and_http_speak_tls_1_2_and_no_port_takes_a_bad_certificate() {
    use AlertDescription::{CertificateExpired, CertificateRevoked, DecryptError, ProtocolVersion};
    let (authority, nodes) = Certified::with_authority("ca");
    let [good, expired, revoked, foreign] = [11, 12, 13, 14];
    for (node, days) in [(good, 9), (expired, 1), (revoked, 9)] {
        nodes.files.issue_node(&authority, node, days);
    }
    nodes
        .files
        .issue_node(&nodes.files.authority("other", 9), foreign, 9);
    nodes.files.set_day(2);
    let open = connected(&nodes, revoked);
    nodes.kelp("certs revoke n13/node.crt");
    wait_until_closed(&nodes, open);
    for port in PORTS {
        for (shown, expected) in [
            (good, None),
            (expired, Some(CertificateExpired)),
            (revoked, Some(CertificateRevoked)),
            (foreign, Some(DecryptError)),
        ] {
            let has_tls12 = matches!(port, Port::Redis | Port::Http);
            let in_tls12 = if has_tls12 {
                expected
            } else {
                Some(ProtocolVersion)
            };
            let alerts = [&TLS13, &TLS12].map(|version| alert(&nodes, port, version, shown));
            assert_eq!(alerts, [expected, in_tls12], "{port:?} {shown}");
        }
    }
}

#[test]
fn a_member_whose_certificate_is_revoked_is_cut_off_until_it_has_a_new_one() {
    let (authority, nodes) = Certified::with_authority("ca");
    let serial = &nodes.cluster.materials[2].summary().serial;
    nodes.refuses(&format!("certs revoke {serial}"), "node 3 still uses it");
    nodes.kelp(&format!("certs revoke {serial} --force"));
    let listed = nodes.kelp("certs list");
    assert!(
        listed.contains("Revoked") && listed.contains(&serial.replace(':', "")),
        "{listed}"
    );

    nodes.files.issue_node(&authority, 3, 100);
    nodes.reload(2);
    wait_until(|| nodes.kelp("certs list").matches(" ok").count() == 3);
}

#[test]
fn a_distrusted_ca_loses_its_open_connections_although_a_file_lists_it() {
    let (first, nodes) = Certified::with_authority("ca");
    let second = nodes.files.authority("second", 100);
    nodes.files.issue_node(&second, 11, 100);
    nodes
        .files
        .issue_node(&first.beside(second.certificate_pem()), 1, 100);
    nodes.reload(0);
    let open = connected(&nodes, 11);
    let own = "--ca ca/ca.crt --cert n11/node.crt --key n11/node.key";
    nodes.refuses(
        &format!("certs distrust second/ca.crt {own}"),
        "own certificate",
    );
    nodes.kelp("certs distrust second/ca.crt");
    wait_until_closed(&nodes, open);
    assert!(alert(&nodes, Port::Peer, &TLS13, 11).is_some());
    nodes.kelp("certs trust second/ca.crt");
    assert_eq!(alert(&nodes, Port::Redis, &TLS13, 11), None);
}

#[test]
fn a_member_removes_itself_with_its_own_certificate_which_then_counts_as_revoked() {
    let (_, mut nodes) = Certified::with_authority("ca");
    let open = connected(&nodes, 3);
    nodes.kelp("member remove 3 --ca n3/ca.crt --cert n3/node.crt --key n3/node.key");
    assert!(nodes.cluster.wait_for_failure(2).contains("not a member"));
    wait_until_closed(&nodes, open);
    for port in [Port::Client, Port::Redis, Port::Http] {
        assert_eq!(
            alert(&nodes, port, &TLS13, 3),
            Some(AlertDescription::CertificateRevoked)
        );
    }
    assert!(nodes.kelp("certs list").contains("removed node 3"));
}

#[test]
fn a_port_with_an_outside_certificate_serves_kelp_and_gives_outside_names_no_rights() {
    let files = Files::new();
    let [own, outside] = ["ca", "outside"].map(|name| files.authority(name, 100));
    files.issue_node(&outside, 1, 100);
    fs::rename(files.path("n1"), files.path("ports")).unwrap();
    files.issue_client(&outside, "admin", 100);
    files.issue_nodes(&own, 100);
    let nodes = Certified::start(files, |_, options, files| {
        options.client_certs = Some(files.path("ports"));
    });
    nodes.kelp("--certs n2 put key value");
    let admin = "--ca outside/ca.crt --cert admin/client.crt --key admin/client.key";
    let node = "--ca outside/ca.crt --cert ports/node.crt --key ports/node.key";
    for shown in [admin, node] {
        nodes.refuses(&format!("{shown} get key"), "login refused");
    }
}
