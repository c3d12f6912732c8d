use std::io::{self, ErrorKind};
use std::time::Duration;

use kelp_client::{BoxStream, Listener};
use kelp_test_kit::quick_or_full;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinHandle;

use super::{World, address, node, storm};
use crate::sim::{Cut, Death, Host, SimRng};

const TIMEOUT: Duration = Duration::from_mins(10);

fn listener(world: &mut World, host: Host) -> Box<dyn Listener> {
    let transport = world.transport(host);
    let listening = world.spawn(host, async move {
        transport.listen(address(host, 4801)).await.unwrap()
    });
    world.finish(listening, TIMEOUT)
}

/// A stream from the first machine to the second, dialled by name.
fn connected(world: &mut World, from: Host, to: Host) -> (BoxStream, BoxStream) {
    let listener = listener(world, to);
    let accepting = world.spawn(to, async move { listener.accept().await.unwrap().0 });
    let transport = world.transport(from);
    let name = format!("{to}:4801");
    let dialling = world.spawn(from, async move { transport.connect(&name).await.unwrap() });
    let dialled = world.finish(dialling, TIMEOUT);
    (dialled, world.finish(accepting, TIMEOUT))
}

/// Starts to dial from the first node.
fn dial(world: &mut World, address: &'static str) -> JoinHandle<io::Result<BoxStream>> {
    let transport = world.transport(node(1));
    world.spawn(node(1), async move { transport.connect(address).await })
}

fn pattern(length: usize) -> Vec<u8> {
    (0..length)
        .map(|index| u8::try_from(index * 31 % 251).unwrap())
        .collect()
}

async fn send_all(mut stream: impl AsyncWriteExt + Unpin, bytes: Vec<u8>, rng: SimRng) {
    let mut rest = bytes.as_slice();
    while !rest.is_empty() {
        let piece = 1 + rng.index(rest.len().min(50_000));
        stream.write_all(&rest[..piece]).await.unwrap();
        rest = &rest[piece..];
        if rng.chance(300) {
            let pause = rng.duration(Duration::ZERO, Duration::from_millis(50));
            tokio::time::sleep(pause).await;
        }
    }
    stream.shutdown().await.unwrap();
}

async fn read_to_end(mut stream: impl AsyncReadExt + Unpin) -> Vec<u8> {
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).await.unwrap();
    bytes
}

#[test]
fn bytes_arrive_intact_and_in_order_despite_packet_faults() {
    for seed in 0..quick_or_full(6, 24) {
        let mut world = World::coarse(seed);
        let rng = SimRng::new(seed).fork("test");
        world.network.set_profile(storm(rng.below(200)));
        let (near, far) = connected(&mut world, node(1), node(2));
        let (near_read, near_write) = tokio::io::split(near);
        let (far_read, far_write) = tokio::io::split(far);
        let sent = pattern(1 + rng.index(600_000));
        let back = pattern(1 + rng.index(300_000));
        world.spawn(
            node(1),
            send_all(near_write, sent.clone(), rng.fork("near")),
        );
        world.spawn(node(2), send_all(far_write, back.clone(), rng.fork("far")));
        let received = world.spawn(node(2), read_to_end(far_read));
        let received_back = world.spawn(node(1), read_to_end(near_read));
        for _ in 0..6 {
            let (from, to) = *rng.pick(&[(node(1), node(2)), (node(2), node(1))]);
            world
                .network
                .cut(from, to, *rng.pick(&[Cut::Silent, Cut::Late]));
            world.run(rng.duration(Duration::ZERO, Duration::from_secs(3)));
            world.network.heal(from, to);
            world.run(rng.duration(Duration::ZERO, Duration::from_millis(500)));
        }
        assert!(world.finish(received, TIMEOUT) == sent, "seed {seed}");
        assert!(world.finish(received_back, TIMEOUT) == back, "seed {seed}");
    }
}

