//! Rounds of kills and torn logs. After each, the nodes must catch up and writes must continue.

use std::time::Duration;

use kelp_command::words::counted;
use kelp_history::Mark;
use kelp_workloads::{Bulk, Random};

use super::Injector;
use crate::effect::report;
use crate::fault::Action;
use crate::names;
use crate::servers::{View, leader};
use crate::stress::CATCH_UP_TIME_MAX;

const KILL_ALL_EVERY: u32 = 5;
const TORN_PERMILLE: u64 = 500;

/// Many elections.
const OUTAGE_TIME_MAX: Duration = Duration::from_secs(20);

impl Injector<'_> {
    /// Waits until the data has its full size.
    pub(crate) async fn await_fill(&mut self, bulk: &Bulk) -> Option<()> {
        while let left @ 1.. = bulk.unfilled() {
            let lack = format!("{} remained unwritten", counted(left, "key"));
            self.demand(CATCH_UP_TIME_MAX, &lack, &mut |_, _| bulk.unfilled() < left)
                .await?;
        }
        Some(())
    }

    /// Odd rounds kill the leader, even ones any node, and every fifth all nodes.
    pub(crate) async fn kill_in_rounds(
        &mut self,
        count: u32,
        bulk: &Bulk,
        rng: &Random,
        say: &mut dyn FnMut(&str),
    ) -> Option<()> {
        let ids = self.servers.ids();
        self.pass(self.calm).await;
        for round in 1..=count {
            self.pass(rng.duration(Duration::ZERO, self.calm)).await;
            let mut leading = None;
            self.demand(OUTAGE_TIME_MAX, "no node leads", &mut |view, _| {
                leading = leader(view);
                leading.is_some()
            })
            .await?;
            let (kind, victims) = match round {
                _ if round.is_multiple_of(KILL_ALL_EVERY) => ("kill+all", ids.clone()),
                _ if round.is_multiple_of(2) => ("kill", vec![*rng.pick(&ids)]),
                _ => ("kill", vec![leading?]),
            };
            let mut torn = victims.clone();
            torn.retain(|_| round == 1 || rng.chance(TORN_PERMILLE));
            let mut text = format!("kill {}", names(&victims));
            if victims == [leading?] {
                text.push_str(" (leader)");
            }
            if !torn.is_empty() {
                text = format!("{text}, and tear the log of {}", names(&torn));
            }
            let from = self.env.now();
            self.env.history().nemesis(from, &text, Mark::Begun);
            let effect = self.kill_and_restart(&victims, &torn, bulk).await;
            self.end(kind.to_owned(), text, from, effect, say).await;
            self.goes_on().then_some(())?;
            match self.nemesis.usage().await {
                Ok(lines) => lines.iter().for_each(|line| say(line)),
                Err(problem) => _ = self.give_up(problem),
            }
        }
        Some(())
    }

    /// Returns the effect.
    async fn kill_and_restart(
        &mut self,
        victims: &[u16],
        torn: &[u16],
        bulk: &Bulk,
    ) -> Option<String> {
        for node in victims {
            self.act(Action::Kill(*node)).await.then_some(())?;
        }
        let has_majority = 2 * victims.len() < self.servers.nodes.len();
        let (killed, mut is_silent) = (self.env.now(), false);
        self.demand(
            OUTAGE_TIME_MAX,
            "writes do not continue after a kill",
            &mut |view, _| {
                is_silent = !victims.iter().any(|node| view.contains_key(node));
                !has_majority || bulk.has_written_since(killed)
            },
        )
        .await?;
        if let Err(problem) = torn
            .iter()
            .try_for_each(|node| self.nemesis.tear_log(*node))
        {
            return self.give_up(problem);
        }
        for node in victims {
            self.act(Action::Start(*node)).await.then_some(())?;
        }
        let (started, mut committed) = (self.env.now(), None);
        self.demand(
            CATCH_UP_TIME_MAX,
            "not all nodes answer after a restart",
            &mut |view, ids| {
                committed = ids
                    .iter()
                    .filter_map(|id| report(view, *id)?.committed)
                    .max();
                view.len() == ids.len()
            },
        )
        .await?;
        self.demand(
            CATCH_UP_TIME_MAX,
            "a restarted node does not catch up",
            &mut |view, _| {
                let has_all =
                    |id: &u16| report(view, *id).is_some_and(|own| own.applied >= committed);
                victims.iter().all(has_all)
            },
        )
        .await?;
        let back = self.env.now();
        let lack = "writes do not continue after a restart";
        self.demand(OUTAGE_TIME_MAX, lack, &mut |_, _| {
            bulk.has_written_since(back)
        })
        .await?;
        let millis = back.saturating_duration_since(started).as_millis();
        is_silent.then(|| {
            format!(
                "{} did not answer, and caught up in {millis} ms",
                names(victims)
            )
        })
    }

    /// Waits for a condition. If it does not come true, the run gives up with `lack`.
    async fn demand(
        &mut self,
        time_max: Duration,
        lack: &str,
        holds: &mut dyn FnMut(&View, &[u16]) -> bool,
    ) -> Option<()> {
        if !self.wait_within(time_max, holds).await && self.goes_on() {
            self.give_up(lack.to_owned());
        }
        self.goes_on().then_some(())
    }
}
