//! The cluster's certificate authority (CA), which issues node and client certificates.
//!
//! The cluster id is in the subject of each of the cluster's CAs (`CN=kelp <hex>`) and in every
//! leaf's name: `n<id>.<hex>.kelp.internal` for a node, `u.<name>.<hex>.kelp.internal` for a
//! client. So a foreign certificate fails by both signature and name. `kelp certs` and `kelp dev`
//! call this module. A running node reads a CA key only if it is to sign renewals.
//!
//! Secret keys come from the cryptographic library's own generator; the cluster id and serial
//! numbers come from the [`Rng`] seam. Files are described in `docs/reference/access.md`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use kelp_seams::{Clock, Rng, WallMillis};
use kelp_state::{ClusterId, NodeId};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PublicKeyData, SanType, SerialNumber,
};

mod bundle;
mod error;
pub mod expiry;
mod files;
pub mod layout;
mod names;
pub mod pem;
mod public_key;
pub mod revocation_lists;
mod summary;
#[cfg(test)]
mod tests;

pub use bundle::{Bundle, BundleKind};
pub use error::CertsError;
pub use files::read_public;
pub use names::is_internal_name;
pub use names::{Identity, client_name, node_name};
pub use summary::summarize;
pub use summary::summarize_der;
pub use summary::{CertificateSummary, describe};

/// Lifetime of a CA. Replacing it affects every host, so it outlives the hardware.
pub const AUTHORITY_LIFETIME: Duration = Duration::from_hours(24 * 365 * 20);

/// Default lifetime of a leaf certificate. Leaves a margin for yearly rotation.
pub const LEAF_LIFETIME: Duration = Duration::from_hours(24 * 365 * 2);

/// The hosts that the certificate of every node has.
const LOCAL_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// Certificates are backdated for hosts whose clock is days behind, such as without a battery.
const BACKDATING: Duration = Duration::from_hours(24 * 7);

/// Bytes of a serial number. RFC 5280 allows 20; 16 random bytes never collide in practice.
const SERIAL_BYTES: usize = 16;

/// File name of the CA certificate, both beside its key and in every bundle.
pub const AUTHORITY_CERTIFICATE_FILE: &str = "ca.crt";

/// File name of the CA key. It exists only in the CA's directory.
pub const AUTHORITY_KEY_FILE: &str = "ca.key";

/// The cluster's other CAs, in the directory of a second CA. Its bundles trust them too.
pub(crate) const PREVIOUS_AUTHORITIES_FILE: &str = "previous.crt";

/// The CA of one cluster.
///
/// Invariants:
/// - The key belongs to the certificate. Test: `authority_with_the_key_of_another_is_refused`.
/// - `cluster` is the id written in it. Test: `authority_on_disk_is_the_one_that_was_made`.
pub struct Authority {
    cluster: ClusterId,
    certificate_pem: String,
    /// The other CAs for the `ca.crt` of its bundles.
    previous_pem: String,
    issuer: Issuer<'static, KeyPair>,
}

/// The parameters of a node certificate.
#[derive(Clone, Debug)]
pub struct NodeRequest {
    /// The id that the certificate grants.
    pub node: NodeId,
    /// More names of the host for clients that verify them: DNS names or IP addresses.
    pub hosts: Vec<String>,
    /// How long the certificate is valid.
    pub lifetime: Duration,
}

impl NodeRequest {
    /// A request for `node` that includes the loopback names, for clients on the same host.
    pub fn local(node: NodeId) -> Self {
        Self {
            node,
            hosts: LOCAL_HOSTS.map(str::to_owned).to_vec(),
            lifetime: LEAF_LIFETIME,
        }
    }
}

/// Creates a CA with a new cluster id in `directory`, which is created if absent.
///
/// Refuses to overwrite an existing CA: that would orphan every certificate it issued.
pub fn init_authority(
    directory: &Path,
    clock: &dyn Clock,
    rng: &dyn Rng,
) -> Result<Authority, CertsError> {
    let authority = Authority::generate(random_cluster(rng), clock, rng)?;
    authority.write(directory)?;
    Ok(authority)
}