#[test]
fn nothing_passes_a_silent_cut_and_all_of_it_comes_after_the_heal() {
    let mut world = World::coarse(1);
    let (mut near, far) = connected(&mut world, node(1), node(2));
    world.network.cut(node(1), node(2), Cut::Silent);
    let before = world.network.counters().delivered;
    world.spawn(node(1), async move {
        near.write_all(b"held").await.unwrap();
        near.shutdown().await.unwrap();
    });
    let received = world.spawn(node(2), read_to_end(far));
    world.run(Duration::from_secs(20));
    assert!(!received.is_finished());
    assert_eq!(world.network.counters().delivered, before);
    world.network.heal(node(1), node(2));
    assert_eq!(world.finish(received, Duration::from_secs(3)), b"held");
}

#[test]
fn a_cut_of_one_way_leaves_the_other() {
    let mut world = World::new(1);
    let (mut near, mut far) = connected(&mut world, node(1), node(2));
    world.network.cut(node(1), node(2), Cut::Silent);
    world.spawn(node(2), async move {
        far.write_all(b"through").await.unwrap();
        std::future::pending::<()>().await;
    });
    let received = world.spawn(node(1), async move {
        let mut bytes = [0; 7];
        near.read_exact(&mut bytes).await.unwrap();
        bytes
    });
    assert_eq!(world.finish(received, Duration::from_secs(1)), *b"through");
}

#[test]
fn a_dial_waits_out_a_silent_cut_and_fails_in_the_end() {
    let mut world = World::coarse(1);
    let _listener = listener(&mut world, node(2));
    world.network.cut(node(2), node(1), Cut::Silent);
    let dialling = dial(&mut world, "n2:4801");
    world.run(Duration::from_millis(1500));
    world.network.heal_all();
    assert!(world.finish(dialling, Duration::from_secs(4)).is_ok());
    world.network.cut(node(1), node(2), Cut::Silent);
    let dialling = dial(&mut world, "n2:4801");
    let error = world.finish(dialling, TIMEOUT).err().unwrap();
    assert_eq!(error.kind(), ErrorKind::TimedOut);
}

#[test]
fn a_dial_that_is_sent_again_does_not_follow_a_node_to_its_new_address() {
    let mut world = World::coarse(1);
    let _listener = listener(&mut world, node(2));
    world.network.cut(node(1), node(2), Cut::Silent);
    let dialling = dial(&mut world, "peer2:4801");
    world.run(Duration::from_millis(500));
    world.network.move_nodes();
    world.network.heal_all();
    let error = world.finish(dialling, TIMEOUT).err().unwrap();
    assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
}

#[test]
fn a_reset_cut_breaks_streams_and_refuses_dials_at_once() {
    let mut world = World::new(1);
    let (near, far) = connected(&mut world, node(1), node(2));
    let _listener = listener(&mut world, node(2));
    world.network.cut(node(2), node(1), Cut::Reset);
    for (host, mut stream) in [(node(1), near), (node(2), far)] {
        let reading = world.spawn(host, async move { stream.read_u8().await });
        let error = world.finish(reading, 2 * super::TICK).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ConnectionReset);
    }
    let dialling = dial(&mut world, "n2:4801");
    let error = world.finish(dialling, 5 * super::TICK).err().unwrap();
    assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
}

#[test]
fn nobody_answers_at_a_port_that_is_closed() {
    let mut world = World::new(1);
    drop(listener(&mut world, node(2)));
    let dialling = dial(&mut world, "10.0.0.2:4801");
    let error = world.finish(dialling, 5 * super::TICK).err().unwrap();
    assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
}

#[test]
fn a_writer_waits_when_the_reader_does_not_read() {
    for seed in 0..8 {
        let mut world = World::coarse(seed);
        let (near, far) = connected(&mut world, node(1), node(2));
        let bytes = pattern(1_000_000);
        let rng = SimRng::new(seed);
        let sending = world.spawn(node(1), send_all(near, bytes.clone(), rng));
        world.run(Duration::from_secs(30));
        assert!(!sending.is_finished());
        let received = world.spawn(node(2), read_to_end(far));
        assert!(world.finish(received, TIMEOUT) == bytes);
    }
}

#[test]
fn what_was_sent_before_a_close_arrives() {
    let mut world = World::new(1);
    let (mut near, far) = connected(&mut world, node(1), node(2));
    world.spawn(node(1), async move {
        near.write_all(b"last words").await.unwrap();
    });
    let received = world.spawn(node(2), read_to_end(far));
    assert_eq!(world.finish(received, TIMEOUT), b"last words");
}

