//! Compares the certificate files with those in use, and starts a renewal when it is due.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kelp_admin::certs::{CertificateSummary, layout, pem};
use tokio::time::{Instant, sleep};

use super::{Certificates, explain};
use crate::security::tls::{CertificateFiles, FileTexts};

/// Tools replace certificates days before they expire, and reading a few files costs nothing.
const COMPARE_EVERY: Duration = Duration::from_secs(10);

/// Changed files must stay the same for this long, so that half of a copy is not used.
const UNCHANGED_FOR: Duration = Duration::from_millis(100);

/// The pause after a failed renewal doubles up to this. A month remains for attempts.
const RENEWAL_PAUSE_MAX: Duration = Duration::from_hours(1);

/// The pause between warnings about an outdated revocation list, as for an expiring certificate.
const WARN_EVERY: Duration = Duration::from_hours(24);

type Reading = Result<FileTexts, String>;

impl Certificates {
    pub(super) async fn follow_files(self: &Arc<Self>) {
        let upkeep = self.material.upkeep();
        let Some(files) = &upkeep.files else {
            return;
        };
        let snapshot = self.material.snapshot();
        if let Err(error) = snapshot.verify_node(snapshot.own_chain(), self.material.now()) {
            tracing::error!(%error, "peers with the same CAs refuse the certificate of this node");
        }
        let mut changes = self.material.changes();
        let (mut refused, mut is_requested) = (None, false);
        let (mut renew_at, mut pause) = (Instant::now(), COMPARE_EVERY);
        let mut warn_at = Instant::now();
        loop {
            if is_requested {
                (refused, renew_at) = (None, Instant::now());
            }
            self.compare(files, &mut refused, is_requested).await;
            let outdated = self.material.outdated_lists();
            if !outdated.is_empty() && Instant::now() >= warn_at {
                warn_at = Instant::now() + WARN_EVERY;
                tracing::warn!(
                    issuers = outdated.join("; "),
                    "a list in crl.pem is past its next update; the node still uses it"
                );
            }
            if files.renews && Instant::now() >= renew_at {
                if self.maintain(files).await {
                    pause = COMPARE_EVERY;
                } else {
                    renew_at = Instant::now() + pause;
                    pause = RENEWAL_PAUSE_MAX.min(2 * pause);
                }
            }
            is_requested = tokio::select! {
                () = upkeep.reload_requested.notified() => true,
                // Files that were refused may fit the new CAs.
                Ok(()) = changes.changed() => false,
                () = sleep(COMPARE_EVERY) => false,
            };
        }
    }

    /// Uses changed files. Those in `refused` are tried again, but logged and counted only once.
    async fn compare(
        self: &Arc<Self>,
        files: &CertificateFiles,
        refused: &mut Option<Reading>,
        is_requested: bool,
    ) {
        let own_files = files.clone();
        let first = self
            .with_files(move |_| own_files.read().map_err(explain))
            .await;
        let (upkeep, certs) = (self.material.upkeep(), files.certs.display());
        if first.as_ref().is_ok_and(|texts| self.material.uses(texts)) {
            *refused = None;
            upkeep.are_files_refused.store(false, Ordering::Relaxed);
            if is_requested {
                tracing::info!(%certs, "read the certificate again: it is the same");
            }
            return;
        }
        sleep(UNCHANGED_FOR).await;
        let (own_files, expected) = (files.clone(), first.clone());
        let reloaded = self.with_files(move |own| {
            let second = own_files.read().map_err(explain);
            if second != expected {
                return Ok(false);
            }
            own.reload(second?).map(|()| true)
        });
        match reloaded.await {
            Ok(true) => *refused = None,
            Ok(false) => self.material.request_reload(),
            Err(_) if refused.as_ref() == Some(&first) => {}
            Err(error) => {
                *refused = Some(first);
                upkeep.are_files_refused.store(true, Ordering::Relaxed);
                upkeep.reloads.count(false);
                tracing::error!(
                    error,
                    %certs,
                    "cannot use the certificate that was read again; the node keeps the files that it has"
                );
            }
        }
    }

    pub(super) fn reload(&self, texts: FileTexts) -> Result<(), String> {
        if self.material.uses(&texts) {
            return Ok(());
        }
        let (earlier, before) = (self.material.summary(), self.material.snapshot());
        self.material.reload(texts).map_err(explain)?;
        let (upkeep, own) = (self.material.upkeep(), self.material.summary());
        warn_of_lost_names("certs", &earlier, &own);
        if let Some(earlier) = before.outside_certificate() {
            let after = self.material.snapshot();
            let presented = after.outside_certificate().unwrap_or(&own);
            warn_of_lost_names("client_certs", earlier, presented);
        }
        upkeep.are_files_refused.store(false, Ordering::Relaxed);
        upkeep.reloads.count(true);
        tracing::info!(
            serial = own.serial,
            names = own.names.join(" "),
            ca_count = self.material.snapshot().issuers.len(),
            "read the certificates again: new connections use them"
        );
        Ok(())
    }

    /// The work of a node that renews its certificate. Returns whether it has succeeded.
    async fn maintain(self: &Arc<Self>, files: &CertificateFiles) -> bool {
        if self.is_renewal_due() {
            return self.renew().await.is_ok();
        }
        let files = files.clone();
        let listed = self.with_files(move |own| own.list_issuers(&files)).await;
        if let Err(error) = &listed {
            tracing::warn!(error, "cannot write the CAs of the cluster to ca.crt");
        }
        listed.is_ok()
    }

    /// Writes the CAs of the cluster to `ca.crt`, which commands on this host read.
    pub(super) fn list_issuers(&self, files: &CertificateFiles) -> Result<(), String> {
        let snapshot = self.material.snapshot();
        if snapshot.lists_all_issuers() || snapshot.issuers.is_empty() {
            return Ok(());
        }
        // What an operator has just put there is not overwritten.
        if !self.material.uses(&files.read().map_err(explain)?) {
            return Ok(());
        }
        let issuers = snapshot.issuers.iter().map(|issuer| &issuer.certificate);
        let issuers = pem::encode(issuers);
        // A revocation list of a distrusted CA would keep the node from starting.
        self.material.check_authorities(&issuers).map_err(explain)?;
        layout::replace_authorities(&files.certs, &issuers).map_err(explain)?;
        self.reload(files.read().map_err(explain)?)
    }
}

/// Peers verify only the internal name, so the cluster looks healthy while clients fail.
fn warn_of_lost_names(option: &str, earlier: &CertificateSummary, new: &CertificateSummary) {
    let lost = new.lacks_names_of(earlier);
    if !lost.is_empty() {
        tracing::warn!(
            names = lost.join(" "),
            option,
            "the new certificate lacks names of the old one, and clients that use them refuse \
             this node; `kelp certs issue --like OLD` keeps the names"
        );
    }
}
