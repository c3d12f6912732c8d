//! Requests about CAs, revocations and the certificates of members.

mod request;

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::join_all;
use kelp_admin::certs::{pem, summarize_der};
use kelp_redis::acl::Action;
use kelp_state::NodeId;
use kelp_state::access::{AccessChange, AccessTable, Authority, Credential, Revocation, SerialId};
use rustls::pki_types::CertificateDer;

use crate::access::{Access, AccessError, Actor};
use crate::replica::certificates::{Certificates, Request};
use crate::security::tls::{Issuer, Snapshot};

pub use request::{CaInfo, CertsInfo, CertsRequest, MemberCertificate, RevokedInfo};

/// A CA's certificate has 1 to 2 KiB. The log format allows 64 KiB.
const CERTIFICATE_BYTES_MAX: usize = 16 << 10;

/// The chain of each member, or why it is not known.
type Chains = Vec<(NodeId, Result<Vec<CertificateDer<'static>>, String>)>;

/// Executes a request. Only `list` and `renew` return anything but empty lists.
pub(super) async fn execute(
    access: &Access,
    actor: Actor,
    request: CertsRequest,
) -> Result<CertsInfo, AccessError> {
    access
        .authorize(actor, |rights| rights.check(Action::Certs))
        .await?;
    let certificates = access.certificates();
    certificates.apply_decisions();
    let session = Session {
        access,
        actor,
        certificates,
        snapshot: certificates.material.snapshot(),
    };
    match request {
        CertsRequest::List => return Ok(session.list().await),
        CertsRequest::Renew { node } => return session.renew(node.map(NodeId::new)).await,
        CertsRequest::Trust { pem } => session.trust(&pem).await?,
        CertsRequest::Distrust { id, force } => session.distrust(&id, force).await?,
        CertsRequest::Revoke {
            serial,
            not_after_ms,
            force,
        } => session.revoke(&serial, not_after_ms, force).await?,
    }
    certificates.apply_decisions();
    Ok(CertsInfo::default())
}

/// One request, with the state in which it began.
struct Session<'a> {
    access: &'a Access,
    actor: Actor,
    certificates: &'a Arc<Certificates>,
    snapshot: Arc<Snapshot>,
}

