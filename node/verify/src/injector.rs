//! Injects one fault after another, records each with its effect, and always undoes it.

mod replacement;
mod rounds;
mod split;

use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_history::{Anomaly, Mark, Note};
use kelp_seams::Monotonic;
use kelp_server::ports::services::members::RequestedChange;
use kelp_wire::NodeId;
use kelp_workloads::Env;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::deck::Deck;
use crate::effect::{Looks, report};
use crate::fault::{Action, Fault, FaultKind, Nemesis};
use crate::pause::Writes;
use crate::routes::Routes;
use crate::seconds;
use crate::servers::{Servers, View, leader};
use crate::verdict::FaultLine;
pub(crate) use replacement::REPLACEMENT_STEPS;

/// The time without faults between two, for the cluster to recover and the clients to read.
pub(crate) const CALM: Duration = Duration::from_millis(1_500);

/// No fault begins with less time left.
const TIME_LEFT_MIN: Duration = Duration::from_secs(3);

/// How often processes and conditions are checked.
const TICK: Duration = Duration::from_millis(100);

/// The time for the servers to answer again, or for one change of members or leader.
const RECOVERY_TIME_MAX: Duration = Duration::from_secs(30);

pub(crate) struct Injector<'a> {
    pub(crate) env: &'a Env,
    /// Those that have the keys.
    pub(crate) servers: Servers,
    pub(crate) nemesis: &'a mut dyn Nemesis,
    /// True once the user wants the run to end.
    pub(crate) interrupted: watch::Receiver<bool>,
    /// Set when a node has ended by itself, or an action has failed. No fault follows.
    pub(crate) is_broken: bool,
    pub(crate) routes: &'a Routes,
    /// The time without faults after each.
    pub(crate) calm: Duration,
}

