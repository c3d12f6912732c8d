//! Why a certificate could not be made or read.

use std::io;
use std::path::PathBuf;

/// An error with certificate files or requests.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CertsError {
    /// The file exists; certificates and keys are never overwritten.
    #[error("{path} exists already and is not overwritten")]
    Exists {
        /// The existing file.
        path: PathBuf,
    },
    /// An I/O error.
    #[error("cannot use {path}")]
    Io {
        /// The file or folder.
        path: PathBuf,
        /// The OS error.
        source: io::Error,
    },
    /// The file cannot be parsed.
    #[error("{path} is malformed: {reason}")]
    Malformed {
        /// The file.
        path: PathBuf,
        /// The parse error.
        reason: String,
    },
    /// The permissions of the private key are too open.
    #[error("private key {path} has mode {mode:03o}; others must have no access (chmod 600)")]
    KeyExposed {
        /// The key file.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// The key is not the one that the certificate was made for.
    #[error("private key {path} does not belong to the certificate beside it")]
    KeyMismatch {
        /// The key file.
        path: PathBuf,
    },
    /// The certificate is not a Kelp CA.
    #[error("{path} is not the certificate of a Kelp CA")]
    NotAuthority {
        /// The certificate file.
        path: PathBuf,
    },
    /// A client or host name that no certificate may carry.
    #[error("name {name:?} is refused: {reason}")]
    BadName {
        /// The name as given.
        name: String,
        /// The rule that it breaks.
        reason: &'static str,
    },
    /// The cryptographic library failed.
    #[error("cannot make the certificate")]
    Generate(#[from] rcgen::Error),
}