/// The id of a new cluster.
pub fn random_cluster(rng: &dyn Rng) -> ClusterId {
    let mut cluster = [0; 16];
    rng.fill(&mut cluster);
    ClusterId::new(cluster)
}

impl Authority {
    /// Generates a CA for `cluster` in memory.
    pub fn generate(
        cluster: ClusterId,
        clock: &dyn Clock,
        rng: &dyn Rng,
    ) -> Result<Self, CertsError> {
        Self::generate_for(cluster, AUTHORITY_LIFETIME, clock, rng)
    }

    /// Like [`Authority::generate`], valid for `lifetime`.
    pub fn generate_for(
        cluster: ClusterId,
        lifetime: Duration,
        clock: &dyn Clock,
        rng: &dyn Rng,
    ) -> Result<Self, CertsError> {
        let key = generate_key()?;
        let mut params = authority_params(cluster);
        set_validity(&mut params, clock.wall(), lifetime);
        params.serial_number = Some(random_serial(rng));
        let certificate_pem = params.self_signed(&key)?.pem();
        Ok(Self {
            cluster,
            certificate_pem,
            previous_pem: String::new(),
            issuer: Issuer::new(params, key),
        })
    }

    /// Makes this a second CA: its bundles also trust the CAs in `previous_pem`.
    #[must_use]
    pub fn beside(self, previous_pem: &str) -> Self {
        Self {
            previous_pem: previous_pem.to_owned(),
            ..self
        }
    }

    /// Writes the CA to `directory`, which is created if absent. Writes nothing if a file exists.
    pub fn write(&self, directory: &Path) -> Result<(), CertsError> {
        files::create_directory(directory)?;
        let key = directory.join(AUTHORITY_KEY_FILE);
        let certificate = directory.join(AUTHORITY_CERTIFICATE_FILE);
        let previous = directory.join(PREVIOUS_AUTHORITIES_FILE);
        files::check_absent(&[&key, &certificate, &previous])?;
        files::write_secret(&key, &self.issuer.key().serialize_pem())?;
        if !self.previous_pem.is_empty() {
            files::write_public(&previous, &self.previous_pem)?;
        }
        files::write_public(&certificate, &self.certificate_pem)
    }

    /// Opens the CA in `directory` and checks that its key matches its certificate.
    pub fn open(directory: &Path) -> Result<Self, CertsError> {
        let certificate_path = directory.join(AUTHORITY_CERTIFICATE_FILE);
        let key_path = directory.join(AUTHORITY_KEY_FILE);
        let certificate_pem = read_public(&certificate_path)?;
        let key_pem = files::read_key(&key_path)?;
        let key = KeyPair::from_pem(&key_pem).map_err(|source| CertsError::Malformed {
            path: key_path.clone(),
            reason: source.to_string(),
        })?;
        let summary = summarize(certificate_pem.as_bytes(), &certificate_path)?;
        let Identity::Authority(cluster) = summary.identity else {
            return Err(CertsError::NotAuthority {
                path: certificate_path,
            });
        };
        if summary.public_key != key.der_bytes() {
            return Err(CertsError::KeyMismatch { path: key_path });
        }
        let previous = files::read_optional(&directory.join(PREVIOUS_AUTHORITIES_FILE))?;
        Ok(Self {
            cluster,
            certificate_pem,
            previous_pem: previous.unwrap_or_default(),
            issuer: Issuer::new(authority_params(cluster), key),
        })
    }

    /// The cluster of this CA.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The CA certificate in PEM form.
    pub fn certificate_pem(&self) -> &str {
        &self.certificate_pem
    }

    /// Issues the certificate of `request.node`.
    pub fn issue_node(
        &self,
        request: &NodeRequest,
        clock: &dyn Clock,
        rng: &dyn Rng,
    ) -> Result<Bundle, CertsError> {
        let leaf = Leaf::node(self.cluster, request)?;
        self.issue(BundleKind::Node, leaf, request.lifetime, clock, rng)
    }

    /// Certifies the public key of a node, which keeps the private key. Both texts are PEM.
    pub fn sign_node(
        &self,
        request: &NodeRequest,
        public_key_pem: &str,
        clock: &dyn Clock,
        rng: &dyn Rng,
    ) -> Result<String, CertsError> {
        let key = public_key::PublicKey::from_pem(public_key_pem)?;
        let leaf = Leaf::node(self.cluster, request)?;
        self.sign(leaf, &key, request.lifetime, clock, rng)
    }

