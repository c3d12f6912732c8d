//! A bundle: the three credential files of one node or client.

use std::fmt;
use std::path::Path;

use super::{CertsError, bundle_paths, files, layout};

/// Node or client. Determines the file names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BundleKind {
    /// `node.crt` and `node.key`.
    Node,
    /// `client.crt` and `client.key`.
    Client,
}

impl BundleKind {
    pub(super) fn file_names(self) -> (&'static str, &'static str) {
        match self {
            Self::Node => ("node.crt", "node.key"),
            Self::Client => ("client.crt", "client.key"),
        }
    }
}

/// A certificate, its key and the CA certificate, in PEM form.
#[derive(Clone)]
pub struct Bundle {
    /// Node or client.
    pub kind: BundleKind,
    /// The CA certificate.
    pub authority_pem: String,
    /// The certificate.
    pub certificate_pem: String,
    /// The private key. Never logged: `Debug` leaves it out.
    pub key_pem: String,
}

impl Bundle {
    /// Writes the bundle. Creates `directory` with mode 0700 if absent; the key gets mode 0600.
    ///
    /// Writes nothing if any file exists. The key comes first, so a certificate always has its key.
    pub fn write(&self, directory: &Path) -> Result<(), CertsError> {
        files::create_directory(directory)?;
        let (authority, certificate, key) = bundle_paths(directory, self.kind);
        files::check_absent(&[&authority, &certificate, &key])?;
        files::write_secret(&key, &self.key_pem)?;
        files::write_public(&certificate, &self.certificate_pem)?;
        files::write_public(&authority, &self.authority_pem)
    }

    /// Writes the bundle, replacing any existing one.
    pub fn replace(&self, directory: &Path) -> Result<(), CertsError> {
        let (authority, certificate, key) = bundle_paths(directory, self.kind);
        for path in [authority, certificate, key] {
            files::remove(&path)?;
        }
        self.write(directory)
    }

    /// Reads the bundle of `kind` in `directory`. Without Kelp's file names there, it reads
    /// `tls.crt` and `tls.key`, or `fullchain.pem` and `privkey.pem`.
    pub fn read(directory: &Path, kind: BundleKind) -> Result<Self, CertsError> {
        let (authority, certificate, key) = bundle_paths(directory, kind);
        let authority_pem = files::read_public(&authority)?;
        let (certificate, key) =
            layout::find_pair(directory, &[kind]).unwrap_or((certificate, key));
        let (certificate_pem, key_pem) = layout::read_pair(&certificate, &key)?;
        Ok(Self {
            kind,
            authority_pem,
            certificate_pem,
            key_pem,
        })
    }
}

impl fmt::Debug for Bundle {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Bundle")
            .field("kind", &self.kind)
            .finish_non_exhaustive()
    }
}
