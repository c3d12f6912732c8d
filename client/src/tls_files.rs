//! TLS from a directory of certificate files, which are read again for each new connection.
//!
//! A program that runs for months so uses a renewed certificate or a new CA without a restart.

use std::fmt::{self, Display};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use kelp_seams::{Clock, SystemClock};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ResolvesClientCert, Resumption, WebPkiServerVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::sign::CertifiedKey;
use rustls::time_provider::TimeProvider;
use rustls::{ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use crate::Tls;

/// The certificate and key files of `kelp certs issue` and of cert-manager, without extension.
const PAIR_NAMES: [&str; 3] = ["client", "tls", "node"];

/// Far above any list of CAs.
const FILE_BYTES_MAX: u64 = 1 << 20;

impl Tls {
    /// TLS 1.3 with the CAs in `ca.crt` of `directory`, and with the client certificate in
    /// `client.crt` and `client.key`, or `tls.crt` and `tls.key`, if there is one.
    ///
    /// Each new connection reads the files again. While they are unusable, such as in the middle of
    /// their replacement, it uses the last usable ones and logs a warning.
    ///
    /// # Errors
    /// The files are unusable now. The error names the file.
    pub fn from_directory(directory: impl AsRef<Path>) -> io::Result<Self> {
        Self::from_directory_with_clock(directory, Arc::new(SystemClock::new()))
    }

    /// Like [`Tls::from_directory`], with the clock by which certificates expire.
    pub fn from_directory_with_clock(
        directory: impl AsRef<Path>,
        clock: Arc<dyn Clock>,
    ) -> io::Result<Self> {
        let directory = directory.as_ref().to_owned();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let files = Arc::new(Files {
            last: Mutex::new(Contents::read(&directory, &provider)?),
            directory,
            provider: Arc::clone(&provider),
            clock,
        });
        let mut config = ClientConfig::builder_with_details(provider, Arc::clone(&files) as _)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(io::Error::other)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::clone(&files) as _)
            .with_client_cert_resolver(files);
        config.resumption = Resumption::disabled();
        Ok(Self {
            config: Arc::new(config),
            server_name: None,
        })
    }
}

struct Files {
    directory: PathBuf,
    provider: Arc<CryptoProvider>,
    clock: Arc<dyn Clock>,
    last: Mutex<Contents>,
}

#[derive(Clone)]
struct Contents {
    verifier: Arc<WebPkiServerVerifier>,
    own: Option<Arc<CertifiedKey>>,
}

impl Files {
    fn last(&self) -> Contents {
        let last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        last.clone()
    }

    fn reload(&self) {
        match Contents::read(&self.directory, &self.provider) {
            Ok(contents) if contents.own.is_none() && self.last().own.is_some() => {
                tracing::warn!("the client certificate is gone; using the last one");
            }
            Ok(contents) => *self.last.lock().unwrap_or_else(PoisonError::into_inner) = contents,
            Err(error) => {
                tracing::warn!(%error, "cannot use the certificates; using the last ones");
            }
        }
    }
}

impl Contents {
    fn read(directory: &Path, provider: &Arc<CryptoProvider>) -> io::Result<Self> {
        let path = directory.join("ca.crt");
        let mut roots = RootCertStore::empty();
        for certificate in read_certificates(&path)? {
            let added = roots.add(certificate);
            added.map_err(|error| unusable(&path, error))?;
        }
        let verifier =
            WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(provider));
        Ok(Self {
            verifier: verifier.build().map_err(|error| unusable(&path, error))?,
            own: read_pair(directory, provider)?.map(Arc::new),
        })
    }
}

fn read_pair(directory: &Path, provider: &CryptoProvider) -> io::Result<Option<CertifiedKey>> {
    for name in PAIR_NAMES {
        let chain = match read_certificates(&directory.join(format!("{name}.crt"))) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            chain => chain?,
        };
        let path = directory.join(format!("{name}.key"));
        // The parser's error may quote a line of the key.
        let key = PrivateKeyDer::from_pem_slice(read(&path)?.as_bytes())
            .map_err(|_| unusable(&path, "no private key without a passphrase in it"))?;
        let pair = CertifiedKey::from_der(chain, key, provider);
        return pair.map(Some).map_err(|error| unusable(&path, error));
    }
    Ok(None)
}

fn read_certificates(path: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    let text = read(path)?;
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    match found {
        Ok(found) if found.is_empty() => Err(unusable(path, "no certificate in it")),
        found => found.map_err(|error| unusable(path, error)),
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "the program's own files, which no simulation uses"
)]
fn read(path: &Path) -> io::Result<String> {
    let named = |error: io::Error| io::Error::new(error.kind(), unusable(path, error));
    let mut file = std::fs::File::open(path)
        .map_err(named)?
        .take(FILE_BYTES_MAX + 1);
    let mut text = String::new();
    file.read_to_string(&mut text).map_err(named)?;
    if file.limit() == 0 {
        return Err(unusable(path, format!("more than {FILE_BYTES_MAX} bytes")));
    }
    // A byte order mark, or a missing newline between two certificates, would hide one of them.
    let text = text.replace('\u{feff}', "");
    Ok(text.replace("----------BEGIN", "-----\n-----BEGIN"))
}

fn unusable(path: &Path, reason: impl Display) -> io::Error {
    let text = format!("{}: {reason}", path.display());
    io::Error::new(io::ErrorKind::InvalidData, text)
}

impl fmt::Debug for Files {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", self.directory.display())
    }
}

impl TimeProvider for Files {
    fn current_time(&self) -> Option<UnixTime> {
        let since_epoch = Duration::from_millis(self.clock.wall().get());
        Some(UnixTime::since_unix_epoch(since_epoch))
    }
}

impl ResolvesClientCert for Files {
    /// A node always asks, and before it shows its own certificate, so the CAs are new by then too.
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.reload();
        self.last().own
    }

    fn has_certs(&self) -> bool {
        self.last().own.is_some()
    }
}

impl ServerCertVerifier for Files {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verifier = self.last().verifier;
        verifier.verify_server_cert(leaf, intermediates, name, ocsp_response, now)
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(rustls::PeerIncompatible::Tls12NotOffered.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let verifier = self.last().verifier;
        verifier.verify_tls13_signature(message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.last().verifier.supported_verify_schemes()
    }
}
