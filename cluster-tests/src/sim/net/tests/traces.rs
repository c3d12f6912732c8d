use std::time::Duration;

use kelp_state::NodeId;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{World, address, node, storm};
use crate::sim::{Cut, Death, SimRng};

/// Runs mixed traffic with cuts and a kill. Returns the trace digest and an event count.
fn run(seed: u64) -> (u64, u64) {
    let mut world = World::new(seed);
    let rng = SimRng::new(seed).fork("plan");
    world.network.set_profile(storm(rng.below(100)));
    for id in 1..=3 {
        let transport = world.transport(node(id));
        world.spawn(node(id), async move {
            let listener = transport.listen(address(node(id), 4801)).await.unwrap();
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                tokio::spawn(async move {
                    let mut buffer = [0; 1000];
                    while let Ok(read @ 1..) = stream.read(&mut buffer).await {
                        stream.write_all(&buffer[..read]).await.ok();
                    }
                });
            }
        });
        let transport = world.transport(node(id));
        world.spawn(node(id), async move {
            for round in 0_u16..=u16::MAX {
                let target = NodeId::new(round % 3 + 1);
                if let Ok(mut stream) = transport.connect(&format!("n{target}:4801")).await {
                    stream.write_all(&[1; 3000]).await.ok();
                    let mut back = [0; 3000];
                    let reading = stream.read_exact(&mut back);
                    tokio::time::timeout(Duration::from_millis(500), reading)
                        .await
                        .ok();
                }
            }
        });
    }
    for _ in 0..10 {
        let routes = [1, 2, 3].map(node);
        let (from, to) = (*rng.pick(&routes), *rng.pick(&routes));
        let cut = *rng.pick(&[Cut::Silent, Cut::Late, Cut::Reset]);
        world.network.cut(from, to, cut);
        world.run(Duration::from_millis(200));
        world.network.heal_all();
    }
    world.kill(node(3), Death::Process);
    world.run(Duration::from_secs(1));
    (world.trace.digest(), world.trace.count())
}

#[test]
fn equal_seeds_give_equal_traces_and_others_do_not() {
    let (first, count) = run(1);
    assert!(count > 200, "{count} notes");
    assert_eq!(run(1), (first, count));
    assert_ne!(run(2).0, first);
}
