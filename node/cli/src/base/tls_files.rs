//! Loads the CA certificate, the client certificate and the key that a command is given.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use kelp_admin::certs::pem;
use kelp_client::Tls;
use kelp_command::{Exit, Failure, files};
use kelp_seams::SystemClock;
use kelp_server::security::tls::bundle_tls;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};

/// Far above any certificate or key.
const PEM_BYTES_MAX: u64 = 1 << 20;

#[derive(Default)]
pub(super) struct TlsFiles {
    pub(super) ca: Option<PathBuf>,
    pub(super) cert: Option<PathBuf>,
    pub(super) key: Option<PathBuf>,
    /// Their directory, if all three are those of one bundle.
    pub(super) bundle: Option<PathBuf>,
}

impl TlsFiles {
    /// The files of a client's bundle, a node's, or one that cert-manager wrote.
    pub(super) fn of_bundle(directory: &Path) -> Result<Self, Failure> {
        let names = files::list(directory);
        let names = names.map_err(|error| Failure::file(Exit::Usage, directory, &error))?;
        let mut stems = ["client", "node", "tls"].into_iter();
        let Some(stem) = stems.find(|stem| names.contains(&format!("{stem}.crt"))) else {
            let failure = Failure::unusable(directory, "no client.crt, node.crt or tls.crt in it");
            return Err(failure.hint("`kelp certs issue` writes a bundle"));
        };
        Ok(Self {
            ca: Some(directory.join("ca.crt")),
            cert: Some(directory.join(format!("{stem}.crt"))),
            key: Some(directory.join(format!("{stem}.key"))),
            bundle: Some(directory.to_owned()),
        })
    }

    pub(super) fn or(self, other: Self) -> Self {
        let has_own = self.ca.is_some() || self.cert.is_some() || self.key.is_some();
        Self {
            bundle: if has_own { self.bundle } else { other.bundle },
            ca: self.ca.or(other.ca),
            cert: self.cert.or(other.cert),
            key: self.key.or(other.key),
        }
    }

    pub(super) fn load(self) -> Result<Option<Tls>, Failure> {
        if let Some(directory) = self.bundle {
            let tls = bundle_tls(&directory, Arc::new(SystemClock::new()));
            return tls
                .map(Some)
                .map_err(|error| Failure::caused(Exit::Usage, &error));
        }
        let identity = match (self.cert, self.key) {
            (None, None) => None,
            (Some(cert), Some(key)) => Some((cert, key)),
            _ => return Err(Failure::usage("give --cert and --key together or neither")),
        };
        let Some(ca) = self.ca else {
            return match identity {
                None => Ok(None),
                Some(_) => Err(Failure::usage(
                    "--cert needs --ca: the certificate of the cluster's CA, ca.crt in every bundle",
                )),
            };
        };
        let mut roots = RootCertStore::empty();
        for certificate in read_certificates(&ca)? {
            roots
                .add(certificate)
                .map_err(|error| Failure::unusable(&ca, error))?;
        }
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let builder = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(|error| Failure::unusable(&ca, error))?
            .with_root_certificates(roots);
        let config = match identity {
            None => builder.with_no_client_auth(),
            Some((cert, key)) => builder
                .with_client_auth_cert(read_certificates(&cert)?, read_key(&key)?)
                .map_err(|error| Failure::unusable(&cert, error))?,
        };
        Ok(Some(Tls {
            config: Arc::new(config),
            server_name: None,
        }))
    }
}

fn read_pem(path: &Path) -> Result<Vec<u8>, Failure> {
    let bytes = files::read(path, PEM_BYTES_MAX);
    let bytes = bytes.map_err(|error| Failure::file(Exit::Usage, path, &error))?;
    Ok(pem::repaired(&String::from_utf8_lossy(&bytes)).into_bytes())
}

pub(crate) fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, Failure> {
    let certificates: Vec<_> = CertificateDer::pem_slice_iter(&read_pem(path)?)
        .collect::<Result<_, _>>()
        .map_err(|error| Failure::unusable(path, error))?;
    if certificates.is_empty() {
        return Err(Failure::unusable(path, "no certificate in it"));
    }
    Ok(certificates)
}

pub(crate) fn read_key(path: &Path) -> Result<PrivateKeyDer<'static>, Failure> {
    PrivateKeyDer::from_pem_slice(&read_pem(path)?).map_err(|error| Failure::unusable(path, error))
}
