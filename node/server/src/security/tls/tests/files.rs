//! Certificate files as tools write them, and their replacement.
#![expect(clippy::disallowed_methods, reason = "what tools do to the files")]

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};

use kelp_admin::certs::layout::replace_pair;
use kelp_admin::certs::revocation_lists::{RevocationLists, Signers};
use kelp_admin::certs::{BundleKind, pem};
use proptest::prelude::*;

use super::*;

/// A file that `node/testdata/certificates/make.sh` has made with OpenSSL.
pub(super) fn fixture(name: &str) -> String {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../testdata/certificates");
    fs::read_to_string(folder.join(name)).unwrap()
}

pub(super) fn write(directory: &Path, files: &[(&str, &str)]) {
    fs::create_dir_all(directory).unwrap();
    for (name, text) in files {
        fs::write(directory.join(name), text).unwrap();
        fs::set_permissions(directory.join(name), PermissionsExt::from_mode(0o600)).unwrap();
    }
}

/// Publishes a version of a secret as the kubelet does.
fn mount(directory: &Path, version: &str, files: &[(&str, &str)]) {
    write(&directory.join(version), files);
    symlink(version, directory.join("..data_tmp")).unwrap();
    fs::rename(directory.join("..data_tmp"), directory.join("..data")).unwrap();
    for (name, _) in files {
        let path = directory.join(name);
        if !path.exists() {
            symlink(format!("..data/{name}"), &path).unwrap();
        }
        fs::set_permissions(path, PermissionsExt::from_mode(0o644)).unwrap();
    }
}

pub(super) fn open(directory: &Path) -> Result<TlsMaterial, TlsError> {
    TlsMaterial::open(CertificateFiles::new(directory), clock())
}

pub(super) fn reload(material: &TlsMaterial) -> Result<(), TlsError> {
    material.reload(material.upkeep().files.as_ref().unwrap().read()?)
}

/// Whether the command line, with the node's directory, and the node accept each other.
async fn works(material: &TlsMaterial, directory: &Path) -> bool {
    let port = PortTls::with_logins(material, &[], false).unwrap();
    let tls = bundle_tls(directory, clock()).unwrap();
    let (near, far) = pipe();
    let dialling =
        tokio_rustls::TlsConnector::from(tls.config).connect(tls.server_name.unwrap(), near);
    let (dialled, accepted) = tokio::join!(dialling, port.accept(far));
    let node = Identity::Node(CLUSTER, NodeId::new(1));
    dialled.is_ok() && accepted.is_ok_and(|stream| stream.identity() == Some(node))
}

#[tokio::test]
async fn a_secret_of_cert_manager_is_followed_through_all_key_formats() {
    let folder = tempfile::tempdir().unwrap();
    let (root, mut material) = (fixture("root.crt"), None);
    for (certificate, key) in [
        ("rsa.crt", "rsa-pkcs1.key"),
        ("ec.crt", "ec-sec1.key"),
        ("rsa.crt", "rsa-pkcs8.key"),
        ("ec.crt", "ec-pkcs8.key"),
    ] {
        let chain = fixture(certificate) + &fixture("intermediate.crt");
        let files = [
            ("tls.crt", &*chain),
            ("tls.key", &fixture(key)),
            ("ca.crt", &root),
        ];
        mount(folder.path(), &format!("..{key}"), &files);
        let material = material.get_or_insert_with(|| open(folder.path()).unwrap());
        reload(material).unwrap();
        assert_eq!(
            material.snapshot().own_chain(),
            pem::certificates(&chain).unwrap()
        );
        assert!(works(material, folder.path()).await, "{key}");
    }
}

#[tokio::test]
async fn the_fields_of_vault_work_however_they_were_joined_and_saved() {
    let [root, intermediate, leaf, key] =
        ["root.crt", "intermediate.crt", "ec.crt", "ec-sec1.key"].map(fixture);
    let joined = |first: &str, second: &str| format!("{}{}", first.trim(), second.trim());
    let windows = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
    for (certificate, key, authorities) in [
        (leaf.clone(), key.clone(), intermediate.clone()),
        (leaf.clone(), key.clone(), joined(&root, &intermediate)),
        (joined(&leaf, &intermediate), key.clone(), root.clone()),
        (
            windows(&leaf) + &windows(&intermediate),
            windows(&key),
            windows(&root),
        ),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let files = [
            ("node.crt", &*certificate),
            ("node.key", &key),
            ("ca.crt", &authorities),
        ];
        write(folder.path(), &files);
        assert!(works(&open(folder.path()).unwrap(), folder.path()).await);
    }
}

