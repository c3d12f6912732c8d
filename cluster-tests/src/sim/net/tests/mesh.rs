use std::assert_matches;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelp_raft::{BusError, HandleError, PeerBus, PeerClass, PeerHandler, SendPermit};
use kelp_state::NodeId;

use super::{World, node, storm};
use crate::sim::{Cut, Death, Host};

pub(super) const DEADLINE: Duration = Duration::from_secs(30);

pub(super) type Seen = Arc<Mutex<Vec<u32>>>;

/// Notes the numbers in its requests and returns them, after a pause of as many milliseconds as the
/// number says modulo 7; refuses what is no number.
pub(super) struct Echo {
    pub(super) seen: Seen,
}

impl PeerHandler for Echo {
    fn handle(
        &self,
        _from: NodeId,
        _class: PeerClass,
        request: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, HandleError>> {
        let Ok(number) = request.as_ref().try_into().map(u32::from_be_bytes) else {
            let error = HandleError::Malformed("no number".to_owned());
            return std::future::ready(Err(error)).boxed();
        };
        self.seen.lock().unwrap().push(number);
        async move {
            tokio::time::sleep(Duration::from_millis(u64::from(number % 7))).await;
            Ok(request)
        }
        .boxed()
    }

    fn features(&self) -> u32 {
        kelp_server::replica::features::SERVING_FEATURES
    }
}

pub(super) fn serve(world: &mut World, id: u16) -> Seen {
    let seen = Seen::default();
    let mesh = world.network.mesh(NodeId::new(id));
    let handler = Arc::new(Echo {
        seen: Arc::clone(&seen),
    });
    world.within(node(id), || mesh.serve(handler));
    seen
}

pub(super) fn bus(world: &World, id: u16) -> Arc<dyn PeerBus> {
    world.network.mesh(NodeId::new(id)).bus()
}

pub(super) fn number(number: u32) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

/// Calls node 2 at intervals with the numbers from 0, and returns the results.
fn call_in_turn(
    world: &mut World,
    count: u32,
    deadline: Duration,
) -> tokio::task::JoinHandle<Vec<Result<Bytes, BusError>>> {
    let bus = bus(world, 1);
    world.spawn(node(1), async move {
        let mut calls = Vec::new();
        for index in 0..count {
            let call = bus.call(NodeId::new(2), PeerClass::Append, number(index), deadline);
            calls.push(tokio::spawn(call));
            tokio::time::sleep(Duration::from_micros(u64::from(index % 5) * 700)).await;
        }
        let mut replies = Vec::new();
        for call in calls {
            replies.push(call.await.unwrap());
        }
        replies
    })
}

/// The same, and runs until the results are there.
fn replies_of(world: &mut World, count: u32, deadline: Duration) -> Vec<Result<Bytes, BusError>> {
    let calls = call_in_turn(world, count, deadline);
    world.finish(calls, DEADLINE)
}

#[test]
fn calls_arrive_in_order_and_each_gets_its_reply() {
    let mut world = World::new(1);
    let seen = serve(&mut world, 2);
    let replies = replies_of(&mut world, 300, DEADLINE);
    for (index, reply) in (0..).zip(replies) {
        assert_eq!(reply, Ok(number(index)));
    }
    assert_eq!(*seen.lock().unwrap(), (0..300).collect::<Vec<_>>());
}

#[test]
fn a_lost_packet_holds_up_the_link_but_no_order_is_broken_while_it_lives() {
    let mut unbroken = 0;
    for seed in 0..12 {
        let mut world = World::new(seed);
        let mut profile = storm(0);
        profile.loss_permille = 60;
        profile.reorder_permille = 60;
        world.network.set_profile(profile);
        let seen = serve(&mut world, 2);
        replies_of(&mut world, 40, DEADLINE);
        let counters = world.network.counters();
        if counters.broken == 0 && counters.retransmitted > 0 && counters.reordered > 0 {
            unbroken += 1;
            assert_eq!(*seen.lock().unwrap(), (0..40).collect::<Vec<_>>());
        }
    }
    assert!(unbroken >= 3, "{unbroken} links lived");
}

#[test]
fn storms_bring_copies_and_late_requests_and_no_reply_to_a_wrong_call() {
    let (mut copies, mut overtaken, mut failed) = (0, 0, 0);
    for seed in 0..12 {
        let mut world = World::new(seed);
        world.network.set_profile(storm(10));
        let seen = serve(&mut world, 2);
        let replies = replies_of(&mut world, 400, DEADLINE);
        world.run(Duration::from_secs(5));
        let seen = seen.lock().unwrap();
        for (index, reply) in (0..).zip(replies) {
            match reply {
                Ok(reply) => assert_eq!(reply, number(index)),
                Err(BusError::Unreachable(_)) => {
                    assert!(!seen.contains(&index), "{index} was surely not delivered");
                }
                Err(_) => failed += 1,
            }
        }
        overtaken += seen.windows(2).filter(|pair| pair[0] > pair[1]).count();
        let mut unique = seen.clone();
        unique.sort_unstable();
        unique.dedup();
        copies += seen.len() - unique.len();
    }
    assert!(copies > 5 && overtaken > 5 && failed > 5);
}

/// Never replies, and counts the running requests.
struct Silent {
    running: Arc<AtomicUsize>,
}

struct Running(Arc<AtomicUsize>);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl PeerHandler for Silent {
    fn handle(
        &self,
        _from: NodeId,
        _class: PeerClass,
        _request: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, HandleError>> {
        self.running.fetch_add(1, Ordering::Relaxed);
        let running = Running(Arc::clone(&self.running));
        async move {
            let _running = running;
            std::future::pending().await
        }
        .boxed()
    }
}

#[test]
fn a_new_connection_drops_what_the_older_one_asked_for() {
    let mut world = World::new(1);
    let running = Arc::new(AtomicUsize::new(0));
    let mesh = world.network.mesh(NodeId::new(2));
    let handler = Arc::new(Silent {
        running: Arc::clone(&running),
    });
    world.within(node(2), || mesh.serve(handler));
    let first = call_in_turn(&mut world, 5, DEADLINE);
    world.run(Duration::from_millis(100));
    assert_eq!(running.load(Ordering::Relaxed), 5);
    world.network.cut(node(1), node(2), Cut::Reset);
    let replies = world.finish(first, DEADLINE);
    assert!(
        replies
            .iter()
            .all(|reply| matches!(reply, Err(BusError::Lost(_))))
    );
    world.network.heal_all();
    world.run(Duration::from_secs(1));
    let _second = call_in_turn(&mut world, 2, DEADLINE);
    world.run(Duration::from_millis(100));
    assert_eq!(running.load(Ordering::Relaxed), 2);
}

#[test]
fn a_silent_cut_stops_requests_and_replies() {
    for (from, to) in [(node(1), node(2)), (node(2), node(1))] {
        let mut world = World::new(1);
        let seen = serve(&mut world, 2);
        replies_of(&mut world, 3, DEADLINE);
        world.network.cut(from, to, Cut::Silent);
        let replies = replies_of(&mut world, 3, Duration::from_secs(1));
        assert!(replies.iter().all(|reply| *reply == Err(BusError::Timeout)));
        let forward = seen.lock().unwrap().len() == 6;
        assert_eq!(forward, from == node(2));
        // In the end the connection is given up, and none can be opened.
        world.run(Duration::from_secs(10));
        let replies = replies_of(&mut world, 1, DEADLINE);
        assert_matches!(replies[0], Err(BusError::Unreachable(_)));
        world.network.heal_all();
        world.run(Duration::from_secs(3));
        assert_eq!(replies_of(&mut world, 1, DEADLINE), [Ok(number(0))]);
    }
}

#[test]
fn requests_of_a_late_cut_come_after_the_heal() {
    let mut world = World::new(1);
    let seen = serve(&mut world, 2);
    replies_of(&mut world, 1, DEADLINE);
    world.network.cut(node(1), node(2), Cut::Late);
    replies_of(&mut world, 20, Duration::from_secs(1));
    world.run(Duration::from_secs(8));
    assert_eq!(seen.lock().unwrap().len(), 1);
    world.network.heal_all();
    world.run(Duration::from_secs(3));
    let seen = seen.lock().unwrap();
    assert_eq!(seen.len(), 21);
    assert!(!seen[1..].is_sorted());
}

#[test]
fn calls_to_a_killed_process_are_lost_then_unreachable() {
    let mut world = World::new(1);
    let _seen = serve(&mut world, 2);
    replies_of(&mut world, 1, DEADLINE);
    let bus = bus(&world, 1);
    let class = PeerClass::Control;
    let slow = world.spawn(node(1), async move {
        // The reply is due after 6 ms, when the process is already dead.
        let reply = bus.call(NodeId::new(2), class, number(6), DEADLINE).await;
        (
            reply,
            bus.call(NodeId::new(2), class, number(6), DEADLINE).await,
        )
    });
    world.run(Duration::from_millis(5));
    world.kill(node(2), Death::Process);
    let (first, second) = world.finish(slow, Duration::from_secs(1));
    assert_matches!(first, Err(BusError::Lost(_)));
    assert_matches!(second, Err(BusError::Unreachable(_)));
    // It comes back as a new process.
    let _seen = serve(&mut world, 2);
    world.run(Duration::from_secs(1));
    assert_eq!(replies_of(&mut world, 1, DEADLINE), [Ok(number(0))]);
}

#[test]
fn calls_to_an_unpowered_machine_time_out() {
    let mut world = World::new(1);
    let _seen = serve(&mut world, 2);
    replies_of(&mut world, 1, DEADLINE);
    world.kill(node(2), Death::Power);
    assert_eq!(
        replies_of(&mut world, 1, Duration::from_secs(1)),
        [Err(BusError::Timeout)]
    );
    let calls = call_in_turn(&mut world, 1, DEADLINE);
    let replies = world.finish(calls, Duration::from_secs(10));
    assert_matches!(replies[0], Err(BusError::Lost(_)));
    let calls = call_in_turn(&mut world, 1, Duration::from_millis(500));
    let replies = world.finish(calls, Duration::from_secs(10));
    assert_matches!(replies[0], Err(BusError::Unreachable(_)));
}

#[test]
fn a_dial_that_its_peer_does_not_survive_leaves_no_link_without_features() {
    for killed_at in 1..80 {
        let mut world = World::new(1);
        world.network.set_profile(storm(0));
        serve(&mut world, 2);
        let call = |world: &mut World| {
            let (bus, permit) = (bus(world, 1), SendPermit::for_features(1));
            world.spawn(node(1), async move {
                bus.call_permitted(
                    NodeId::new(2),
                    PeerClass::Control,
                    number(0),
                    DEADLINE,
                    permit,
                )
                .await
            })
        };
        call(&mut world);
        world.run(Duration::from_millis(killed_at));
        world.kill(node(2), Death::Process);
        world.run(Duration::from_millis(200));
        serve(&mut world, 2);
        let second = call(&mut world);
        assert_eq!(world.finish(second, DEADLINE), Ok(number(0)), "{killed_at}");
    }
}

#[test]
fn a_request_can_be_withdrawn_while_the_link_dials() {
    let mut world = World::new(1);
    let seen = serve(&mut world, 2);
    world.network.cut(node(1), node(2), Cut::Silent);
    let bus = bus(&world, 1);
    let permit = SendPermit::default();
    let given = permit.clone();
    let call = world.spawn(node(1), async move {
        let class = PeerClass::Forward;
        bus.call_permitted(NodeId::new(2), class, number(1), DEADLINE, given)
            .await
    });
    world.run(Duration::from_millis(100));
    assert!(permit.withdraw());
    world.network.heal_all();
    let reply = world.finish(call, DEADLINE);
    assert_matches!(reply, Err(BusError::Unreachable(_)));
    world.run(Duration::from_secs(3));
    assert!(seen.lock().unwrap().is_empty());
    assert_eq!(world.network.counters().withdrawn, 1);
}

#[test]
fn a_refused_request_closes_the_connection() {
    let mut world = World::new(1);
    let _seen = serve(&mut world, 2);
    let bus = bus(&world, 1);
    let call = world.spawn(node(1), async move {
        let nonsense = Bytes::from_static(b"nonsense");
        bus.call(NodeId::new(2), PeerClass::Append, nonsense, DEADLINE)
            .await
    });
    let reply = world.finish(call, Duration::from_secs(1));
    assert_matches!(reply, Err(BusError::Lost(_)));
}

#[test]
fn the_bus_of_a_dead_process_reaches_no_peer() {
    let mut world = World::new(1);
    let _seen = serve(&mut world, 2);
    let old = bus(&world, 1);
    world.network.unplug(node(1), Death::Process);
    let call = world.spawn(Host::Client(0), async move {
        old.call(NodeId::new(2), PeerClass::Append, number(1), DEADLINE)
            .await
    });
    let reply = world.finish(call, Duration::from_secs(1));
    assert_matches!(reply, Err(BusError::Unreachable(_)));
}

#[test]
fn nothing_is_kept_when_all_is_quiet() {
    let mut world = World::new(9);
    world.network.set_profile(storm(30));
    let _seen = serve(&mut world, 2);
    let calls = call_in_turn(&mut world, 500, Duration::from_secs(2));
    world.run(Duration::from_millis(400));
    world.kill(node(2), Death::Process);
    world.finish(calls, DEADLINE);
    world.run(Duration::from_secs(20));
    world.network.with(|state| {
        assert_eq!(state.schedule.len(), 0);
        assert!(state.links.values().all(super::super::link::Link::is_empty));
    });
}
