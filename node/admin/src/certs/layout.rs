//! The files of a certificate directory as Kelp, cert-manager and ACME clients name them, and
//! their replacement by a node that renews its certificate.
//!
//! A certificate and its key are two files, so they cannot be replaced in one step. A renewal
//! writes `<certificate>.next`, replaces the key, and then renames that file. After a crash between
//! the last two steps, readers take `<certificate>.next`, because it belongs to the key.

use std::path::{Path, PathBuf};

use rcgen::{KeyPair, PublicKeyData};

use super::{AUTHORITY_CERTIFICATE_FILE, BundleKind, CertsError, files, summarize};

/// The certificate and key files of cert-manager and of certbot.
const OTHER_NAMES: [(&str, &str); 2] = [("tls.crt", "tls.key"), ("fullchain.pem", "privkey.pem")];

/// The revocation lists of outside CAs.
pub const REVOCATION_LIST_FILE: &str = "crl.pem";

/// The paths of a certificate and its key.
type Pair = (PathBuf, PathBuf);

/// The texts in a certificate directory. It has no `Debug`, because it holds a key.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct DirectoryFiles {
    pub authorities: Option<String>,
    /// The certificate with its intermediates, and its key.
    pub pair: Option<(String, String)>,
    pub revocation_lists: Option<String>,
}

impl DirectoryFiles {
    /// Reads the files that exist. Of Kelp's bundles, it takes the first of `kinds`.
    pub fn read(directory: &Path, kinds: &[BundleKind]) -> Result<Self, CertsError> {
        let pair = find_pair(directory, kinds);
        Ok(Self {
            authorities: files::read_optional(&directory.join(AUTHORITY_CERTIFICATE_FILE))?,
            pair: pair
                .map(|(certificate, key)| read_pair(&certificate, &key))
                .transpose()?,
            revocation_lists: files::read_optional(&directory.join(REVOCATION_LIST_FILE))?,
        })
    }

    /// Reads a node's directory, which must have a complete bundle.
    pub fn read_node(directory: &Path) -> Result<Self, CertsError> {
        let bundle = super::Bundle::read(directory, BundleKind::Node)?;
        Ok(Self {
            revocation_lists: files::read_optional(&directory.join(REVOCATION_LIST_FILE))?,
            ..Self::of(&bundle)
        })
    }

    pub fn of(bundle: &super::Bundle) -> Self {
        Self {
            authorities: Some(bundle.authority_pem.clone()),
            pair: Some((bundle.certificate_pem.clone(), bundle.key_pem.clone())),
            revocation_lists: None,
        }
    }
}

/// The first pair of which a file exists.
pub(super) fn find_pair(directory: &Path, kinds: &[BundleKind]) -> Option<Pair> {
    let names = kinds.iter().map(|kind| kind.file_names());
    names
        .chain(OTHER_NAMES)
        .map(|(certificate, key)| (directory.join(certificate), directory.join(key)))
        .find(|(certificate, key)| files::exists(certificate) || files::exists(key))
}

/// The certificate of the bundle at `path`, or else `path` itself.
pub fn certificate_in(path: &Path) -> PathBuf {
    let pair = find_pair(path, &[BundleKind::Node, BundleKind::Client]);
    pair.map_or_else(|| path.to_owned(), |(certificate, _)| certificate)
}

pub(super) fn read_pair(certificate: &Path, key: &Path) -> Result<(String, String), CertsError> {
    let certificate_pem = files::read_public(certificate)?;
    let key_pem = files::read_key(key)?;
    let pending = pending_certificate(certificate, &key_pem)?;
    Ok((pending.unwrap_or(certificate_pem), key_pem))
}

/// Replaces a node's certificate and key. After a crash, the directory has the old or the new pair.
pub fn replace_pair(
    directory: &Path,
    certificate_pem: &str,
    key_pem: &str,
) -> Result<(), CertsError> {
    let (_, certificate, key) = super::bundle_paths(directory, BundleKind::Node);
    let (certificate, key) =
        find_pair(directory, &[BundleKind::Node]).unwrap_or((certificate, key));
    let (next_certificate, next_key) = (next(&certificate), next(&key));
    if pending_certificate(&certificate, &files::read_key(&key)?)?.is_some() {
        files::rename(&next_certificate, &certificate)?;
    }
    files::remove(&next_certificate)?;
    files::remove(&next_key)?;
    files::write_public(&next_certificate, certificate_pem)?;
    files::write_secret(&next_key, key_pem)?;
    files::sync_directory_of(&next_certificate)?;
    files::rename(&next_key, &key)?;
    files::rename(&next_certificate, &certificate)
}

/// Replaces `ca.crt` in one step.
pub fn replace_authorities(directory: &Path, pem: &str) -> Result<(), CertsError> {
    let path = directory.join(AUTHORITY_CERTIFICATE_FILE);
    let next = next(&path);
    files::remove(&next)?;
    files::write_public(&next, pem)?;
    files::rename(&next, &path)
}

/// The certificate of an interrupted renewal, if the key has been replaced already.
fn pending_certificate(certificate: &Path, key_pem: &str) -> Result<Option<String>, CertsError> {
    let path = next(certificate);
    let belongs_to_key = |pem: &String| {
        let (summary, key) = (summarize(pem.as_bytes(), &path), KeyPair::from_pem(key_pem));
        summary.is_ok_and(|summary| key.is_ok_and(|key| summary.public_key == key.der_bytes()))
    };
    Ok(files::read_optional(&path)?.filter(belongs_to_key))
}

fn next(path: &Path) -> PathBuf {
    path.with_added_extension("next")
}