impl Injector<'_> {
    /// Runs until `end`, and passes a line about each fault to `say`. Returns the kinds that struck.
    pub(crate) async fn run(
        &mut self,
        deck: &mut Deck,
        end: Instant,
        say: &mut dyn FnMut(&str),
    ) -> Vec<FaultKind> {
        let mut struck = Vec::new();
        deck.nodes = self.servers.ids();
        self.pass(CALM.min(end.saturating_duration_since(Instant::now())))
            .await;
        while self.goes_on() && Instant::now() + TIME_LEFT_MIN < end {
            let before = self.servers.look().await;
            let Some(fault) = deck.deal(leader(&before)) else {
                break;
            };
            let from = self.env.now();
            lock(&self.routes.losses).begin_fault(&fault.actions, self.servers.ports());
            self.env.history().nemesis(from, &fault.text, Mark::Begun);
            let effect = self.strike(&fault, &before).await;
            struck.push(fault.kind);
            if effect.is_none() {
                deck.note_no_effect(fault.kind);
            }
            self.end(fault.kind_name(), fault.text, from, effect, say)
                .await;
        }
        self.pass(end.saturating_duration_since(Instant::now()))
            .await;
        struck
    }

    /// Records the end of a fault, lets the servers recover, and passes its line to `say`.
    async fn end(
        &mut self,
        kind: String,
        text: String,
        from: Monotonic,
        effect: Option<String>,
        say: &mut dyn FnMut(&str),
    ) {
        let (history, ended) = (self.env.history(), self.env.now());
        let (from, to) = (from.as_nanos(), ended.as_nanos());
        history.nemesis(ended, &text, Mark::Ended);
        let note = Note::Fault {
            kind: kind.clone(),
            text: text.clone(),
            from,
            to,
            effect: effect.clone(),
        };
        history.note(ended, note);
        let all_answer = |view: &View, ids: &[u16]| ids.iter().all(|id| view.contains_key(id));
        if self.goes_on() && !self.wait_until(all_answer).await {
            self.give_up(format!("not all servers answer after the fault: {text}"));
        }
        lock(&self.routes.losses).end(self.env.now());
        self.pass(self.calm).await;
        let now = self.env.now().as_nanos();
        let pause = history.with_calls(|calls| Writes::since(calls, from).longest_gap(from, now));
        say(&FaultLine::new(kind, text, [from, to], effect, seconds(pause)).to_string());
    }

    /// Begins and ends the fault, and returns its effect.
    async fn strike(&mut self, fault: &Fault, before: &View) -> Option<String> {
        let (begun, mut remedies) = (Instant::now(), Vec::new());
        for action in &fault.actions {
            // An action that fails may have been executed in part. Only a clock must not be set back twice.
            let is_done = self.act(*action).await;
            let is_due = |remedy: &Action| {
                !remedies.contains(remedy) && (is_done || !matches!(remedy, Action::Clock { .. }))
            };
            let remedy = action.remedy().filter(is_due);
            remedies.extend(remedy);
            if !self.goes_on() {
                break;
            }
        }
        let effect = match fault.kind {
            _ if !self.goes_on() => None,
            FaultKind::Members => self.replace_member(before).await,
            FaultKind::Move => self.move_leader(before).await,
            _ => {
                self.pass(fault.time).await;
                let elapsed = i64::try_from(begun.elapsed().as_secs()).unwrap_or(i64::MAX);
                let during = &self.servers.look().await;
                Looks {
                    before,
                    during,
                    elapsed,
                }
                .effect(fault)
            }
        };
        for remedy in remedies {
            self.act(remedy).await;
        }
        effect
    }

    /// Lets the added node become a voter and the leader, and removes it.
    async fn replace_member(&mut self, before: &View) -> Option<String> {
        let members = |view: &View| {
            let report =
                report(view, leader(view)?).or_else(|| report(view, *view.keys().next()?))?;
            (!report.members_changing).then(|| report.members.clone())
        };
        let old = members(before)?;
        let mut added = None;
        let votes = |view: &View, _: &[u16]| {
            let mut all = members(view).into_iter().flatten();
            added =
                all.find(|member| member.voter && !old.iter().any(|known| known.id == member.id));
            added.is_some()
        };
        self.wait_until(votes).await;
        let Some(id) = added.map(|member| member.id) else {
            return self.give_up("an added node has not become a voter".to_owned());
        };
        let has_led = self
            .servers
            .change(RequestedChange::Lead { id: Some(id) })
            .await
            .is_ok();
        self.pass(CALM / 2).await;
        // The reply may be lost with the leader, so the members decide.
        let deadline = Instant::now() + RECOVERY_TIME_MAX;
        while self.goes_on() && Instant::now() < deadline {
            drop(
                self.servers
                    .change(RequestedChange::Remove { id, force: false })
                    .await,
            );
            self.pass(TICK).await;
            if members(&self.servers.look().await)
                .is_some_and(|all| all.iter().all(|member| member.id != id))
            {
                return Some(format!(
                    "n{id} voted{}, and left",
                    if has_led { ", led" } else { "" }
                ));
            }
        }
        self.give_up(format!("the added node {id} could not be removed"))
    }

    async fn move_leader(&mut self, before: &View) -> Option<String> {
        let old = leader(before)?;
        let moved = self
            .servers
            .change(RequestedChange::Lead { id: None })
            .await;
        if let Err(error) = moved {
            self.env
                .history()
                .nemesis(self.env.now(), format!("move: {error}"), Mark::Skipped);
        }
        self.pass(TICK).await;
        let new = leader(&self.servers.look().await).filter(|new| *new != old)?;
        Some(format!("n{new} took over from n{old}"))
    }

    /// Returns whether it has succeeded.
    async fn act(&mut self, action: Action) -> bool {
        let done = self.nemesis.act(action).await;
        self.watch_processes();
        done.map_err(|problem| self.give_up(problem)).is_ok()
    }

    fn give_up(&mut self, reason: String) -> Option<String> {
        self.note(Anomaly::Undecided, reason);
        self.is_broken = true;
        None
    }

    fn note(&self, anomaly: Anomaly, reason: String) {
        let source = if anomaly == Anomaly::Crash {
            "nodes"
        } else {
            "faults"
        }
        .to_owned();
        self.env.history().note(
            self.env.now(),
            Note::Finding {
                source,
                anomaly,
                reason,
            },
        );
    }

    pub(crate) fn goes_on(&self) -> bool {
        !self.is_broken && !*self.interrupted.borrow()
    }

    /// Records what has happened to the processes since the faults ended.
    pub(crate) fn finish(mut self) {
        self.watch_processes();
        for panic in self.nemesis.panics() {
            self.note(panic.anomaly, panic.reason);
        }
    }

    fn watch_processes(&mut self) {
        for crash in self.nemesis.crashes() {
            self.is_broken = true;
            self.note(crash.anomaly, crash.reason);
        }
        for node in self.nemesis.down() {
            self.env.record_down(NodeId::new(node));
        }
    }

    /// Sleeps, unless the run must end.
    pub(crate) async fn pass(&mut self, time: Duration) {
        let end = Instant::now() + time;
        while self.goes_on() && Instant::now() < end {
            sleep(TICK.min(end - Instant::now())).await;
            self.watch_processes();
        }
    }

    /// Returns whether the condition came true in time. It also gets the ids of all servers.
    async fn wait_until(&mut self, holds: impl FnMut(&View, &[u16]) -> bool) -> bool {
        self.wait_within(RECOVERY_TIME_MAX, holds).await
    }

    async fn wait_within(
        &mut self,
        time_max: Duration,
        mut holds: impl FnMut(&View, &[u16]) -> bool,
    ) -> bool {
        let deadline = Instant::now() + time_max;
        while self.goes_on() && Instant::now() < deadline {
            if holds(&self.servers.look().await, &self.servers.ids()) {
                return true;
            }
            self.pass(TICK).await;
        }
        false
    }
}
