//! Tests of queue bounds and reentrancy.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use kelp_raft::PeerClass;
use kelp_state::NodeId;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::mesh::{DEADLINE, bus, serve};
use super::{World, address, node};
use crate::sim::net::Network;

/// Calls into the network when it is woken or dropped.
struct Caller {
    network: Network,
    calls: Arc<AtomicUsize>,
}

impl Caller {
    fn call(&self) {
        self.network.counters();
        self.calls.fetch_add(1, Ordering::Relaxed);
    }
}

impl Wake for Caller {
    fn wake(self: Arc<Self>) {
        self.call();
    }
}

impl Drop for Caller {
    fn drop(&mut self) {
        self.call();
    }
}

fn is_pending(future: &mut (impl Future + Unpin), waker: &Waker) -> bool {
    future
        .poll_unpin(&mut Context::from_waker(waker))
        .is_pending()
}

#[test]
fn wakers_may_call_the_network_on_wake_and_drop() {
    let world = World::new(1);
    let transport = world.transport(node(2));
    let listener = transport
        .listen(address(node(2), 4801))
        .now_or_never()
        .unwrap()
        .unwrap();
    let dialler = world.transport(node(1));
    let calls = Arc::new(AtomicUsize::new(0));
    let waker = || {
        let network = world.network.clone();
        let calls = Arc::clone(&calls);
        Waker::from(Arc::new(Caller { network, calls }))
    };
    let mut accepting = listener.accept();
    let mut dialling = dialler.connect("n2:4801");
    // Twice, so that each waker takes the place of another.
    for _ in 0..2 {
        assert!(is_pending(&mut accepting, &waker()));
        assert!(is_pending(&mut dialling, &waker()));
    }
    world.network.advance(world.now + Duration::from_millis(10));
    let (mut far, _) = accepting.now_or_never().unwrap().unwrap();
    let mut near = dialling.now_or_never().unwrap().unwrap();
    let mut buffer = [0; 1];
    for _ in 0..2 {
        let mut reading = far.read(&mut buffer).boxed();
        assert!(is_pending(&mut reading, &waker()));
    }
    near.write_all(b"x").now_or_never().unwrap().unwrap();
    world.network.advance(world.now + Duration::from_millis(20));
    drop((near, far, listener));
    // Three waiters, each with two drops and at least one wake.
    assert!(calls.load(Ordering::Relaxed) >= 9);
}

#[test]
fn a_frozen_node_keeps_a_bounded_number_of_requests() {
    let mut world = World::coarse(1);
    let seen = serve(&mut world, 2);
    let sender = bus(&world, 1);
    let flooding = world.spawn(node(1), async move {
        let mut calls = Vec::new();
        for _ in 0..8 {
            for class in [PeerClass::Control, PeerClass::Append, PeerClass::Forward] {
                for _ in 0..250 {
                    let request = Bytes::from_static(&[0; 4]);
                    calls.push(sender.call(NodeId::new(2), class, request, DEADLINE));
                }
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        drop(calls);
    });
    world.freeze(node(2));
    world.finish(flooding, DEADLINE);
    let kept = world
        .network
        .with(|state| state.requests_at(NodeId::new(2)));
    assert!(kept > 3_000, "{kept} are kept");
    assert!(kept <= 4_096 + 1_000, "{kept} are kept");
    world.thaw(node(2));
    world.run(Duration::from_secs(10));
    let kept = world
        .network
        .with(|state| state.requests_at(NodeId::new(2)));
    assert_eq!(kept, 0);
    assert!(seen.lock().unwrap().len() > 4_096);
}

#[test]
fn a_socket_that_nobody_reads_keeps_a_bounded_number_of_datagrams() {
    let world = World::new(1);
    let bind = |id| {
        let transport = world.transport(node(id));
        let binding = transport.bind_datagrams(address(node(id), 4801));
        binding.now_or_never().unwrap().unwrap()
    };
    let (sender, _socket) = (bind(1), bind(2));
    for _ in 0..5_000 {
        sender.try_send_to(b"x", address(node(2), 4801)).unwrap();
    }
    world.network.advance(world.now + Duration::from_secs(1));
    assert_eq!(world.network.counters().delivered, 512);
    assert_eq!(world.network.counters().lost, 5_000 - 512);
}
