//! Tasks whose panic stops the node.

use std::future::Future;

use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::base::events::wait_until_set;

/// Reports a panic in a vital task.
#[derive(Clone)]
pub(super) struct VitalTasks {
    panicked: watch::Sender<Option<&'static str>>,
}

struct Guard {
    name: &'static str,
    vitals: VitalTasks,
}

impl VitalTasks {
    pub(super) fn new() -> Self {
        Self {
            panicked: watch::Sender::new(None),
        }
    }

    /// Runs `task`. Its panic stops the node, which could otherwise lead without serving.
    pub(super) fn spawn(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> JoinHandle<()> {
        let guard = Guard {
            name,
            vitals: self.clone(),
        };
        tokio::spawn(async move {
            let _guard = guard;
            task.await;
        })
    }

    /// Resolves when a vital task has panicked, with its name.
    pub(super) async fn panicked(&self) -> &'static str {
        wait_until_set(&self.panicked.subscribe()).await
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.vitals.panicked.send_replace(Some(self.name));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_is_reported_and_a_normal_end_is_not() {
        let vitals = VitalTasks::new();
        vitals.spawn("quiet", async {}).await.expect("ends");
        assert_eq!(*vitals.panicked.borrow(), None);
        let broken = vitals.spawn("loud", async { panic!("as planned") });
        assert_eq!(vitals.panicked().await, "loud");
        assert!(broken.await.is_err());
    }
}
