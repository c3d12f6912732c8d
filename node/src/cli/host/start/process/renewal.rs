//! Reloads the node's certificate files on SIGHUP.

use std::error::Error;
use std::io;
use std::path::Path;
use std::sync::Arc;

use kelp_seams::Executor;
use tokio::signal::unix::{self, SignalKind};
use tokio::task::JoinSet;

use crate::security::certs::{Bundle, BundleKind};
use crate::security::tls::{TlsError, TlsMaterial};

/// Waits for SIGHUP until it is dropped.
pub(crate) struct Renewing {
    _task: JoinSet<()>,
}

impl Renewing {
    /// Starts the task; `certs` is the directory that `material` was read from.
    pub(crate) fn start(
        certs: &Path,
        material: &TlsMaterial,
        executor: &Arc<dyn Executor>,
    ) -> io::Result<Self> {
        let mut hangups = unix::signal(SignalKind::hangup())?;
        let (certs, material) = (certs.to_owned(), material.clone());
        let executor = Arc::clone(executor);
        let mut task = JoinSet::new();
        task.spawn(async move {
            while hangups.recv().await.is_some() {
                let (certs, material) = (certs.clone(), material.clone());
                let reading = move || renew(&certs, &material);
                if kelp_seams::blocking(executor.as_ref(), reading)
                    .await
                    .is_err()
                {
                    tracing::error!("the certificate could not be read again");
                }
            }
        });
        Ok(Self { _task: task })
    }
}

/// Uses the reloaded certificate for new connections. Invalid files change nothing.
fn renew(certs: &Path, material: &TlsMaterial) {
    let before = material.summary();
    let renewed = Bundle::read(certs, BundleKind::Node)
        .map_err(TlsError::from)
        .and_then(|bundle| material.renew(&bundle));
    let certs = certs.display();
    match renewed {
        Ok(now) if now.serial == before.serial => {
            tracing::info!(%certs, serial = now.serial, "read the certificate again: it is the same");
        }
        Ok(now) => tracing::info!(
            %certs,
            serial = now.serial,
            names = now.names.join(" "),
            "read the certificate again: new connections get the new one"
        ),
        Err(error) => {
            let error: &(dyn Error + 'static) = &error;
            tracing::error!(
                error,
                %certs,
                "cannot use the certificate that was read again; the node goes on with the one that it has"
            );
        }
    }
}
