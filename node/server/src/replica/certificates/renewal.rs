//! A node's renewal of its own certificate, and the member that signs it.
//!
//! The node generates a key and sends only the public half. The signer certifies the node id that
//! the peer link has authenticated, with the host names of that node's current certificate.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kelp_admin::certs::{
    Authority, Identity, NodeRequest, generate_key, is_internal_name, layout, pem, summarize_der,
};
use kelp_seams::WallMillis;
use kelp_state::NodeId;
use rcgen::{KeyPair, PublicKeyData};

use super::{Certificates, Request, explain};
use crate::security::tls::CertificateFiles;

/// The lifetime of a renewed certificate. It limits the use of a stolen key.
const LIFETIME: Duration = Duration::from_hours(24 * 90);

/// A certificate is renewed this long before it expires, which leaves time to repair a signer.
const RENEW_BEFORE: Duration = Duration::from_hours(24 * 30);

impl Certificates {
    pub(super) fn is_renewal_due(&self) -> bool {
        self.is_due(self.material.not_after())
    }

    fn is_due(&self, not_after: WallMillis) -> bool {
        let left = not_after.get().saturating_sub(self.material.now().get());
        Duration::from_millis(left) <= RENEW_BEFORE
    }

    /// Replaces the node's key and certificate, in its files and in new handshakes.
    pub(super) async fn renew(self: &Arc<Self>) -> Result<(), String> {
        let upkeep = self.material.upkeep();
        let files = upkeep.files.clone().filter(|files| files.renews);
        let files = files.ok_or("it runs without --renew-certs")?;
        let renewed = self.try_renewal(files).await;
        upkeep.renewals.count(renewed.is_ok());
        match &renewed {
            Ok(signer) => tracing::info!(%signer, "renewed the certificate of this node"),
            Err(error) => tracing::warn!(error, "cannot renew the certificate of this node"),
        }
        renewed.map(drop)
    }

    /// Asks this node and then the other members to sign. Returns the one that did.
    async fn try_renewal(self: &Arc<Self>, files: CertificateFiles) -> Result<NodeId, String> {
        let key = generate_key().map_err(explain)?;
        let chain = pem::encode(self.material.snapshot().own_chain());
        let request = Request::Sign(key.public_key_pem() + &chain);
        let status = self.raft.status();
        let others = status.members.keys().filter(|node| **node != status.node);
        let mut refusals = Vec::new();
        for signer in std::iter::once(&status.node).chain(others) {
            let signed = self.ask(*signer, request.clone()).await;
            match signed.and_then(|signed| self.check_signed(signed, &key)) {
                Ok(signed) => {
                    let key = key.serialize_pem();
                    let installed = self.with_files(move |own| own.install(&files, &signed, &key));
                    return installed.await.map(|()| *signer);
                }
                Err(refusal) => refusals.push(format!("node {signer}: {refusal}")),
            }
        }
        Err(format!("no member signs it ({})", refusals.join("; ")))
    }

    /// Checks a new certificate before it replaces one that works.
    fn check_signed(&self, signed: String, key: &KeyPair) -> Result<String, String> {
        self.apply_decisions();
        let (chain, snapshot) = (pem::certificates(&signed)?, self.material.snapshot());
        let verified = snapshot.verify_node(&chain, self.material.now());
        let verified = verified
            .map_err(|error| format!("its CA is not usable, see `kelp certs trust` ({error})"))?;
        if verified.identity != self.material.summary().identity
            || verified.leaf.public_key != key.der_bytes()
        {
            return Err("it has signed another name or key".to_owned());
        }
        if self.is_due(
            verified
                .leaf
                .not_after
                .min(verified.issuer.summary.not_after),
        ) {
            return Err("its CA expires within 30 days, or its clock is wrong".to_owned());
        }
        Ok(signed)
    }

    fn install(&self, files: &CertificateFiles, signed: &str, key: &str) -> Result<(), String> {
        self.list_issuers(files)?;
        layout::replace_pair(&files.certs, signed, key).map_err(explain)?;
        self.reload(files.read().map_err(explain)?)
    }

    /// Signs the public key in `text` for `from`. The CA is read each time, so it can be replaced.
    pub(super) async fn sign(
        self: &Arc<Self>,
        from: NodeId,
        text: String,
    ) -> Result<String, String> {
        let files = self.material.upkeep().files.as_ref();
        let directory = files.and_then(|files| files.renewal_ca.clone());
        let directory = directory.ok_or("it runs without --renewal-ca")?;
        if !self.raft.status().members.contains_key(&from) {
            return Err(format!("node {from} is not a member"));
        }
        self.with_files(move |own| own.sign_with(&directory, from, &text))
            .await
    }

    fn sign_with(&self, directory: &Path, from: NodeId, text: &str) -> Result<String, String> {
        let chain = pem::certificates(text)?;
        // A link outlives the certificate that opened it, so an expired one can still be renewed.
        let time = self.material.now().min(summarize_der(&chain[0])?.not_after);
        let current = self.material.snapshot().verify_node(&chain, time);
        let current = current.map_err(|error| format!("the current certificate: {error}"))?;
        let authority = Authority::open(directory).map_err(explain)?;
        if current.identity != Identity::Node(authority.cluster(), from) {
            return Err(format!(
                "the current certificate is not that of node {from}"
            ));
        }
        let hosts = current.leaf.names.into_iter();
        let request = NodeRequest {
            node: from,
            hosts: hosts.filter(|name| !is_internal_name(name)).collect(),
            lifetime: LIFETIME,
        };
        let (clock, rng) = (self.material.clock(), self.seams.rng.as_ref());
        let signed = authority
            .sign_node(&request, text, clock, rng)
            .map_err(explain)?;
        let serial = summarize_der(&pem::certificates(&signed)?[0])?.serial;
        tracing::info!(node = %from, serial, "signed the renewal of a certificate");
        Ok(signed)
    }
}
