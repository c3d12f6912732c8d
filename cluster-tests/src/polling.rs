//! Polling with a timeout.

use std::time::Duration;

use tokio::time::{sleep, timeout};

/// Long enough that only a hang reaches it.
const TIMEOUT: Duration = Duration::from_mins(1);

const POLL: Duration = Duration::from_millis(20);

/// Polls `ask` until it returns a value.
///
/// # Panics
/// When there is none within a minute.
pub async fn until<T>(mut ask: impl AsyncFnMut() -> Option<T>) -> T {
    let asked = async {
        loop {
            if let Some(answer) = ask().await {
                return answer;
            }
            sleep(POLL).await;
        }
    };
    timeout(TIMEOUT, asked)
        .await
        .expect("it happens within a minute")
}
