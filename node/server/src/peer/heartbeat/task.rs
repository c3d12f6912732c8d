//! The task that sends and receives heartbeats.

use std::convert::Infallible;
use std::time::Duration;

use bytes::BytesMut;
use kelp_admin::lock::lock;
use kelp_client::Datagrams;
use kelp_state::NodeId;
use kelp_wire::{DATAGRAM_BYTES_MAX, HEARTBEAT_BYTES_MAX};
use tokio::time::{Instant, interval, sleep, sleep_until};

use super::exchange::ClockReading;
use super::host::HostSample;
use super::intake::{Intake, Verdict};
use super::silence::UdpEvent;
use super::targets::Targets;
use super::{HEARTBEAT_INTERVAL, Heartbeats};

/// Pause before a failed bind is retried.
const BIND_PAUSE: Duration = Duration::from_secs(5);

/// Pause after a receive error, such as a memory shortage.
const RECEIVE_PAUSE: Duration = Duration::from_millis(50);

/// Interval between checks of TCP reachability.
const CHECK_INTERVAL: Duration = HEARTBEAT_INTERVAL.saturating_mul(5);

/// Interval between samples of free disk space and memory use.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);

impl Heartbeats {
    /// Sends, receives and samples until it is dropped.
    pub(crate) async fn run(&self) -> Infallible {
        let (never, _): (Infallible, Infallible) = tokio::join!(self.exchange(), self.sample());
        never
    }

    /// Sends and receives. Retries a failed bind; the node works without heartbeats.
    async fn exchange(&self) -> Infallible {
        let mut warned = false;
        loop {
            let error = match self.transport.bind_datagrams(self.address).await {
                Ok(socket) => {
                    let socket = socket.as_ref();
                    return tokio::join!(self.send(socket), self.receive(socket)).0;
                }
                Err(error) => error,
            };
            if !warned {
                warned = true;
                let address = self.address;
                tracing::warn!(
                    %address,
                    %error,
                    "no udp port for heartbeats; the node works without them"
                );
            }
            self.run_without_socket().await;
        }
    }

    /// Keeps updating peer states during the pause between bind attempts.
    async fn run_without_socket(&self) {
        let mut checks = interval(CHECK_INTERVAL);
        let until = Instant::now() + BIND_PAUSE;
        while checks.tick().await < until {
            let sample = self.host.inspect();
            lock(&self.exchange).set_peers(&sample.peers);
            self.compare_with_tcp();
        }
    }

    async fn send(&self, socket: &dyn Datagrams) -> Infallible {
        let mut targets = Targets::new(self.transport.clone(), self.address);
        let mut beat_at = Instant::now();
        let mut next_check = Instant::now() + CHECK_INTERVAL;
        let mut buffer = BytesMut::with_capacity(HEARTBEAT_BYTES_MAX);
        loop {
            tokio::select! {
                () = sleep_until(beat_at) => beat_at = self.ticks.deadline(HEARTBEAT_INTERVAL),
                () = targets.next() => continue,
            }
            let sample = self.host.inspect();
            lock(&self.exchange).set_peers(&sample.peers);
            targets.retain(&sample.peers);
            for peer in &sample.peers {
                self.send_to(*peer, &sample, socket, &mut targets, &mut buffer);
            }
            if Instant::now() >= next_check {
                next_check = Instant::now() + CHECK_INTERVAL;
                self.compare_with_tcp();
            }
        }
    }

    fn send_to(
        &self,
        peer: NodeId,
        sample: &HostSample,
        socket: &dyn Datagrams,
        targets: &mut Targets,
        buffer: &mut BytesMut,
    ) {
        let Some(text) = self.host.address(peer, self.address.is_ipv4()) else {
            return;
        };
        let Some(address) = targets.address(peer, &text, Instant::now()) else {
            return;
        };
        let Some(secret) = self.host.dialled_secret(peer) else {
            return;
        };
        buffer.clear();
        let now = ClockReading::of(&*self.clock);
        lock(&self.exchange).beat(peer, &sample.vitals, &secret, now, buffer);
        if !buffer.is_empty() && socket.try_send_to(buffer, address).is_err() {
            self.count_dropped();
        }
    }

    fn compare_with_tcp(&self) {
        let reachable = self.host.reachable();
        let now = self.clock.monotonic();
        let events = lock(&self.exchange).inspect(&reachable, now);
        for (peer, events) in events {
            let (peer, port) = (peer.get(), self.address.port());
            match events {
                UdpEvent::Blocked => tracing::warn!(
                    peer,
                    port,
                    "udp heartbeats of a peer do not arrive; the cluster works without them"
                ),
                UdpEvent::Unblocked => {
                    tracing::info!(peer, "udp heartbeats of a peer arrive again");
                }
            }
        }
    }

    async fn receive(&self, socket: &dyn Datagrams) -> Infallible {
        // One extra byte detects oversized datagrams.
        let mut buffer = [0; DATAGRAM_BYTES_MAX + 1];
        let mut intake = Intake::new(Instant::now());
        loop {
            let received = socket.receive_from(&mut buffer).await;
            let Ok((length, from)) = received else {
                sleep(RECEIVE_PAUSE).await;
                continue;
            };
            match intake.classify(Instant::now()) {
                Verdict::Process => {
                    self.handle_datagram(buffer.get(..length).unwrap_or_default(), from);
                }
                Verdict::Drop => self.count_dropped(),
                Verdict::DropAndPause(until) => {
                    self.count_dropped();
                    sleep_until(until).await;
                }
            }
        }
    }

    async fn sample(&self) -> Infallible {
        loop {
            self.host.sample().await;
            sleep(SAMPLE_INTERVAL).await;
        }
    }
}
