//! Verifies one state of a store.

use std::sync::Arc;

use crate::base::damage::ReadError;
use crate::disk::check::{Check, CheckStep, Hindrance};
use crate::disk::disk_space::DiskSpace;
use crate::tables::stores::Store;

/// The check holds its state, and with it disk space. It gives up when that space is needed.
pub(super) struct StoreCheck {
    check: Box<dyn Check>,
    store: Arc<Store>,
    space: Arc<DiskSpace>,
}

impl StoreCheck {
    pub(super) fn new(store: Arc<Store>, space: &Arc<DiskSpace>) -> Self {
        Self {
            check: store.check(),
            space: Arc::clone(space),
            store,
        }
    }
}

impl Check for StoreCheck {
    fn step(&mut self, bytes_max: usize) -> Result<CheckStep, ReadError> {
        self.check.step(bytes_max)
    }

    fn holds_needed_space(&self) -> Option<Hindrance> {
        if self.store.is_dead() {
            return Some(Hindrance::Dead);
        }
        let is_outdated = self.store.has_newer_state();
        (is_outdated && (self.space.is_short() || self.space.is_nearly_short()))
            .then_some(Hindrance::Outdated)
    }

    fn restart(&mut self) {
        self.check.restart();
    }
}