    /// Issues a client certificate for `name`, a single DNS label: `[a-z0-9-]`, at most 63
    /// characters.
    pub fn issue_client(
        &self,
        name: &str,
        lifetime: Duration,
        clock: &dyn Clock,
        rng: &dyn Rng,
    ) -> Result<Bundle, CertsError> {
        let name = client_name(self.cluster, name)?;
        let sans = vec![names::dns_san(&name)?];
        let usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        let leaf = Leaf { name, sans, usages };
        self.issue(BundleKind::Client, leaf, lifetime, clock, rng)
    }

    fn issue(
        &self,
        kind: BundleKind,
        leaf: Leaf,
        lifetime: Duration,
        clock: &dyn Clock,
        rng: &dyn Rng,
    ) -> Result<Bundle, CertsError> {
        let key = generate_key()?;
        Ok(Bundle {
            kind,
            authority_pem: pem::repaired(&format!("{}{}", self.certificate_pem, self.previous_pem)),
            certificate_pem: self.sign(leaf, &key, lifetime, clock, rng)?,
            key_pem: key.serialize_pem(),
        })
    }

    fn sign(
        &self,
        leaf: Leaf,
        key: &impl PublicKeyData,
        lifetime: Duration,
        clock: &dyn Clock,
        rng: &dyn Rng,
    ) -> Result<String, CertsError> {
        let mut params = CertificateParams::default();
        params.distinguished_name = common_name(leaf.name);
        params.subject_alt_names = leaf.sans;
        params.extended_key_usages = leaf.usages;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.serial_number = Some(random_serial(rng));
        set_validity(&mut params, clock.wall(), lifetime);
        Ok(params.signed_by(key, &self.issuer)?.pem())
    }
}

pub fn generate_key() -> Result<KeyPair, CertsError> {
    Ok(KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?)
}

/// The parts of a leaf that differ between nodes and clients.
struct Leaf {
    name: String,
    sans: Vec<SanType>,
    usages: Vec<ExtendedKeyUsagePurpose>,
}

impl Leaf {
    fn node(cluster: ClusterId, request: &NodeRequest) -> Result<Self, CertsError> {
        let name = node_name(cluster, request.node);
        let mut sans = vec![names::dns_san(&name)?];
        for host in &request.hosts {
            sans.push(names::host_san(host)?);
        }
        let usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        Ok(Self { name, sans, usages })
    }
}

/// The parameters depend only on the cluster id, so a reopened CA signs identically.
fn authority_params(cluster: ClusterId) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = common_name(names::authority_subject(cluster));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

/// A subject with only a common name, truncated to the X.520 limit of 64 characters. That is safe
/// because identity comes from the subject alternative name.
fn common_name(mut name: String) -> DistinguishedName {
    name.truncate(64);
    let mut subject = DistinguishedName::new();
    subject.push(DnType::CommonName, name);
    subject
}

fn set_validity(params: &mut CertificateParams, now: WallMillis, lifetime: Duration) {
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    let now = Duration::from_secs(now.get() / 1000);
    params.not_before = epoch + now.saturating_sub(BACKDATING);
    params.not_after = epoch + now.saturating_add(lifetime);
}

fn random_serial(rng: &dyn Rng) -> SerialNumber {
    let mut serial = [0; SERIAL_BYTES];
    rng.fill(&mut serial);
    // A serial number is a positive integer: the sign bit stays clear, and the first byte is never
    // zero.
    serial[0] = (serial[0] & 0x7f) | 0x40;
    SerialNumber::from_slice(&serial)
}

/// The paths of a bundle's CA certificate, certificate and key.
pub(crate) fn bundle_paths(directory: &Path, kind: BundleKind) -> (PathBuf, PathBuf, PathBuf) {
    let (certificate, key) = kind.file_names();
    (
        directory.join(AUTHORITY_CERTIFICATE_FILE),
        directory.join(certificate),
        directory.join(key),
    )
}
