use kelp_admin::certs::{Authority, Identity, NodeRequest, read_public, summarize_der};
use kelp_client::BoxStream;
use kelp_seams::{ManualClock, SeededRng};
use kelp_state::{ClusterId, NodeId};
use rustls::pki_types::{CertificateDer, ServerName};
use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

use super::fixtures::{
    CLUSTER, START, authority, client_bundle, client_config, clock, clock_at, material, node_bundle,
};
use super::*;
use crate::security::handshake_refusal::HandshakeRefusal;

mod files;
mod outside;
mod revocation_lists;

fn pipe() -> (BoxStream, BoxStream) {
    let (near, far) = duplex(64 * 1024);
    (Box::new(near), Box::new(far))
}

fn port(auth: ClientAuth, plaintext: bool) -> (Authority, PortTls) {
    let authority = authority(1);
    let material = material(&node_bundle(&authority, 1));
    let port = PortTls::new(&material, auth, &[b"kelp/1"], plaintext).unwrap();
    (authority, port)
}

/// Dials a port by the name `localhost`, with the certificate of `shown` if there is one.
async fn dial(
    stream: BoxStream,
    trusted: &Authority,
    shown: Option<&Bundle>,
) -> std::io::Result<tokio_rustls::client::TlsStream<BoxStream>> {
    let mut config = client_config(trusted, shown);
    config.alpn_protocols = vec![b"kelp/1".to_vec()];
    let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
    connector
        .connect(ServerName::try_from("localhost").unwrap(), stream)
        .await
}

#[tokio::test]
async fn sniffed_stream_gives_its_first_byte_back() {
    let (mut near, far) = pipe();
    near.write_all(b"hello").await.unwrap();
    let (first, mut sniffed) = sniff(far).await.unwrap();
    assert_eq!(first, FirstByte::Plaintext);
    let mut text = [0; 5];
    sniffed.read_exact(&mut text).await.unwrap();
    assert_eq!(&text, b"hello");
    sniffed.write_all(b"bye").await.unwrap();
    near.read_exact(&mut text[..3]).await.unwrap();
    assert_eq!(&text[..3], b"bye");
}

#[tokio::test]
async fn sniffing_an_ended_stream_is_an_error() {
    let (near, far) = pipe();
    drop(near);
    assert!(sniff(far).await.is_err());
}

#[tokio::test]
async fn port_serves_tls_and_plaintext_by_the_first_byte() {
    let (authority, port) = port(ClientAuth::Optional, true);
    let (mut near, far) = pipe();
    near.write_all(&[0xa1]).await.unwrap();
    let plain = port.accept(far).await.unwrap();
    assert!(!plain.is_tls() && plain.identity().is_none());

    let (near, far) = pipe();
    let (dialled, accepted) = tokio::join!(dial(near, &authority, None), port.accept(far));
    let (mut dialled, mut accepted) = (dialled.unwrap(), accepted.unwrap());
    assert!(accepted.is_tls() && accepted.identity().is_none());
    assert_eq!(dialled.get_ref().1.alpn_protocol(), Some(&b"kelp/1"[..]));
    dialled.write_all(b"ping").await.unwrap();
    let mut text = [0; 4];
    accepted.read_exact(&mut text).await.unwrap();
    assert_eq!(&text, b"ping");
}

#[tokio::test]
async fn port_reports_the_client_identity() {
    let (authority, port) = port(ClientAuth::Required, false);
    let client = client_bundle(&authority, "app");
    let (near, far) = pipe();
    let (dialled, accepted) = tokio::join!(dial(near, &authority, Some(&client)), port.accept(far));
    dialled.unwrap();
    let expected = Identity::Client(CLUSTER, "app".to_owned());
    assert_eq!(accepted.unwrap().identity(), Some(expected));
}

#[tokio::test]
async fn a_node_opens_its_own_port_and_no_other() {
    let (authority, port) = port(ClientAuth::Required, false);
    let material = material(&node_bundle(&authority, 1));
    let own = OwnTls::new(&material, CLUSTER, NodeId::new(1), b"kelp/1").unwrap();
    let (near, far) = pipe();
    let (dialled, accepted) = tokio::join!(own.connect(near), port.accept(far));
    assert!(dialled.is_ok() && accepted.is_ok());
    let other = OwnTls::new(&material, CLUSTER, NodeId::new(2), b"kelp/1").unwrap();
    let (near, far) = pipe();
    let (dialled, _) = tokio::join!(other.connect(near), port.accept(far));
    assert!(dialled.is_err());
}

#[tokio::test]
async fn tls_only_port_refuses_plaintext() {
    let (_, port) = port(ClientAuth::Required, false);
    let (mut near, far) = pipe();
    near.write_all(&[0xa1]).await.unwrap();
    assert!(port.accept(far).await.is_err());
}

#[tokio::test]
async fn a_refused_client_hears_why_and_the_port_knows_who_it_was() {
    let (authority, port) = port(ClientAuth::Required, false);
    let earlier = clock_at(WallMillis::new(START.get() - 3 * 86_400_000));
    let (day, rng) = (Duration::from_hours(24), SeededRng::new(4));
    let expired = authority
        .issue_client("late", day, &*earlier, &rng)
        .unwrap();
    let foreign = client_bundle(&self::authority(2), "spy");
    for (shown, reason, alert, name) in [
        (
            Some(&expired),
            HandshakeRefusal::Expired,
            "CertificateExpired",
            Some("u.late."),
        ),
        (
            Some(&foreign),
            HandshakeRefusal::Foreign,
            "",
            Some("u.spy."),
        ),
        (
            None,
            HandshakeRefusal::NoCertificate,
            "CertificateRequired",
            None,
        ),
    ] {
        let (near, far) = pipe();
        // With TLS 1.3 the client sees the rejection only on its first read.
        let client = async {
            let mut dialled = dial(near, &authority, shown).await?;
            dialled.read_u8().await
        };
        let (heard, accepted) = tokio::join!(client, port.accept(far));
        let heard = heard.unwrap_err().to_string();
        assert!(heard.contains(alert), "{heard}");
        let error = accepted.err().expect("it is refused");
        let refused = RefusedClient::of(&error).expect("the port says why");
        assert_eq!(refused.reason, reason);
        let certificate = refused.certificate.as_deref();
        assert_eq!(certificate.is_some(), name.is_some());
        assert!(
            certificate
                .unwrap_or_default()
                .starts_with(name.unwrap_or_default())
        );
    }
}

