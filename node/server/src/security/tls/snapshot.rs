//! What a node presents and accepts at one time: its files combined with the cluster's decisions.
//!
//! The CAs of the cluster are those of `ca.crt`, plus the trusted ones, minus the distrusted ones.
//! Only they give a certificate an identity in the cluster. Outside CAs count on client ports only.

use std::collections::BTreeSet;
use std::sync::Arc;

use kelp_admin::certs::expiry::Expiry;
use kelp_admin::certs::{CertificateSummary, Identity, summarize_der};
use kelp_seams::WallMillis;
use kelp_state::NodeId;
use kelp_state::access::{SerialId, Trust};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, Error};

use super::contents::Contents;
use super::issuer::{self, Chain, Issuer, Side};
use super::unix_time;

/// The replicated state that bears on certificates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Decisions {
    pub(crate) trust: Arc<Trust>,
    /// The former members.
    pub(crate) removed: BTreeSet<NodeId>,
    /// Those of them whose open client connections still wait for the answer to their removal.
    pub(crate) just_removed: BTreeSet<NodeId>,
}

/// The other end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Party {
    /// It has dialled a client, Redis or HTTP port.
    Client,
    /// A node. A removed one is accepted, so that it can learn of its removal.
    Node(Side),
}

/// A chain that a snapshot has accepted.
#[derive(Debug)]
pub(crate) struct Verified {
    pub(crate) leaf: CertificateSummary,
    /// `Foreign` unless a CA of the cluster has issued it with a name of this cluster.
    pub(crate) identity: Identity,
    pub(crate) issuer: Arc<Issuer>,
    intermediates: Vec<CertificateSummary>,
    is_of_cluster: bool,
    party: Party,
}

impl Verified {
    /// The node whose certificate was shown on a client port.
    fn node_as_client(&self) -> Option<NodeId> {
        match (self.party, &self.identity) {
            (Party::Client, Identity::Node(_, node)) => Some(*node),
            _ => None,
        }
    }
}

/// The immutable state that a handshake uses.
#[derive(Debug)]
pub(crate) struct Snapshot {
    pub(super) contents: Arc<Contents>,
    pub(crate) decisions: Decisions,
    /// The CAs of the cluster, one for each key, those that expire last first.
    pub(crate) issuers: Vec<Arc<Issuer>>,
    /// The outside CAs of clients.
    pub(crate) outside_issuers: Vec<Arc<Issuer>>,
    pub(crate) distrusted: Vec<Arc<Issuer>>,
    /// When the node's certificate or a CA above it expires.
    pub(crate) expiry: Expiry,
    pub(crate) provider: Arc<CryptoProvider>,
}

impl Snapshot {
    pub(super) fn new(
        contents: Arc<Contents>,
        decisions: Decisions,
        provider: &Arc<CryptoProvider>,
    ) -> Self {
        let cluster = contents.own.summary.identity.cluster();
        let (mut trusted, mut distrusted) = (contents.listed.clone(), Vec::new());
        for decided in &decisions.trust.authorities {
            match Issuer::new(decided.certificate.to_vec().into(), provider) {
                Ok(issuer) if !decided.is_trusted => distrusted.push(issuer),
                // A restored backup may name the CAs of the cluster that it was taken from.
                Ok(issuer) if is_of_another(&issuer.summary, &contents) => {
                    tracing::debug!(?cluster, "ignoring the CA of another cluster");
                }
                Ok(issuer) => trusted.push(issuer),
                Err(error) => tracing::error!(error, "cannot read a replicated CA"),
            }
        }
        let issuers = effective(trusted, &distrusted);
        Self {
            outside_issuers: effective(contents.outside_listed.clone(), &distrusted),
            expiry: first_expiry(&contents, &issuers),
            contents,
            decisions,
            issuers,
            distrusted,
            provider: Arc::clone(provider),
        }
    }

    /// The snapshot of the same files after other decisions.
    pub(crate) fn with_decisions(&self, decisions: Decisions) -> Self {
        Self::new(Arc::clone(&self.contents), decisions, &self.provider)
    }

    /// The node's certificate and its intermediates.
    pub(crate) fn own_chain(&self) -> &[CertificateDer<'static>] {
        &self.contents.own.key.cert
    }

    /// The certificate of an outside CA that the client ports present.
    pub(crate) fn outside_certificate(&self) -> Option<&CertificateSummary> {
        self.contents
            .outside
            .as_ref()
            .map(|outside| &*outside.summary)
    }

    /// Whether `ca.crt` lists exactly the CAs of the cluster.
    pub(crate) fn lists_all_issuers(&self) -> bool {
        let listed = &self.contents.listed;
        listed.len() == self.issuers.len()
            && self.issuers.iter().all(|issuer| contains(listed, issuer))
    }

    /// Whether a certificate names another cluster than the node's.
    pub(crate) fn is_of_another_cluster(&self, certificate: &CertificateSummary) -> bool {
        is_of_another(certificate, &self.contents)
    }

