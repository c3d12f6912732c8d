//! A subscriber that is too slow.

use super::*;

#[test]
fn a_subscriber_that_does_not_read_is_closed() {
    let (cluster, mut slow) = alone();
    let mut publisher = cluster.wire(0);
    slow.ask("SUBSCRIBE c");
    let message = encode(&[b"PUBLISH", b"c", &vec![b'x'; 4 << 20]]);
    for _ in 0..24 {
        publisher.send(&message);
        publisher.next();
    }
    publisher.check("CLIENT LIST TYPE pubsub", "");
}
