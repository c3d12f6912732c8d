//! The prices of writes, and the payments that use up a node's credit (docs/adr/0078).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tokio::sync::Notify;

use super::effects::Effects;

/// What the writes may cost that a node's estimate lacks.
#[derive(Clone, Copy, Default)]
pub(super) struct Credit {
    pub(super) bytes: u64,
    /// The total of the payments that the estimate includes.
    pub(super) applied_bytes: u64,
    /// The price of a command that can store any amount.
    pub(super) unbounded_bytes: u64,
    /// The price at which a group ends.
    pub(super) group_bytes: u64,
}

/// What a write pays. The part for its unbounded commands is known only when it is admitted.
#[derive(Clone, Copy)]
pub(super) struct Price {
    pub(super) bytes: u64,
    /// The commands that can store any amount.
    pub(super) unbounded_count: u64,
}

#[derive(Default)]
pub(super) struct Account {
    /// `None`: writes are not paced.
    pub(super) credit: Option<Credit>,
    /// The total of all payments.
    paid_bytes: u64,
    /// That total after the last payment for an unbounded command.
    pub(super) unbounded_total: u64,
    /// The most that a request has recently stored beyond its size. Apply raises it.
    pub(super) surplus_bytes: Arc<AtomicU64>,
    pub(super) signals: Arc<Signals>,
}

/// What the writes report to the [`Pacer`](super::Pacer) without a lock.
#[derive(Default)]
pub(super) struct Signals {
    /// The total of the payments that were dropped.
    pub(super) answered_bytes: AtomicU64,
    /// Whether a write has failed to pay since the last grant. No later one may pass it.
    pub(super) is_short: AtomicBool,
    pub(super) changed: Notify,
}

/// Admits a write. The outbox keeps it until the write was executed, or never will be.
#[derive(Default)]
pub(crate) struct Payment(Option<(Arc<Signals>, u64)>);

/// The price of a group so far.
pub(crate) struct GroupPrice {
    credit: Credit,
    pub(super) effects: Effects,
}

impl Account {
    pub(super) fn grant(&mut self, credit: Option<Credit>) {
        self.credit = credit;
        self.signals.is_short.store(false, Ordering::SeqCst);
    }

    /// The credit, with the price that the latest results call for.
    pub(super) fn current_credit(&self) -> Option<Credit> {
        let mut credit = self.credit?;
        let surplus_bytes = self.surplus_bytes.load(Ordering::Relaxed);
        credit.unbounded_bytes = credit.unbounded_bytes.max(surplus_bytes);
        Some(credit)
    }

    /// Any credit is enough once all earlier writes are applied, so a large one does not wait for ever.
    pub(super) fn pay(&mut self, parts: Price) -> Option<Payment> {
        let Some(credit) = self.current_credit() else {
            return Some(Payment::default());
        };
        if self.signals.is_short.load(Ordering::SeqCst) {
            return None;
        }
        let (price, used) = (parts.total(credit), self.paid_bytes - credit.applied_bytes);
        if credit.bytes == 0 || (used > 0 && used + price > credit.bytes) {
            self.signals.is_short.store(true, Ordering::SeqCst);
            self.signals.changed.notify_one();
            return None;
        }
        self.paid_bytes += price;
        if parts.unbounded_count > 0 {
            self.unbounded_total = self.paid_bytes;
        }
        Some(Payment(Some((Arc::clone(&self.signals), price))))
    }
}

impl Price {
    fn total(self, credit: Credit) -> u64 {
        self.bytes + self.unbounded_count * credit.unbounded_bytes
    }
}

impl Payment {
    #[inline]
    pub(crate) fn is_free(&self) -> bool {
        self.0.is_none()
    }
}

impl Drop for Payment {
    #[inline]
    fn drop(&mut self) {
        if let Some((signals, price)) = &self.0 {
            signals.answered_bytes.fetch_add(*price, Ordering::SeqCst);
            if signals.is_short.load(Ordering::SeqCst) {
                signals.changed.notify_one();
            }
        }
    }
}

impl GroupPrice {
    pub(super) fn new(credit: Credit) -> Self {
        Self {
            credit,
            effects: Effects::default(),
        }
    }

    pub(crate) fn add(&mut self, commands: &[u8]) {
        self.effects.add_commands(commands);
    }

    /// Whether the group must end, because it is admitted as a whole.
    pub(crate) fn is_at_limit(&self) -> bool {
        self.effects.price().total(self.credit) >= self.credit.group_bytes
    }
}
