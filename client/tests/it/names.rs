//! A name that stands for several hosts, of which some are dead.

use std::time::Duration;

use tokio::time::Instant;

use crate::network::{Network, client, served};

#[tokio::test(start_paused = true)]
async fn a_host_that_never_answers_delays_a_call_by_a_quarter_of_a_second() {
    let network = Network::new();
    network.name("kelp:1", &["10.0.0.1:1", "10.0.0.2:1", "10.0.0.3:1"]);
    // The first host is off, the second takes the connection and hangs.
    let (mut hung, mut sound) = (network.node("10.0.0.2:1"), network.node("10.0.0.3:1"));
    let client = client(&network, &["kelp:1"]);
    let begun = Instant::now();
    let nodes = async {
        let _silent = hung.accept_raw().await;
        sound.accept().await.answer_with_keys().await;
    };
    let record = served(client.get("k"), nodes).await;
    assert_eq!(record.unwrap().unwrap().value, "k");
    let elapsed = begun.elapsed();
    assert!(elapsed <= Duration::from_millis(250), "{elapsed:?}");
}