    /// Verifies a node's chain for both sides of a peer link.
    pub(crate) fn verify_node(
        &self,
        chain: &[CertificateDer<'_>],
        now: WallMillis,
    ) -> Result<Verified, Error> {
        let (chain, now) = (Chain::of(chain)?, unix_time(now));
        self.verify(chain, Party::Node(Side::Client), now)?;
        self.verify(chain, Party::Node(Side::Server), now)
    }

    /// The CAs that may issue the certificate of `party`.
    pub(super) fn issuers_for(&self, party: Party) -> impl Iterator<Item = &Arc<Issuer>> {
        let outside = self.outside_issuers.iter();
        let outside = outside.filter(move |_| party == Party::Client);
        self.issuers.iter().chain(outside)
    }

    pub(super) fn verify(
        &self,
        chain: Chain<'_>,
        party: Party,
        now: UnixTime,
    ) -> Result<Verified, Error> {
        let side = match party {
            Party::Client => Side::Client,
            Party::Node(side) => side,
        };
        let issuer = issuer::find(self.issuers_for(party), chain, side, now)?;
        let summarize = |der| summarize_der(der).map_err(|_| CertificateError::BadEncoding);
        let leaf = summarize(chain.leaf)?;
        let intermediates = chain.intermediates.iter().map(summarize);
        let is_of_cluster = self.issuers.iter().any(|own| Arc::ptr_eq(own, issuer));
        let identity = if is_of_cluster && !self.is_of_another_cluster(&leaf) {
            leaf.identity.clone()
        } else {
            Identity::Foreign
        };
        let verified = Verified {
            leaf,
            identity,
            issuer: Arc::clone(issuer),
            intermediates: intermediates.collect::<Result<_, _>>()?,
            is_of_cluster,
            party,
        };
        self.check(&verified)?;
        if verified
            .node_as_client()
            .is_some_and(|node| self.decisions.removed.contains(&node))
        {
            return Err(CertificateError::Revoked.into());
        }
        Ok(verified)
    }

    /// Whether a chain that an earlier snapshot has verified is still trusted. Dates do not count.
    pub(crate) fn check(&self, verified: &Verified) -> Result<(), CertificateError> {
        let issuers = if verified.is_of_cluster {
            &self.issuers
        } else {
            &self.outside_issuers
        };
        let is_distrusted = |certificate: &CertificateSummary| {
            let mut distrusted = self.distrusted.iter();
            distrusted.any(|issuer| issuer.summary.public_key == certificate.public_key)
        };
        if !contains(issuers, &verified.issuer) || verified.intermediates.iter().any(is_distrusted)
        {
            return Err(CertificateError::UnknownIssuer);
        }
        let serial = SerialId::of(&verified.leaf.serial_bytes);
        let ends = [&verified.leaf, &verified.issuer.summary];
        let mut chain = verified.intermediates.iter().chain(ends);
        let is_removed = verified.node_as_client().is_some_and(|node| {
            self.decisions.removed.contains(&node) && !self.decisions.just_removed.contains(&node)
        });
        if is_removed
            || self.decisions.trust.revoked.contains_key(&serial)
            || chain.any(|certificate| self.contents.revocation_lists.contains(certificate))
        {
            return Err(CertificateError::Revoked);
        }
        Ok(())
    }
}

fn is_of_another(certificate: &CertificateSummary, contents: &Contents) -> bool {
    let own = contents.own.summary.identity.cluster();
    let named = certificate.identity.cluster();
    named.is_some() && named != own
}

fn contains(issuers: &[Arc<Issuer>], issuer: &Issuer) -> bool {
    issuers.iter().any(|known| known.is_same(issuer))
}

fn effective(mut trusted: Vec<Arc<Issuer>>, distrusted: &[Arc<Issuer>]) -> Vec<Arc<Issuer>> {
    trusted.sort_by_key(|issuer| std::cmp::Reverse(issuer.summary.not_after));
    let mut issuers = Vec::new();
    for issuer in trusted {
        if !contains(distrusted, &issuer) && !contains(&issuers, &issuer) {
            issuers.push(issuer);
        }
    }
    issuers
}

/// The earliest expiry in the node's chain, and of the CA that has issued it.
fn first_expiry(contents: &Contents, issuers: &[Arc<Issuer>]) -> Expiry {
    let own = &contents.own;
    let summaries = own
        .key
        .cert
        .iter()
        .filter_map(|der| summarize_der(der).ok());
    let ends = summaries.map(|summary| Expiry::of(&summary));
    let end = ends.fold(Expiry::of(&own.summary), Ord::min);
    let has_issued = |issuer: &&Arc<Issuer>| {
        Chain::of(&own.key.cert)
            .and_then(|chain| issuer.verify(chain, Side::Server, unix_time(end.not_after)))
            .is_ok()
    };
    let issuer = issuers.iter().find(has_issued);
    issuer.map_or(end, |issuer| end.min(Expiry::of(&issuer.summary)))
}