#[tokio::test]
async fn port_without_tls_refuses_tls() {
    let (mut near, far) = pipe();
    near.write_all(&[0x16]).await.unwrap();
    assert!(PortTls::plaintext().accept(far).await.is_err());
}

#[test]
fn peer_tls_demands_the_certificate_of_its_own_node() {
    let material = material(&node_bundle(&authority(1), 1));
    assert!(PeerTls::new(&material, CLUSTER, NodeId::new(1)).is_ok());
    let other_node = PeerTls::new(&material, CLUSTER, NodeId::new(2));
    assert!(matches!(other_node, Err(TlsError::WrongIdentity { .. })));
    let other_cluster = PeerTls::new(&material, ClusterId::new([4; 16]), NodeId::new(1));
    assert!(matches!(other_cluster, Err(TlsError::WrongIdentity { .. })));
}

#[test]
fn broken_bundles_are_refused() {
    let good = node_bundle(&authority(1), 1);
    let load = |bundle: &Bundle| TlsMaterial::from_bundle(bundle, default_provider(), clock());
    assert!(load(&good).is_ok());
    let mut no_key = good.clone();
    no_key.key_pem = "nothing".to_owned();
    assert!(load(&no_key).is_err());
    let mut no_certificate = good.clone();
    no_certificate.certificate_pem.clear();
    assert!(load(&no_certificate).is_err());
    let mut other_key = good;
    other_key.key_pem = node_bundle(&authority(1), 1).key_pem;
    assert!(load(&other_key).is_err());
}

/// The key and name of a CA, to sign what Kelp itself never signs.
fn rcgen_issuer(authority: &Authority) -> rcgen::Issuer<'static, rcgen::KeyPair> {
    let folder = tempfile::tempdir().unwrap();
    authority.write(folder.path()).unwrap();
    let key = read_public(&folder.path().join("ca.key")).unwrap();
    let mut params = rcgen::CertificateParams::default();
    let name = &mut params.distinguished_name;
    name.push(rcgen::DnType::CommonName, format!("kelp {CLUSTER}"));
    rcgen::Issuer::new(params, rcgen::KeyPair::from_pem(&key).unwrap())
}

/// A bundle of `node` with a serial number of its own.
fn another_bundle(authority: &Authority, node: u16, clock: &ManualClock) -> Bundle {
    let request = NodeRequest::local(NodeId::new(node));
    let bundle = authority.issue_node(&request, clock, &SeededRng::new(9));
    bundle.unwrap()
}

#[tokio::test]
async fn a_renewed_certificate_is_shown_in_new_handshakes_of_both_directions() {
    let (authority, clock) = (authority(1), clock());
    let material = material(&node_bundle(&authority, 1));
    let port = PortTls::new(&material, ClientAuth::Required, &[b"kelp/1"], false).unwrap();
    let own = OwnTls::new(&material, CLUSTER, NodeId::new(1), b"kelp/1").unwrap();
    let shown = async || {
        let (near, far) = pipe();
        let (dialled, accepted) = tokio::join!(own.connect(near), port.accept(far));
        let serial = |certificates: Option<&[CertificateDer<'_>]>| {
            summarize_der(&certificates.unwrap()[0]).unwrap().serial
        };
        let PortStream::Tls(accepted) = accepted.unwrap() else {
            panic!("it is a TLS connection");
        };
        let by_client = serial(accepted.get_ref().1.peer_certificates());
        (
            serial(dialled.unwrap().get_ref().1.peer_certificates()),
            by_client,
        )
    };
    let before = material.summary().serial.clone();
    assert_eq!(shown().await, (before.clone(), before.clone()));
    let changes = material.changes();
    let now = material
        .renew(&another_bundle(&authority, 1, &clock))
        .unwrap();
    assert!(changes.has_changed().unwrap());
    assert_ne!(now.serial, before);
    assert_eq!(shown().await, (now.serial.clone(), now.serial.clone()));
    assert_eq!(material.not_after(), now.not_after);
}

#[test]
fn a_certificate_that_others_would_refuse_replaces_nothing() {
    let (authority, clock) = (authority(1), clock());
    let material = material(&node_bundle(&authority, 1));
    let before = material.summary().serial.clone();
    let good = another_bundle(&authority, 1, &clock);
    let earlier = clock_at(WallMillis::new(0));
    let other_key = Bundle {
        key_pem: another_bundle(&authority, 1, &clock).key_pem,
        ..good.clone()
    };
    let half = Bundle {
        certificate_pem: good.certificate_pem[..300].to_owned(),
        ..good.clone()
    };
    for (bundle, what) in [
        (another_bundle(&authority, 2, &clock), "another node's"),
        (
            another_bundle(&self::authority(2), 1, &clock),
            "another authority's",
        ),
        (another_bundle(&authority, 1, &earlier), "expired"),
        (other_key, "with another key"),
        (half, "cut short"),
    ] {
        assert!(material.renew(&bundle).is_err(), "{what}");
        assert_eq!(material.summary().serial, before, "{what}");
    }
    assert!(material.renew(&good).is_ok());
}
