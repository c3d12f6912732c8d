//! Makes the node compare its certificate files on SIGHUP.

use std::io;

use tokio::signal::unix::{self, SignalKind};
use tokio::task::JoinSet;

use crate::security::tls::TlsMaterial;

/// Handles the signal until the result is dropped.
pub(super) fn reload_on_hangup(material: &TlsMaterial) -> io::Result<JoinSet<()>> {
    let mut hangups = unix::signal(SignalKind::hangup())?;
    let material = material.clone();
    let mut task = JoinSet::new();
    task.spawn(async move {
        while hangups.recv().await.is_some() {
            material.request_reload();
        }
    });
    Ok(task)
}
