//! The heartbeat state for one peer.

use std::time::Duration;

use kelp_seams::Monotonic;
use kelp_state::NodeId;
use kelp_wire::{Heartbeat, HeartbeatEcho, HeartbeatStamp};

use super::estimate::Estimate;
use super::exchange::ClockReading;
use super::liveness::{HeartbeatState, Lost, PeerLiveness, PeerReport};
use super::silence::{MISSING_AFTER, Silence, UdpEvent};
use super::window::Window;

/// Keeps the content of a peer's newest heartbeat, and only counts of the older ones.
#[derive(Debug, Default)]
pub(super) struct PeerHeartbeats {
    sent: u64,
    received: u64,
    window: Window,
    newest: Option<Newest>,
    estimate: Estimate,
    silence: Silence,
}

#[derive(Debug)]
struct Newest {
    boot: u64,
    sequence: u64,
    /// By the peer's clocks.
    sent: HeartbeatStamp,
    /// By the clocks here.
    received: ClockReading,
    interval: Duration,
    lost_there: Option<Lost>,
    reported: PeerReport,
}

impl PeerHeartbeats {
    /// The sequence of the next heartbeat to the peer.
    pub(super) fn next_sequence(&mut self) -> u64 {
        self.sent += 1;
        self.sent
    }

    /// The echo for a heartbeat sent now.
    pub(super) fn echo(&self, now: ClockReading) -> Option<HeartbeatEcho> {
        let newest = self.newest.as_ref()?;
        let lost = self.lost(now.monotonic)?;
        let held = now
            .monotonic
            .saturating_duration_since(newest.received.monotonic);
        Some(HeartbeatEcho {
            boot: newest.boot,
            sequence: newest.sequence,
            sent: newest.sent,
            received_wall_millis: newest.received.wall.get(),
            held_nanos: u64::try_from(held.as_nanos()).unwrap_or(u64::MAX),
            received: lost.received,
            window: lost.window,
        })
    }

    /// Records a verified heartbeat; `false` if duplicate or late. Echoes must match `own_boot`.
    pub(super) fn accept(
        &mut self,
        heartbeat: &Heartbeat<'_>,
        own_boot: u64,
        now: ClockReading,
    ) -> bool {
        if !self.window.accept(heartbeat.boot, heartbeat.sequence) {
            return false;
        }
        self.received += 1;
        if !self.window.is_newest(heartbeat.boot, heartbeat.sequence) {
            return true;
        }
        let restarted = |newest: &Newest| newest.boot != heartbeat.boot;
        if self.newest.as_ref().is_some_and(restarted) {
            self.estimate = Estimate::default();
        }
        let echo = heartbeat.echo.filter(|echo| echo.boot == own_boot);
        if let Some(echo) = &echo {
            self.estimate.add(echo, heartbeat.sent, now);
        }
        self.newest = Some(Newest {
            boot: heartbeat.boot,
            sequence: heartbeat.sequence,
            sent: heartbeat.sent,
            received: now,
            interval: Duration::from_millis(heartbeat.interval_millis.max(1).into()),
            lost_there: echo.and_then(lost_there),
            reported: reported(heartbeat),
        });
        true
    }

    /// Updates the state from TCP reachability.
    pub(super) fn inspect(&mut self, is_reachable: bool, now: Monotonic) -> Option<UdpEvent> {
        self.silence.inspect(self.heard(), is_reachable, now)
    }

    pub(super) fn liveness(&self, node: NodeId, now: Monotonic) -> PeerLiveness {
        let newest = self.newest.as_ref();
        PeerLiveness {
            node,
            state: self.state(now),
            age: self
                .heard()
                .map(|heard| now.saturating_duration_since(heard)),
            round_trip: self.estimate.round_trip(now),
            clock_offset_millis: self.estimate.offset_millis(now),
            lost: self.lost(now),
            lost_there: newest.and_then(|newest| newest.lost_there),
            sent: self.sent,
            received: self.received,
            reported: newest.map(|newest| newest.reported.clone()),
        }
    }

    /// The state at `now`, even between periodic checks.
    fn state(&self, now: Monotonic) -> HeartbeatState {
        let age = |heard| now.saturating_duration_since(heard);
        match self.silence.state() {
            HeartbeatState::Arriving if self.heard().map(age) >= Some(MISSING_AFTER) => {
                HeartbeatState::Missing
            }
            state => state,
        }
    }

    fn heard(&self) -> Option<Monotonic> {
        Some(self.newest.as_ref()?.received.monotonic)
    }

    /// Recent loss, including heartbeats that are overdue by at least one interval.
    fn lost(&self, now: Monotonic) -> Option<Lost> {
        let newest = self.newest.as_ref()?;
        let age = now.saturating_duration_since(newest.received.monotonic);
        let intervals = age.as_nanos() / newest.interval.as_nanos().max(1);
        let overdue = u64::try_from(intervals)
            .unwrap_or(u64::MAX)
            .saturating_sub(1);
        self.window.tally(overdue)
    }
}

fn lost_there(echo: HeartbeatEcho) -> Option<Lost> {
    (echo.window > 0).then_some(Lost {
        received: echo.received.min(echo.window),
        window: echo.window,
    })
}

fn reported(heartbeat: &Heartbeat<'_>) -> PeerReport {
    PeerReport {
        role: heartbeat.role,
        term: heartbeat.term,
        committed: heartbeat.committed,
        applied: heartbeat.applied,
        sync_age_millis: heartbeat.sync_age_millis,
        sync_p99_micros: heartbeat.sync_p99_micros,
        disk_free_bytes: heartbeat.disk_free_bytes,
        memory_bytes: heartbeat.memory_bytes,
        software_version: heartbeat.software_version.to_owned(),
    }
}