impl Session<'_> {
    async fn list(&self) -> CertsInfo {
        let chains = self.chains().await.into_iter();
        let snapshot = &self.snapshot;
        let states = [
            ("trusted", &snapshot.issuers),
            ("clients", &snapshot.outside_issuers),
            ("distrusted", &snapshot.distrusted),
        ];
        let cas = states
            .into_iter()
            .flat_map(|(state, issuers)| issuers.iter().map(move |ca| CaInfo::of(ca, state)));
        let revoked = snapshot.decisions.trust.revoked.values();
        CertsInfo {
            cas: cas.collect(),
            members: chains
                .map(|(node, chain)| self.describe(node, chain))
                .collect(),
            revoked: revoked.map(RevokedInfo::of).collect(),
            removed: snapshot
                .decisions
                .removed
                .iter()
                .map(|node| node.get())
                .collect(),
        }
    }

    async fn renew(&self, node: Option<NodeId>) -> Result<CertsInfo, AccessError> {
        let mut nodes = self.certificates.members();
        nodes.retain(|member| node.is_none_or(|node| node == *member));
        if let (Some(node), true) = (node, nodes.is_empty()) {
            return Err(invalid(format!("node {node} is not a member")));
        }
        let whose = node.map_or("all members".to_owned(), |node| format!("node {node}"));
        let description = format!("certs renew {whose}");
        let check = |rights: &kelp_redis::acl::Rights| rights.check(Action::Certs);
        self.access.record(self.actor, check, &description).await?;
        let members = join_all(nodes.into_iter().map(|node| async move {
            let renewed = self.certificates.ask(node, Request::Renew).await;
            self.describe(node, renewed.and_then(|chain| pem::certificates(&chain)))
        }));
        Ok(CertsInfo {
            members: members.await,
            ..CertsInfo::default()
        })
    }

    /// Also records the CAs that only files list, so that a bundle with another `ca.crt` keeps them.
    async fn trust(&self, text: &str) -> Result<(), AccessError> {
        let snapshot = &self.snapshot;
        let mut wanted = Vec::new();
        for certificate in pem::certificates(text).map_err(invalid)? {
            let issuer = Issuer::new(certificate, &snapshot.provider).map_err(invalid)?;
            self.check_new(&issuer)?;
            wanted.push(issuer);
        }
        let mut issuers = snapshot.distrusted.clone();
        issuers.retain(|old| wanted.iter().any(|new| new.is_same(old)));
        for issuer in &[snapshot.issuers.clone(), issuers, wanted].concat() {
            let authority = authority(issuer, true)?;
            if !self.access.table().trust().authorities.contains(&authority) {
                self.set(issuer, authority).await?;
            }
        }
        self.check_all_trust().await
    }

    /// A member that lacks the change would refuse the peers of the new CA, and so never get it.
    async fn check_all_trust(&self) -> Result<(), AccessError> {
        let behind = self.access.nodes_behind(self.certificates.members()).await;
        if behind.is_empty() {
            return Ok(());
        }
        let nodes: Vec<_> = behind.iter().map(|node| format!("node {node}")).collect();
        Err(AccessError::Unconfirmed(format!(
            "the cluster trusts the CA, but {} may not know that yet; repeat this command until it \
             succeeds, before a node gets a certificate of that CA",
            nodes.join(", ")
        )))
    }

    fn check_new(&self, issuer: &Issuer) -> Result<(), AccessError> {
        let summary = &issuer.summary;
        let fault = if !summary.is_ca {
            "is not a CA: give the ca.crt of its directory"
        } else if self.snapshot.is_of_another_cluster(summary) {
            "is the CA of another cluster: `kelp certs init --beside` makes one for this cluster"
        } else if summary.not_after < self.certificates.material.now() {
            "has expired"
        } else {
            return Ok(());
        };
        Err(invalid(format!("{} {fault}", summary.subject)))
    }

    async fn distrust(&self, id: &str, force: bool) -> Result<(), AccessError> {
        let snapshot = &self.snapshot;
        let lists = [
            &snapshot.issuers,
            &snapshot.outside_issuers,
            &snapshot.distrusted,
        ];
        let issuer = lists.into_iter().flatten().find(|issuer| issuer.id() == id);
        let issuer = issuer.ok_or_else(|| {
            invalid(format!(
                "no CA has the id {id}: `kelp certs list` shows them"
            ))
        })?;
        if snapshot.issuers.iter().all(|other| other.is_same(issuer)) {
            return Err(invalid(
                "it is the cluster's only CA: trust another one first",
            ));
        }
        let authority = authority(issuer, false)?;
        if !force {
            let mut decisions = snapshot.decisions.clone();
            Arc::make_mut(&mut decisions.trust)
                .authorities
                .push(authority.clone());
            self.check_unneeded(&snapshot.with_decisions(decisions), true)
                .await?;
        }
        self.set(issuer, authority).await
    }

    async fn revoke(
        &self,
        serial: &str,
        not_after: Option<u64>,
        force: bool,
    ) -> Result<(), AccessError> {
        let serial: Bytes = pem::parse_serial(serial).map_err(invalid)?.into();
        // Two CAs may have issued this number, so a second revocation must not end the first sooner.
        let revoked = &self.snapshot.decisions.trust.revoked;
        let earlier = revoked.get(&SerialId::of(&serial));
        let earlier = earlier.map_or(0, |earlier| earlier.not_after);
        let revocation = Revocation {
            serial,
            not_after: not_after.unwrap_or(u64::MAX).max(earlier),
        };
        if !force {
            let mut decisions = self.snapshot.decisions.clone();
            let revoked = &mut Arc::make_mut(&mut decisions.trust).revoked;
            revoked.insert(SerialId::of(&revocation.serial), revocation.clone());
            // A member that is down must not delay the answer to a stolen key.
            self.check_unneeded(&self.snapshot.with_decisions(decisions), false)
                .await?;
        }
        let description = format!("certs revoke {}", hex::encode(&revocation.serial));
        self.change(&description, AccessChange::Revoke(revocation))
            .await
    }

    /// Refuses a change that would cut off a member or the client that asks for it.
    async fn check_unneeded(&self, after: &Snapshot, needs_all: bool) -> Result<(), AccessError> {
        let material = &self.certificates.material;
        let mut obstacles = Vec::new();
        for (node, chain) in self.chains().await {
            match chain.map(|chain| self.snapshot.verify_node(&chain, material.now())) {
                Ok(Ok(verified)) if after.check(&verified).is_err() => {
                    obstacles.push(format!("node {node} still uses it"));
                }
                Err(error) if needs_all => {
                    obstacles.push(format!("node {node} may still use it ({error})"));
                }
                _ => {}
            }
        }
        if let Credential::Certificate { serial, .. } = self.actor.credential
            && material.would_close(after, serial)
        {
            obstacles.push("this command's own certificate depends on it".to_owned());
        }
        if obstacles.is_empty() {
            return Ok(());
        }
        let obstacles = obstacles.join("; ");
        Err(invalid(format!(
            "{obstacles}: replace those certificates first, or give --force"
        )))
    }

    async fn set(&self, issuer: &Issuer, authority: Authority) -> Result<(), AccessError> {
        let verb = if authority.is_trusted {
            "trust"
        } else {
            "distrust"
        };
        let description = format!("certs {verb} {} ({})", issuer.id(), issuer.summary.subject);
        self.change(&description, AccessChange::SetAuthority(authority))
            .await
    }

    /// The checks hold only if no other client has changed the trust since, so that two of them
    /// cannot distrust the last two CAs.
    async fn change(&self, description: &str, change: AccessChange) -> Result<(), AccessError> {
        let distrusted = |authorities: &[Authority]| {
            authorities
                .iter()
                .filter(|authority| !authority.is_trusted)
                .count()
        };
        let before = distrusted(&self.snapshot.decisions.trust.authorities);
        let derive = |table: &AccessTable| {
            if distrusted(&table.trust().authorities) > before {
                return Err(invalid(
                    "another client has just distrusted a CA: try again",
                ));
            }
            Ok(change.clone())
        };
        let changed = self
            .access
            .change(self.actor, Action::Certs, description, derive);
        changed.await.map(drop)
    }

    async fn chains(&self) -> Chains {
        let members = self.certificates.members().into_iter();
        join_all(members.map(|node| async move { (node, self.certificates.chain_of(node).await) }))
            .await
    }

    fn describe(
        &self,
        node: NodeId,
        chain: Result<Vec<CertificateDer<'_>>, String>,
    ) -> MemberCertificate {
        let mut member = MemberCertificate {
            node: node.get(),
            ..MemberCertificate::default()
        };
        let described = chain.and_then(|chain| {
            let leaf = summarize_der(&chain[0])?;
            member.serial = Some(hex::encode(&leaf.serial_bytes));
            member.not_after_ms = Some(leaf.not_after.get());
            let verified = self
                .snapshot
                .verify_node(&chain, self.certificates.material.now());
            member.ca = Some(verified.map_err(|error| error.to_string())?.issuer.id());
            Ok(())
        });
        member.error = described.err();
        member
    }
}

fn authority(issuer: &Issuer, is_trusted: bool) -> Result<Authority, AccessError> {
    if issuer.certificate.len() > CERTIFICATE_BYTES_MAX {
        return Err(invalid(format!(
            "a CA's certificate has at most {CERTIFICATE_BYTES_MAX} bytes"
        )));
    }
    Ok(Authority {
        certificate: Bytes::copy_from_slice(&issuer.certificate),
        is_trusted,
    })
}

fn invalid(text: impl Into<String>) -> AccessError {
    AccessError::Invalid(text.into())
}
