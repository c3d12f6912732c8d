//! The JSON of requests about certificates, and of their reply. Format: `docs/formats/certificates.md`.

use kelp_state::access::Revocation;
use serde::{Deserialize, Serialize};

use crate::security::tls::Issuer;

/// A request. Each returns a [`CertsInfo`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[non_exhaustive]
pub enum CertsRequest {
    /// Lists everything.
    List,
    /// Makes CAs those of the cluster.
    Trust {
        /// Their certificates.
        pem: String,
    },
    /// Refuses all certificates of a CA.
    Distrust {
        /// As in [`CaInfo`].
        id: String,
        /// Even if a member or the client needs it.
        #[serde(default)]
        force: bool,
    },
    /// Refuses one certificate.
    Revoke {
        /// Its serial number in hexadecimal.
        serial: String,
        /// When it expires, in Unix milliseconds. Without it the entry stays for ever.
        #[serde(default)]
        not_after_ms: Option<u64>,
        /// Even if a member or the client uses it.
        #[serde(default)]
        force: bool,
    },
    /// Makes members renew their certificates now, and lists those members.
    Renew {
        /// One member; absent: all.
        #[serde(default)]
        node: Option<u16>,
    },
}

/// The certificates of a cluster, as the answering node knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CertsInfo {
    /// The CAs in its files and in the replicated state.
    pub cas: Vec<CaInfo>,
    /// What each member presents now.
    pub members: Vec<MemberCertificate>,
    /// The replicated revocations.
    pub revoked: Vec<RevokedInfo>,
    /// The former members, whose certificates count as revoked.
    pub removed: Vec<u16>,
}

/// A CA.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CaInfo {
    /// The first 16 hexadecimal digits of the SHA-256 of its public key.
    pub id: String,
    /// `trusted`, `distrusted`, or `clients` for a CA in `client_certs`.
    pub state: String,
    /// Its subject.
    pub subject: String,
    /// When it expires, in Unix milliseconds.
    pub not_after_ms: u64,
}

impl CaInfo {
    pub(super) fn of(issuer: &Issuer, state: &str) -> Self {
        Self {
            id: issuer.id(),
            state: state.to_owned(),
            subject: issuer.summary.subject.clone(),
            not_after_ms: issuer.summary.not_after.get(),
        }
    }
}

/// The certificate of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MemberCertificate {
    /// The member.
    pub node: u16,
    /// The serial number in hexadecimal.
    pub serial: Option<String>,
    /// When it expires, in Unix milliseconds.
    pub not_after_ms: Option<u64>,
    /// The id of its CA.
    pub ca: Option<String>,
    /// Why it is not known, not accepted, or was not renewed.
    pub error: Option<String>,
}

/// A revoked certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RevokedInfo {
    /// The serial number in hexadecimal.
    pub serial: String,
    /// When it expires, in Unix milliseconds, if that is known.
    pub not_after_ms: Option<u64>,
}

impl RevokedInfo {
    pub(super) fn of(revocation: &Revocation) -> Self {
        Self {
            serial: hex::encode(&revocation.serial),
            not_after_ms: Some(revocation.not_after).filter(|time| *time != u64::MAX),
        }
    }
}