#[test]
fn a_close_with_unread_bytes_resets_the_other_side() {
    let mut world = World::new(1);
    let (mut near, far) = connected(&mut world, node(1), node(2));
    let writing = world.spawn(node(1), async move {
        near.write_all(b"unread").await.unwrap();
        near
    });
    let mut near = world.finish(writing, TIMEOUT);
    world.run(Duration::from_millis(5));
    drop(far);
    let reading = world.spawn(node(1), async move { near.read_u8().await });
    let error = world.finish(reading, TIMEOUT).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::ConnectionReset);
}

#[test]
fn streams_of_a_killed_process_end_and_its_ports_refuse() {
    let mut ends = Vec::new();
    for seed in 0..16 {
        let mut world = World::new(seed);
        let (mut near, far) = connected(&mut world, node(1), node(2));
        world.spawn(node(2), async move {
            let _far = far;
            std::future::pending::<()>().await;
        });
        world.run(Duration::from_millis(3));
        let reading = world.spawn(node(1), async move { (near.read_u8().await, near) });
        world.kill(node(2), Death::Process);
        let (read, mut near) = world.finish(reading, 5 * super::TICK);
        ends.push(read.unwrap_err().kind());
        // What is written now is answered with a reset, if there was none yet.
        let writing = world.spawn(node(1), async move {
            while near.write_all(b"anybody?").await.is_ok() {
                tokio::time::sleep(super::TICK).await;
            }
        });
        world.finish(writing, Duration::from_secs(1));
        let dialling = dial(&mut world, "n2:4801");
        let error = world.finish(dialling, 5 * super::TICK).err().unwrap();
        assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
        let again = connected(&mut world, node(1), node(2));
        drop(again);
    }
    assert!(ends.contains(&ErrorKind::ConnectionReset));
    assert!(ends.contains(&ErrorKind::UnexpectedEof));
}

#[test]
fn streams_to_an_unpowered_machine_hang_until_restart_or_timeout() {
    let mut world = World::coarse(3);
    let (mut near, far) = connected(&mut world, node(1), node(2));
    let (mut idle, far_idle) = connected(&mut world, node(3), node(2));
    world.kill(node(2), Death::Power);
    drop((far, far_idle));
    let reading = world.spawn(node(3), async move { idle.read_u8().await });
    let talking = world.spawn(node(1), async move {
        near.write_all(b"anybody?").await.unwrap();
        near.read_u8().await
    });
    let dialling = dial(&mut world, "n2:4801");
    world.run(Duration::from_secs(10));
    assert!(!talking.is_finished());
    assert!(!dialling.is_finished());
    dialling.abort();
    let _back = listener(&mut world, node(2));
    let error = world.finish(talking, Duration::from_secs(5)).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::ConnectionReset);
    assert!(!reading.is_finished());
    let error = world.finish(reading, Duration::from_secs(90)).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::TimedOut);
}

#[test]
fn connections_are_forgotten_when_both_ends_are_gone() {
    let mut world = World::coarse(5);
    world.network.set_profile(storm(50));
    for round in 0..20 {
        let (mut near, far) = connected(&mut world, node(1), node(2));
        world.spawn(node(1), async move {
            near.write_all(&[7; 5000]).await.ok();
        });
        world.run(Duration::from_millis(round));
        drop(far);
    }
    world.run(Duration::from_mins(3));
    world.network.with(|state| {
        assert_eq!(state.connections.len(), 0);
        assert_eq!(state.dials.len(), 0);
        assert_eq!(state.schedule.len(), 0);
    });
}

#[test]
fn a_machine_reaches_itself_whatever_is_cut() {
    let mut world = World::new(1);
    world.network.set_profile(storm(900));
    world.network.cut(node(1), node(1), Cut::Silent);
    let (mut near, far) = connected(&mut world, node(1), node(1));
    world.spawn(
        node(1),
        async move { near.write_all(b"self").await.unwrap() },
    );
    let received = world.spawn(node(1), read_to_end(far));
    assert_eq!(world.finish(received, Duration::from_secs(1)), b"self");
}
