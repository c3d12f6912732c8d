//! Keeps writes of clients back before they reach the outbox (docs/adr/0077).
//!
//! ```text
//! it names a source of a command that runs in steps   it waits until that hold ends
//! it adds data, and the node's credit is used up      it waits for credit, in order of arrival
//! ```
//!
//! The write stays with its connection, where it can still be refused. No result depends on a hold:
//! apply notices a changed source by itself. So holds are leases in memory ([`notice`]).

mod account;
mod credit;
mod effects;
mod ledger;
pub(crate) mod notice;
#[cfg(test)]
mod tests;
mod unknowns;

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::task::{Poll, Waker};
use std::time::Duration;

use futures_util::task::AtomicWaker;
use kelp_admin::lock::lock;
use kelp_seams::Monotonic;
use kelp_state::NodeId;
use tokio::sync::Notify;

use account::{Account, Credit, Price};
pub(crate) use account::{GroupPrice, Payment};
pub(super) use credit::Pacer;
use effects::Effects;
pub(super) use effects::stores_any_amount;
use notice::{LEASE, Notice};

/// A command holds its keys for at most this long, in which it copies millions of elements.
pub(crate) const HOLD_TIME_MAX: Duration = Duration::from_mins(1);

/// What keeps writes back on this node.
#[derive(Default)]
pub(crate) struct Holds {
    /// Whether any write may have to wait; read without the lock.
    is_active: AtomicBool,
    state: Mutex<State>,
    /// Notified when the other nodes need a new notice.
    changed: Notify,
}

#[derive(Default)]
struct State {
    /// Each with its end.
    notices: BTreeMap<Holder, (Notice, Monotonic)>,
    hold_count: u64,
    account: Account,
    /// In order of arrival, and at most one of each connection.
    waits: Vec<Weak<Wait>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Holder {
    Own(u64),
    Peer(NodeId),
}

/// A held write's place in the queue. Dropping it leaves the queue.
pub(crate) struct Wait {
    /// The credit that it needs; `None` if it waits for a key.
    price: Option<Price>,
    payment: Mutex<Option<Payment>>,
    is_over: AtomicBool,
    waker: AtomicWaker,
}

/// A task's part of this node's notice, until it is dropped.
pub(crate) struct Hold<'a> {
    holds: &'a Holds,
    holder: Holder,
}

impl Holds {
    #[inline]
    pub(crate) fn is_active(&self) -> bool {
        self.is_active.load(Ordering::Relaxed)
    }

    /// `Some` if the encoded `commands` may be proposed now. If not, ask again with the same `wait`
    /// once `waker` is woken. With their `group`, they are not decoded again.
    pub(crate) fn admit(
        &self,
        commands: &[u8],
        group: Option<&GroupPrice>,
        wait: &mut Option<Arc<Wait>>,
        waker: &Waker,
    ) -> Option<Payment> {
        if let Some(wait) = wait {
            // A future can move to another task after its first poll.
            wait.waker.register(waker);
            if !wait.is_over.load(Ordering::Acquire) {
                return None;
            }
        }
        let paid = wait.take().and_then(|wait| lock(&wait.payment).take());
        if paid.is_some() && !self.has_keys() {
            return paid;
        }
        // Outside the lock, because a command may have megabytes.
        let effects = match group {
            Some(group) => &group.effects,
            None => &Effects::of(commands),
        };
        let mut state = lock(&self.state);
        let (is_held, price) = (state.holds(effects), effects.price());
        let paid = paid.or_else(|| (!effects.adds_data).then(Payment::default));
        if !is_held && let Some(payment) = paid.or_else(|| state.account.pay(price)) {
            return Some(payment);
        }
        let new = wait.insert(Arc::new(Wait {
            price: (!is_held).then_some(price),
            payment: Mutex::default(),
            is_over: AtomicBool::new(false),
            waker: AtomicWaker::new(),
        }));
        new.waker.register(waker);
        state.waits.push(Arc::downgrade(new));
        None
    }