#[test]
fn files_that_do_not_fit_change_nothing_and_the_error_names_the_cause() {
    let (folder, own, time) = (tempfile::tempdir().unwrap(), authority(1), clock());
    let good = node_bundle(&own, 1);
    good.write(folder.path()).unwrap();
    let material = open(folder.path()).unwrap();
    let earlier = clock_at(WallMillis::new(0));
    let changed = |change: fn(&mut Bundle)| {
        let mut bundle = another_bundle(&own, 1, &time);
        change(&mut bundle);
        bundle
    };
    for (bundle, cause) in [
        (another_bundle(&own, 2, &time), "stands for n2."),
        (another_bundle(&own, 1, &earlier), "Expired"),
        (another_bundle(&authority(2), 1, &time), "kelp certs trust"),
        (
            changed(|bundle| bundle.key_pem = fixture("ec-sec1.key")),
            "does not belong",
        ),
        (
            changed(|bundle| bundle.key_pem.truncate(100)),
            "no complete private key",
        ),
        (
            changed(|bundle| bundle.key_pem = fixture("ec-encrypted.key")),
            "passphrase",
        ),
        (
            changed(|bundle| bundle.authority_pem.clear()),
            "ca.crt: it holds no",
        ),
        (
            changed(|bundle| bundle.authority_pem = fixture("root.crt")),
            "UnknownIssuer",
        ),
    ] {
        bundle.replace(folder.path()).unwrap();
        let error = format!("{:?} {0}", reload(&material).unwrap_err());
        assert!(error.contains(cause), "{error}");
        assert_eq!(
            pem::encode(material.snapshot().own_chain()),
            good.certificate_pem
        );
    }
    let second = authority(2).beside(own.certificate_pem());
    another_bundle(&second, 1, &time)
        .replace(folder.path())
        .unwrap();
    reload(&material).unwrap();
    assert_eq!(material.snapshot().issuers.len(), 2);
}

#[test]
fn a_renewal_that_is_interrupted_at_any_step_leaves_a_usable_pair() {
    let own = authority(1);
    let [old, new, newest] = [(); 3].map(|()| node_bundle(&own, 1));
    let certificate = ("node.crt.next", &*new.certificate_pem);
    for (left, expected) in [
        (vec![("node.crt.next", &new.certificate_pem[..100])], &old),
        (vec![certificate, ("node.key.next", "")], &old),
        (vec![certificate, ("node.key.next", &new.key_pem)], &old),
        (vec![certificate, ("node.key", &new.key_pem)], &new),
    ] {
        let folder = tempfile::tempdir().unwrap();
        old.write(folder.path()).unwrap();
        write(folder.path(), &left);
        let check = |expected: &Bundle| {
            let read = Bundle::read(folder.path(), BundleKind::Node).unwrap();
            assert_eq!(read.certificate_pem, expected.certificate_pem);
            assert!(open(folder.path()).is_ok());
        };
        check(expected);
        replace_pair(folder.path(), &newest.certificate_pem, &newest.key_pem).unwrap();
        check(&newest);
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 3);
    }
}

proptest! {
    #[test]
    fn a_damaged_revocation_list_or_certificate_causes_no_panic(at: prop::sample::Index, letter in "[A-Za-z0-9]") {
        let damaged = |name| {
            let mut text = fixture(name);
            let at = at.index(text.len());
            text.replace_range(at..=at, &letter);
            text
        };
        let root = pem::certificates(&fixture("root.crt")).unwrap();
        let signers = Signers {
            authorities: root.iter().collect(),
            intermediates: Vec::new(),
            provider: &default_provider(),
        };
        for text in [
            damaged("crl.pem") + &fixture("intermediate.crt"),
            fixture("crl.pem") + &damaged("intermediate.crt"),
        ] {
            let _ = RevocationLists::default().add(&text, &signers);
        }
        for certificate in pem::certificates(&damaged("root.crt")).unwrap_or_default() {
            let _ = Issuer::new(certificate, &default_provider());
        }
    }
}
