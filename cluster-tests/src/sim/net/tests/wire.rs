//! The peer links of production over simulated streams: TLS, greetings, frames, heartbeat secrets.

use std::sync::Arc;
use std::time::Duration;

use kelp_raft::{BusError, PeerBus, PeerClass};
use kelp_seams::{ManualClock, SeededRng, WallMillis};
use kelp_server::peer::{
    DirectoryBook, PeerLimits, PeerLinks, PeerOptions, PeerServer, RefusalReason,
};
use kelp_server::security::tls::PeerTls;
use kelp_state::{Boot, DatabaseId, NodeId, StateError};

use super::mesh::{DEADLINE, Echo, Seen, number};
use super::{World, address, node, storm};
use crate::sim::certificates::{CLUSTER, material};
use crate::sim::{Cut, Death};

/// 2027-01-15, where simulated clocks start.
const WALL: WallMillis = WallMillis::new(1_800_000_000_000);

/// A state that knows no directory yet.
struct Unknown;

impl DirectoryBook for Unknown {
    fn directory_of(&self, _node: NodeId) -> Result<Option<DatabaseId>, StateError> {
        Ok(None)
    }
}

struct WireNode {
    links: PeerLinks,
    seen: Seen,
    _server: PeerServer,
}

/// A node of two that serves its peer port; `wall` is its time and `proof` the node whose
/// certificate it has.
fn start(world: &mut World, id: u16, proof: u16, wall: WallMillis) -> WireNode {
    let transport = world.transport(node(id));
    let starting = world.spawn(node(id), async move {
        let clock = ManualClock::new();
        clock.set_wall(wall);
        let clock = Arc::new(clock);
        let proof = NodeId::new(proof);
        let tls = PeerTls::new(&material(proof, clock.clone()), CLUSTER, proof).unwrap();
        let options = PeerOptions {
            node: proof,
            boot: Boot::new(1),
            directory: DatabaseId::from_bytes([1; 16]),
            limits: PeerLimits::default(),
        };
        let rng = Arc::new(SeededRng::new(id.into()));
        let listener = transport.listen(address(node(id), 4801)).await.unwrap();
        let unknown = Arc::new(Unknown);
        let links = PeerLinks::start(options, transport, tls, clock, rng, unknown);
        for peer in [1, 2] {
            links.set_peer_address(NodeId::new(peer), format!("n{peer}:4801"));
        }
        let seen = Seen::default();
        let handler = Arc::new(Echo {
            seen: Arc::clone(&seen),
        });
        let server = PeerServer::start(listener, &links, handler).unwrap();
        WireNode {
            links,
            seen,
            _server: server,
        }
    });
    world.finish(starting, DEADLINE)
}

fn call(
    world: &mut World,
    links: &PeerLinks,
    request: u32,
    class: PeerClass,
) -> Result<u32, BusError> {
    let reply = links.call(NodeId::new(2), class, number(request), DEADLINE);
    let waiting = world.spawn(node(1), reply);
    let reply = world.finish(waiting, 2 * DEADLINE)?;
    Ok(u32::from_be_bytes(reply.as_ref().try_into().unwrap()))
}

#[test]
fn peers_shake_hands_and_call_in_simulated_time() {
    let mut world = World::new(1);
    let dialler = start(&mut world, 1, 1, WALL);
    let server = start(&mut world, 2, 2, WALL);
    for class in [PeerClass::Control, PeerClass::Append, PeerClass::Snapshot] {
        assert_eq!(call(&mut world, &dialler.links, 6, class), Ok(6));
    }
    assert_eq!(*server.seen.lock().unwrap(), [6, 6, 6]);
    // Only simulated latency counts, not CPU time.
    assert!(world.now.as_nanos() < 100_000_000, "{:?}", world.now);
}

#[test]
fn calls_come_through_a_storm_in_order() {
    let mut world = World::new(2);
    world.network.set_profile(storm(20));
    let dialler = start(&mut world, 1, 1, WALL);
    let server = start(&mut world, 2, 2, WALL);
    let calls: Vec<_> = (0..200)
        .map(|index| {
            let request = number(index);
            let (peer, class) = (NodeId::new(2), PeerClass::Append);
            dialler.links.call(peer, class, request, DEADLINE)
        })
        .collect();
    let waiting = world.spawn(node(1), futures_util::future::join_all(calls));
    for (index, reply) in (0..).zip(world.finish(waiting, DEADLINE)) {
        assert_eq!(reply, Ok(number(index)));
    }
    assert_eq!(*server.seen.lock().unwrap(), (0..200).collect::<Vec<_>>());
}

#[test]
fn links_come_back_after_cuts_and_deaths() {
    let mut world = World::new(3);
    let dialler = start(&mut world, 1, 1, WALL);
    let server = start(&mut world, 2, 2, WALL);
    let class = PeerClass::Control;
    assert_eq!(call(&mut world, &dialler.links, 1, class), Ok(1));
    world.network.cut(node(1), node(2), Cut::Silent);
    let error = call(&mut world, &dialler.links, 2, class).unwrap_err();
    assert!(matches!(error, BusError::Lost(_)), "{error:?}");
    world.network.heal_all();
    world.run(Duration::from_secs(2));
    assert_eq!(call(&mut world, &dialler.links, 3, class), Ok(3));
    drop(server);
    world.kill(node(2), Death::Power);
    let error = call(&mut world, &dialler.links, 4, class).unwrap_err();
    assert!(matches!(error, BusError::Lost(_)), "{error:?}");
    let _server = start(&mut world, 2, 2, WALL);
    world.run(Duration::from_secs(1));
    assert_eq!(call(&mut world, &dialler.links, 5, class), Ok(5));
}

#[test]
fn a_clock_far_off_and_a_wrong_certificate_are_refused() {
    let late = WallMillis::new(WALL.get() + 30 * 365 * 86_400_000);
    for (proof, wall) in [(2, late), (3, WALL)] {
        let mut world = World::new(4);
        let dialler = start(&mut world, 1, 1, WALL);
        let server = start(&mut world, 2, proof, wall);
        let class = PeerClass::Append;
        let error = call(&mut world, &dialler.links, 1, class).unwrap_err();
        assert!(matches!(error, BusError::Unreachable(_)), "{error:?}");
        world.run(Duration::from_secs(1));
        let refused = server.links.book().refusals(RefusalReason::Handshake);
        assert_eq!(refused, 1, "with the certificate of node {proof}");
    }
}
