use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::{World, address, node, storm};
use crate::sim::{Cut, NetProfile};

type Received = Arc<Mutex<Vec<u16>>>;

/// Sends numbered datagrams from the first node to the second, a millisecond apart.
fn flood(world: &mut World, count: u16) -> Received {
    let received = Received::default();
    let transport = world.transport(node(2));
    let sink = Arc::clone(&received);
    world.spawn(node(2), async move {
        let socket = transport
            .bind_datagrams(address(node(2), 4801))
            .await
            .unwrap();
        let mut buffer = [0; 2];
        while let Ok((2, from)) = socket.receive_from(&mut buffer).await {
            assert_eq!(from.ip(), node(1).address());
            sink.lock().unwrap().push(u16::from_be_bytes(buffer));
        }
    });
    let transport = world.transport(node(1));
    world.spawn(node(1), async move {
        let socket = transport.bind_datagrams(address(node(1), 0)).await.unwrap();
        for number in 0..count {
            let target = address(node(2), 4801);
            socket.try_send_to(&number.to_be_bytes(), target).unwrap();
            tokio::time::sleep(super::TICK).await;
        }
    });
    received
}

#[test]
fn datagrams_are_lost_duplicated_and_reordered() {
    let mut world = World::new(1);
    world.network.set_profile(storm(100));
    let received = flood(&mut world, 2_000);
    world.run(Duration::from_secs(4));
    let received = received.lock().unwrap();
    let mut counts = BTreeMap::new();
    for number in received.iter() {
        *counts.entry(number).or_insert(0) += 1;
    }
    assert!(counts.len() < 1_900, "{} arrived", counts.len());
    assert!(counts.len() > 1_700, "{} arrived", counts.len());
    assert!(counts.values().any(|count| *count == 2));
    assert!(!received.is_sorted());
    let counters = world.network.counters();
    assert!(counters.lost > 100 && counters.duplicated > 100 && counters.reordered > 100);
}

#[test]
fn datagrams_vanish_in_a_silent_cut() {
    let mut world = World::new(1);
    world.network.cut(node(1), node(2), Cut::Silent);
    let received = flood(&mut world, 50);
    world.run(Duration::from_millis(100));
    world.network.heal_all();
    world.run(Duration::from_secs(1));
    assert!(received.lock().unwrap().is_empty());
}

#[test]
fn datagrams_of_a_late_cut_come_after_the_heal_out_of_order() {
    let mut world = World::new(1);
    world.network.set_profile(NetProfile::CALM);
    world.network.cut(node(1), node(2), Cut::Late);
    let received = flood(&mut world, 50);
    world.run(Duration::from_secs(1));
    assert!(received.lock().unwrap().is_empty());
    world.network.heal(node(1), node(2));
    world.run(Duration::from_secs(1));
    let received = received.lock().unwrap();
    assert_eq!(received.len(), 50);
    assert!(!received.is_sorted());
    assert_eq!(world.network.counters().held, 50);
}
