//! A node's certificate directories, and the checks before changed files are used.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use kelp_admin::certs::layout::{DirectoryFiles, REVOCATION_LIST_FILE};
use kelp_admin::certs::{Authority, Bundle, BundleKind, CertificateSummary, Identity, node_name};
use kelp_admin::lock::lock;
use kelp_seams::Clock;
use tokio::sync::Notify;

use super::contents::{Certified, Contents};
use super::{Snapshot, TlsError, TlsMaterial, default_provider};

/// Where a node's certificates are, and whether it renews them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CertificateFiles {
    /// The node's bundle.
    pub certs: PathBuf,
    /// The bundle of an outside CA for the client, Redis and HTTP ports.
    pub client_certs: Option<PathBuf>,
    /// Whether the node renews its certificate, and writes to `certs`.
    pub renews: bool,
    /// The CA with which this node signs the renewals of members.
    pub renewal_ca: Option<PathBuf>,
}

impl CertificateFiles {
    /// Only the node's bundle.
    pub fn new(certs: impl Into<PathBuf>) -> Self {
        Self {
            certs: certs.into(),
            ..Self::default()
        }
    }

    pub(crate) fn read(&self) -> Result<FileTexts, TlsError> {
        let mut texts = FileTexts::of(DirectoryFiles::read_node(&self.certs)?);
        if let Some(directory) = &self.client_certs {
            texts.outside = DirectoryFiles::read(directory, &[BundleKind::Node])?;
            if texts.outside.authorities.is_none() && texts.outside.pair.is_none() {
                return Err(TlsError::Bundle(format!(
                    "--client-certs: {} has neither tls.crt and tls.key nor ca.crt",
                    directory.display()
                )));
            }
        }
        Ok(texts)
    }
}

/// The texts of both directories.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct FileTexts {
    pub(super) node: DirectoryFiles,
    pub(super) outside: DirectoryFiles,
}

impl FileTexts {
    pub(super) fn of(node: DirectoryFiles) -> Self {
        Self {
            node,
            outside: DirectoryFiles::default(),
        }
    }
}

/// The state of reloads and renewals, which the node's task changes and the metrics read.
#[derive(Default)]
pub(crate) struct Upkeep {
    /// `None` if the material does not follow files.
    pub(crate) files: Option<CertificateFiles>,
    pub(crate) reload_requested: Notify,
    pub(crate) are_files_refused: AtomicBool,
    pub(crate) reloads: Outcomes,
    pub(crate) renewals: Outcomes,
    in_use: Mutex<FileTexts>,
}

/// Counts of successes and failures.
#[derive(Default)]
pub(crate) struct Outcomes([AtomicU64; 2]);

impl Outcomes {
    pub(crate) fn count(&self, is_ok: bool) {
        self.0[usize::from(is_ok)].fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn total(&self, is_ok: bool) -> u64 {
        self.0[usize::from(is_ok)].load(Ordering::Relaxed)
    }
}

impl TlsMaterial {
    /// Reads a node's files. A node that runs with the result uses them again when they change.
    pub fn open(files: CertificateFiles, clock: Arc<dyn Clock>) -> Result<Self, TlsError> {
        let texts = files.read()?;
        let signer = files
            .renewal_ca
            .as_deref()
            .map(Authority::open)
            .transpose()?;
        let upkeep = Upkeep {
            files: Some(files),
            in_use: Mutex::new(texts.clone()),
            ..Upkeep::default()
        };
        let material = Self::new(&texts, upkeep, default_provider(), clock)?;
        let cluster = material.summary().identity.cluster();
        if signer.is_some_and(|signer| Some(signer.cluster()) != cluster) {
            let text = "--renewal-ca: it is the CA of another cluster";
            return Err(TlsError::Bundle(text.to_owned()));
        }
        Ok(material)
    }

    /// Makes the running node compare its files now, and renew its certificate if that is due.
    pub fn request_reload(&self) {
        self.shared.upkeep.reload_requested.notify_one();
    }

    /// Uses the certificate of `bundle` for new handshakes. The trusted CAs do not change.
    ///
    /// # Errors
    /// The certificate is another node's, does not match its key, or fails verification against the
    /// trusted CAs. The current one stays in use.
    pub fn renew(&self, bundle: &Bundle) -> Result<Arc<CertificateSummary>, TlsError> {
        let own = Certified::parse(&bundle.certificate_pem, &bundle.key_pem, "", &self.provider)?;
        self.replace(|current| Contents {
            own,
            ..current.clone()
        })?;
        Ok(self.summary())
    }

