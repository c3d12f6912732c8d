//! Verifies one state of a store.

use std::sync::Arc;

use crate::base::damage::ReadError;
use crate::disk::check::{Check, CheckStep};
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
        if self.store.is_dead() || self.space.is_short() {
            let path = self.store.file().path().display();
            tracing::info!(%path, "a store is not scrubbed to its end, to free disk space");
            return Ok(CheckStep {
                bytes: 0,
                is_done: true,
            });
        }
        self.check.step(bytes_max)
    }

    fn restart(&mut self) {
        self.check.restart();
    }
}