    /// Resolves when `commands` may be proposed.
    pub(crate) async fn admitted(&self, commands: &[u8]) -> Payment {
        let mut wait = None;
        poll_fn(|task| {
            let payment = self.admit(commands, None, &mut wait, task.waker());
            payment.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// The price of an empty group; `None` if writes are not paced.
    #[inline]
    pub(crate) fn group_price(&self) -> Option<Box<GroupPrice>> {
        self.is_active().then_some(())?;
        let credit = lock(&self.state).account.current_credit()?;
        Some(Box::new(GroupPrice::new(credit)))
    }

    pub(crate) fn has_keys(&self) -> bool {
        self.is_active() && lock(&self.state).has_keys()
    }

    /// Whether `commands` would wait for a key.
    pub(crate) fn holds_key_of(&self, commands: &[u8]) -> bool {
        let effects = Effects::of(commands);
        lock(&self.state).holds(&effects)
    }

    /// A hold without any effect yet.
    pub(crate) fn begin(&self) -> Hold<'_> {
        let mut state = lock(&self.state);
        state.hold_count += 1;
        Hold {
            holds: self,
            holder: Holder::Own(state.hold_count),
        }
    }

    fn receive(&self, from: NodeId, notice: Notice, now: Monotonic) {
        self.set(Holder::Peer(from), notice, now + LEASE);
    }

    /// Ends the holds whose time is over.
    pub(super) fn expire(&self, now: Monotonic) {
        self.remove(&|_, until| until <= now);
    }

    /// Ends all holds, when the leader changes or is lost.
    pub(super) fn clear(&self) {
        self.remove(&|_, _| true);
    }

    /// Replaces the credit. The writes that wait get it first.
    fn grant(&self, credit: Option<Credit>) {
        let mut state = lock(&self.state);
        state.account.grant(credit);
        self.release(&mut state, false);
    }

    /// See [`Notice::exempt_bytes`].
    fn exempt_bytes(&self) -> u64 {
        let state = lock(&self.state);
        let all = state.notices.values().map(|(own, _)| own.exempt_bytes);
        all.max().unwrap_or(0)
    }

    /// All that the tasks of this node hold.
    fn own_notice(&self) -> Notice {
        let mut all = Notice::default();
        for (holder, (notice, _)) in &lock(&self.state).notices {
            if matches!(holder, Holder::Own(_)) {
                all.keys.extend(&notice.keys);
                all.holds_scripts |= notice.holds_scripts;
                all.exempt_bytes = all.exempt_bytes.max(notice.exempt_bytes);
            }
        }
        all
    }

    fn set(&self, holder: Holder, notice: Notice, until: Monotonic) {
        let mut state = lock(&self.state);
        let old = state.notices.remove(&holder).unwrap_or_default().0;
        let has_changed = old != notice;
        state.notices.insert(holder, (notice, until));
        if has_changed {
            self.release(&mut state, true);
            if matches!(holder, Holder::Own(_)) {
                self.changed.notify_one();
            }
        }
    }

    fn remove(&self, ends: &dyn Fn(Holder, Monotonic) -> bool) {
        let mut state = lock(&self.state);
        let count = state.notices.len();
        state
            .notices
            .retain(|holder, (_, until)| !ends(*holder, *until));
        if state.notices.len() < count {
            self.release(&mut state, true);
            self.changed.notify_one();
        }
    }

    /// Wakes the writes that have credit now, and with `has_other_keys` those that wait for a key.
    fn release(&self, state: &mut State, has_other_keys: bool) {
        let is_active = state.account.credit.is_some() || state.has_keys();
        self.is_active.store(is_active, Ordering::Relaxed);
        for wait in std::mem::take(&mut state.waits)
            .iter()
            .filter_map(Weak::upgrade)
        {
            let payment = wait.price.and_then(|price| state.account.pay(price));
            if payment.is_some() || (has_other_keys && wait.price.is_none()) {
                *lock(&wait.payment) = payment;
                wait.is_over.store(true, Ordering::Release);
                wait.waker.wake();
            } else {
                state.waits.push(Arc::downgrade(&wait));
            }
        }
    }
}

impl Hold<'_> {
    /// Holds the writes to the keys with these hashes on all nodes.
    pub(crate) fn keys(&self, keys: BTreeSet<u64>, holds_scripts: bool, until: Monotonic) {
        let notice = Notice {
            keys,
            holds_scripts,
            exempt_bytes: 0,
        };
        self.holds.set(self.holder, notice, until);
    }

    /// Sets [`Notice::exempt_bytes`] on all nodes.
    pub(crate) fn exempt(&self, exempt_bytes: u64) {
        let notice = Notice {
            exempt_bytes,
            ..Notice::default()
        };
        self.holds
            .set(self.holder, notice, Monotonic::from_nanos(u64::MAX));
    }
}

impl Drop for Hold<'_> {
    fn drop(&mut self) {
        self.holds.remove(&|holder, _| holder == self.holder);
    }
}

impl State {
    fn has_keys(&self) -> bool {
        self.notices.values().any(|(own, _)| !own.keys.is_empty())
    }

    fn holds(&self, effects: &Effects) -> bool {
        self.notices.values().any(|(notice, _)| {
            (notice.holds_scripts && effects.has_script)
                || effects.keys.iter().any(|key| notice.keys.contains(key))
        })
    }
}