    pub(crate) fn upkeep(&self) -> &Upkeep {
        &self.shared.upkeep
    }

    /// Whether these are the texts that are in use.
    pub(crate) fn uses(&self, texts: &FileTexts) -> bool {
        *lock(&self.shared.upkeep.in_use) == *texts
    }

    /// Uses changed files, all or nothing.
    pub(crate) fn reload(&self, texts: FileTexts) -> Result<(), TlsError> {
        let contents = Contents::parse(&texts, &self.provider)?;
        self.replace(|_| contents)?;
        *lock(&self.shared.upkeep.in_use) = texts;
        Ok(())
    }

    /// Checks that the node could still read its files if its `ca.crt` were `authorities`.
    pub(crate) fn check_authorities(&self, authorities: &str) -> Result<(), TlsError> {
        let mut texts = lock(&self.shared.upkeep.in_use).clone();
        texts.node.authorities = Some(authorities.to_owned());
        Contents::parse(&texts, &self.provider).map(drop)
    }

    /// The issuers of the revocation lists whose successor is overdue.
    pub(crate) fn outdated_lists(&self) -> Vec<String> {
        let snapshot = self.snapshot();
        let outdated = snapshot.contents.revocation_lists.outdated(self.now());
        outdated.into_iter().map(str::to_owned).collect()
    }

    fn replace(&self, contents: impl FnOnce(&Contents) -> Contents) -> Result<(), TlsError> {
        let mut open = lock(&self.shared.open);
        let current = self.snapshot();
        let contents = Arc::new(contents(&current.contents));
        let next = Snapshot::new(contents, current.decisions.clone(), &self.provider);
        self.check_own(&current, &next)?;
        self.check_outside(&current, &next)?;
        check_lists(&current.contents, &next.contents)?;
        self.publish(next, &mut open);
        Ok(())
    }

    /// Checks that the peers would accept the node with its next files, and it them.
    fn check_own(&self, current: &Snapshot, next: &Snapshot) -> Result<(), TlsError> {
        let (before, after) = (&current.contents.own.summary, &next.contents.own.summary);
        let Identity::Node(cluster, node) = before.identity else {
            return Err(TlsError::Bundle("it is not that of a node".to_owned()));
        };
        if after.identity != before.identity {
            return Err(TlsError::WrongIdentity {
                expected: node_name(cluster, node),
                found: after.names.join(", "),
            });
        }
        let now = self.now();
        let accepts = |by: &Snapshot, of: &Snapshot| by.verify_node(of.own_chain(), now).is_ok();
        let works = accepts(current, current);
        // A certificate that is unusable already does not hold back a change of the other files.
        if works || next.own_chain() != current.own_chain() {
            next.verify_node(next.own_chain(), now)?;
        }
        if works && !accepts(current, next) && !accepts(next, current) {
            let text = "certificate and ca.crt are of a CA that the cluster does not trust; run \
                        `kelp certs trust` first";
            return Err(TlsError::Bundle(text.to_owned()));
        }
        Ok(())
    }

    /// Checks the dates of a new certificate for the client ports. Its CA is known to clients only.
    fn check_outside(&self, current: &Snapshot, next: &Snapshot) -> Result<(), TlsError> {
        let Some(after) = next.outside_certificate() else {
            return Ok(());
        };
        let before = current.outside_certificate();
        let is_same = before.is_some_and(|before| before.serial == after.serial);
        if is_same || (after.not_before..=after.not_after).contains(&self.now()) {
            return Ok(());
        }
        let text = "--client-certs: the certificate has expired or is not valid yet";
        Err(TlsError::Bundle(text.to_owned()))
    }
}

/// An old copy of a revocation list would admit the certificates that were revoked since.
fn check_lists(current: &Contents, next: &Contents) -> Result<(), TlsError> {
    match next.revocation_lists.older_than(&current.revocation_lists) {
        Some(issuer) => Err(TlsError::Bundle(format!(
            "{REVOCATION_LIST_FILE}: the list of '{issuer}' is older than the one in use"
        ))),
        None => Ok(()),
    }
}
