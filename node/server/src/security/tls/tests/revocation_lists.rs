//! The signatures and the dates of `crl.pem`.

use kelp_admin::certs::pem;
use rcgen::{CertificateRevocationListParams, RevokedCertParams};
use tempfile::TempDir;

use super::files::{fixture, open, reload, write};
use super::*;

/// A node whose `ca.crt` also has the OpenSSL root.
struct Node {
    folder: TempDir,
    material: TlsMaterial,
}

impl Node {
    fn of(authority: &Authority) -> Self {
        let (folder, mut bundle) = (tempfile::tempdir().unwrap(), node_bundle(authority, 1));
        bundle.authority_pem += &fixture("root.crt");
        bundle.write(folder.path()).unwrap();
        let material = open(folder.path()).unwrap();
        Self { folder, material }
    }

    fn load(&self, lists: &str) -> Result<(), String> {
        write(self.folder.path(), &[("crl.pem", lists)]);
        reload(&self.material).map_err(|error| error.to_string())
    }

    fn refuses(&self, lists: &str, cause: &str) {
        let error = self.load(lists).unwrap_err();
        assert!(
            error.contains("crl.pem") && error.contains(cause),
            "{error}"
        );
    }

    fn accepts(&self, certificate_pem: &str) -> bool {
        let chain = pem::certificates(certificate_pem).unwrap();
        let snapshot = self.material.snapshot();
        snapshot.verify_node(&chain, self.material.now()).is_ok()
    }
}

/// A list that revokes a bundle, and is current during `year`. The test's clock is in 2026.
fn list(authority: &Authority, revoked: &Bundle, year: i32) -> String {
    let leaf = &pem::certificates(&revoked.certificate_pem).unwrap()[0];
    let this_update = rcgen::date_time_ymd(year, 1, 1);
    let list = CertificateRevocationListParams {
        this_update,
        next_update: rcgen::date_time_ymd(year, 12, 31),
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: vec![RevokedCertParams {
            serial_number: summarize_der(leaf).unwrap().serial_bytes.into(),
            revocation_time: this_update,
            reason_code: None,
            invalidity_date: None,
        }],
        key_identifier_method: rcgen::KeyIdMethod::Sha256,
    };
    let list = list.signed_by(&rcgen_issuer(authority));
    list.unwrap().pem().unwrap()
}

#[test]
fn a_list_needs_the_signature_of_the_trusted_ca_of_its_name() {
    let (trusted, same_name) = (authority(1), authority(2));
    let (node, other) = (Node::of(&trusted), another_bundle(&trusted, 2, &clock()));
    node.refuses(&list(&same_name, &other, 2026), "is not signed by");
    assert!(node.accepts(&other.certificate_pem));
    assert!(open(node.folder.path()).is_err());
    node.load(&list(&trusted, &other, 2026)).unwrap();
    assert!(!node.accepts(&other.certificate_pem));
    let without_signer = node.material.check_authorities(&fixture("root.crt"));
    assert!(without_signer.unwrap_err().to_string().contains("crl.pem"));
}

#[test]
fn the_list_of_an_intermediate_needs_its_certificate_and_its_root() {
    let authority = authority(1);
    let (node, intermediate) = (Node::of(&authority), fixture("intermediate.crt"));
    let (lists, listed) = (fixture("crl.pem"), fixture("rsa.crt") + &intermediate);
    node.refuses(&lists, "'CN=intermediate', which is neither in ca.crt");
    assert!(node.accepts(&listed));
    let lists = lists + &intermediate;
    node.load(&lists).unwrap();
    assert!(!node.accepts(&listed));
    let without_root = [("ca.crt", authority.certificate_pem())];
    write(node.folder.path(), &without_root);
    node.refuses(&lists, "neither in ca.crt");
}

#[test]
fn an_outdated_list_is_used_and_reported_but_replaces_no_newer_one() {
    let authority = authority(1);
    let (node, other) = (
        Node::of(&authority),
        another_bundle(&authority, 2, &clock()),
    );
    node.load(&list(&authority, &other, 2025)).unwrap();
    assert!(!node.accepts(&other.certificate_pem));
    assert!(node.accepts(&(fixture("ec.crt") + &fixture("intermediate.crt"))));
    let issuer = format!("CN=kelp {CLUSTER}");
    assert_eq!(node.material.outdated_lists(), [issuer]);
    node.load(&list(&authority, &other, 2026)).unwrap();
    assert_eq!(node.material.outdated_lists(), [] as [String; 0]);
    node.refuses(&list(&authority, &other, 2025), "older than the one in use");
}
