//! The open connections that rest on a certificate, so that a change of trust can close them.

use std::io;
use std::sync::{Arc, OnceLock, Weak};
use std::task::Context;

use futures_util::task::AtomicWaker;
use kelp_admin::lock::lock;
use kelp_state::access::SerialId;
use rustls::CertificateError;

use super::TlsMaterial;
use super::snapshot::{Snapshot, Verified};

/// The certificate of one connection. The connection's stream owns it.
#[derive(Debug)]
pub(super) struct Presented {
    pub(super) verified: Verified,
    refusal: OnceLock<CertificateError>,
    /// The tasks that wait to read and to write.
    wakers: [AtomicWaker; 2],
}

/// What a task does with a stream.
#[derive(Clone, Copy)]
pub(super) enum Transfer {
    Read,
    Write,
}

impl Presented {
    /// Fails if the certificate is no longer accepted. Otherwise the task is woken when that ends.
    pub(super) fn check(&self, transfer: Transfer, context: &Context<'_>) -> io::Result<()> {
        self.wakers[transfer as usize].register(context.waker());
        self.refusal.get().map_or(Ok(()), |refusal| {
            let text = format!("its certificate is no longer accepted: {refusal}");
            Err(io::Error::new(io::ErrorKind::ConnectionAborted, text))
        })
    }

    /// Ends the connection if `snapshot` refuses it. Returns whether this call has ended it.
    fn close_if_refused(&self, snapshot: &Snapshot) -> bool {
        let refusal = snapshot.check(&self.verified).err();
        let is_closed = refusal.is_some_and(|refusal| self.refusal.set(refusal).is_ok());
        if is_closed {
            self.wakers.iter().for_each(AtomicWaker::wake);
        }
        is_closed
    }
}

/// It holds at most four times as many entries as were ever open at once.
#[derive(Default)]
pub(super) struct OpenConnections(Vec<Weak<Presented>>);

impl OpenConnections {
    pub(super) fn close_refused(&mut self, snapshot: &Snapshot) {
        let open = self.0.iter().filter_map(Weak::upgrade);
        let mut closed = open.filter(|presented| presented.close_if_refused(snapshot));
        if let Some(first) = closed.next() {
            let count = 1 + closed.count();
            let leaf = &first.verified.leaf;
            tracing::warn!(
                count,
                first = leaf.names.first().unwrap_or(&leaf.subject),
                "closing connections whose certificates are revoked or no longer trusted"
            );
        }
    }

    fn add(&mut self, presented: &Arc<Presented>) {
        if self.0.len() == self.0.capacity() {
            self.0.retain(|presented| presented.strong_count() > 0);
            self.0.reserve(self.0.len());
        }
        self.0.push(Arc::downgrade(presented));
    }
}

impl TlsMaterial {
    /// Whether `snapshot` would close an open connection of the certificate with this serial number.
    pub(crate) fn would_close(&self, snapshot: &Snapshot, serial: SerialId) -> bool {
        let open = lock(&self.shared.open);
        open.0.iter().filter_map(Weak::upgrade).any(|presented| {
            let verified = &presented.verified;
            SerialId::of(&verified.leaf.serial_bytes) == serial && snapshot.check(verified).is_err()
        })
    }

    /// Follows the certificate of a new connection for as long as the result is kept.
    pub(super) fn follow(&self, verified: Verified) -> Arc<Presented> {
        let presented = Arc::new(Presented {
            verified,
            refusal: OnceLock::new(),
            wakers: Default::default(),
        });
        let mut open = lock(&self.shared.open);
        // The trust may have changed during the handshake.
        presented.close_if_refused(&self.snapshot());
        open.add(&presented);
        presented
    }
}
