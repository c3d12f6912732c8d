//! Client ports with the bundle of an outside CA.

use kelp_admin::certs::{BundleKind, pem};
use tempfile::TempDir;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::files::{fixture, reload, write};
use super::*;

/// A node of Kelp's own CA whose client ports have the certificate of another.
struct Node {
    folder: TempDir,
    material: TlsMaterial,
    port: PortTls,
}

impl Node {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mut files = CertificateFiles::new(folder.path().join("node"));
        node_bundle(&authority(1), 1).write(&files.certs).unwrap();
        // This certificate has the name of node 1 of the cluster, and the host `kelp.example`.
        let outside = folder.path().join("outside");
        let chain = fixture("rsa.crt") + &fixture("intermediate.crt");
        let (key, root) = (fixture("rsa-pkcs1.key"), fixture("root.crt"));
        write(
            &outside,
            &[("tls.crt", &chain), ("tls.key", &key), ("ca.crt", &root)],
        );
        files.client_certs = Some(outside);
        let material = TlsMaterial::open(files, clock()).unwrap();
        let port = PortTls::with_logins(&material, &[], false).unwrap();
        Self {
            folder,
            material,
            port,
        }
    }

    async fn connect(&self, bundle: &str) -> std::io::Result<(TlsStream<BoxStream>, PortStream)> {
        let directory = self.folder.path().join(bundle);
        let tls = match bundle {
            "node" => bundle_tls(&directory, clock()).unwrap(),
            _ => kelp_client::Tls::from_directory_with_clock(directory, clock())?,
        };
        let name = tls
            .server_name
            .unwrap_or("kelp.example".try_into().unwrap());
        let (near, far) = pipe();
        let dialling = TlsConnector::from(tls.config).connect(name, near);
        let (dialled, accepted) = tokio::join!(dialling, self.port.accept(far));
        Ok((dialled?, accepted?))
    }
}

#[tokio::test]
async fn an_outside_certificate_has_its_names_but_no_identity_and_kelp_still_connects() {
    let node = Node::new();
    let (_client, outside) = node.connect("outside").await.unwrap();
    let certificate = outside.client_certificate().unwrap();
    assert_eq!(
        (outside.identity(), certificate.identity),
        (None, Identity::Foreign)
    );
    assert!(certificate.names[0].starts_with("n1.0303"));
    let (_client, own) = node.connect("node").await.unwrap();
    assert_eq!(
        own.identity(),
        Some(Identity::Node(CLUSTER, NodeId::new(1)))
    );
}

#[tokio::test]
async fn an_outside_certificate_is_no_peer() {
    let node = Node::new();
    let mut outside = Bundle::read(&node.folder.path().join("outside"), BundleKind::Node).unwrap();
    outside.authority_pem = pem::encode([&node.material.snapshot().issuers[0].certificate]);
    let one = NodeId::new(1);
    let [own, outside] = [node.material, material(&outside)]
        .map(|material| PeerTls::new(&material, CLUSTER, one).unwrap());
    let (near, far) = pipe();
    let (_, accepted) = tokio::join!(outside.connect(one, near), own.accept(far));
    assert!(accepted.is_err());
    let (near, far) = pipe();
    let (dialled, _) = tokio::join!(own.connect(one, near), outside.accept(far));
    assert!(dialled.is_err());
}

#[tokio::test]
async fn a_revocation_list_closes_and_refuses_the_certificates_in_it_and_no_others() {
    let node = Node::new();
    let (_client, mut listed) = node.connect("outside").await.unwrap();
    let (mut client, mut other) = node.connect("node").await.unwrap();
    let (closed, ()) = tokio::join!(biased; listed.read_u8(), async {
        write(&node.folder.path().join("outside"), &[("crl.pem", &fixture("crl.pem"))]);
        reload(&node.material).unwrap();
    });
    assert!(closed.unwrap_err().to_string().contains("Revoked"));
    let refused = node.connect("outside").await.err().unwrap();
    assert!(refused.to_string().contains("Revoked"), "{refused}");
    client.write_u8(7).await.unwrap();
    assert_eq!(other.read_u8().await.unwrap(), 7);

    let chain = fixture("ec.crt") + &fixture("intermediate.crt");
    let files = [("tls.crt", &*chain), ("tls.key", &fixture("ec-sec1.key"))];
    write(&node.folder.path().join("outside"), &files);
    assert!(node.connect("outside").await.is_ok());
}

#[tokio::test]
async fn a_ca_that_two_clusters_share_gives_no_identity_in_the_other() {
    let (authority, port) = port(ClientAuth::Required, false);
    let issuer = rcgen_issuer(&authority);
    let name = format!("u.admin.{}.kelp.internal", ClusterId::new([4; 16]));
    let (key, leaf) = (
        rcgen::KeyPair::generate().unwrap(),
        rcgen::CertificateParams::new([name]),
    );
    let shown = Bundle {
        certificate_pem: leaf.unwrap().signed_by(&key, &issuer).unwrap().pem(),
        key_pem: key.serialize_pem(),
        ..node_bundle(&authority, 1)
    };
    let (near, far) = pipe();
    let (_, accepted) = tokio::join!(dial(near, &authority, Some(&shown)), port.accept(far));
    assert_eq!(accepted.unwrap().identity(), None);
}
