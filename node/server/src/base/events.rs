//! Waits for something that another task announces on a `watch` channel.
//!
//! A sender that is dropped before that has nothing to announce, as when its database was closed. The
//! wait then never ends, so that it cannot win a `select!`.

use tokio::sync::watch;

/// Resolves with the value once the channel holds one.
pub(crate) async fn wait_until_set<T: Clone>(receiver: &watch::Receiver<Option<T>>) -> T {
    let mut receiver = receiver.clone();
    let set = receiver.wait_for(Option::is_some).await;
    let value = set.ok().and_then(|value| value.clone());
    match value {
        Some(value) => value,
        None => std::future::pending().await,
    }
}
