//! Syncs that wait while a test holds them: a stall in which leaders stay and reads work.

use std::sync::{Arc, Condvar, Mutex};

/// Clones share the number of holds.
#[derive(Clone, Default)]
pub(crate) struct Syncs(Arc<(Mutex<usize>, Condvar)>);

/// Syncs wait until it is dropped.
pub(crate) struct HeldSyncs(Syncs);

impl Syncs {
    pub(crate) fn hold(&self) -> HeldSyncs {
        *self.0.0.lock().expect("no holder panics") += 1;
        HeldSyncs(self.clone())
    }

    pub(crate) fn wait(&self) {
        let (holds, released) = &*self.0;
        let holds = holds.lock().expect("no holder panics");
        drop(released.wait_while(holds, |holds| *holds > 0));
    }
}

impl Drop for HeldSyncs {
    fn drop(&mut self) {
        let (holds, released) = &*self.0.0;
        *holds.lock().expect("no holder panics") -= 1;
        released.notify_all();
    }
}
