//! The cluster grows, has every node replaced, shrinks to one and grows again. Each step has a kill.

use std::future::pending;
use std::time::Duration;

use futures_util::FutureExt as _;
use kelp_history::Mark;
use kelp_server::ports::services::members::RequestedChange;
use kelp_workloads::{Bulk, Random};
use tokio::time::{Instant, sleep, timeout};

use super::{Injector, TICK};
use crate::effect::report;
use crate::fault::Action;
use crate::names;
use crate::servers::Servers;

pub(crate) const REPLACEMENT_STEPS: u32 = 13;

/// The members after each step, from three. An unchanged count replaces the oldest member.
const COUNTS: [usize; REPLACEMENT_STEPS as usize] = [4, 5, 5, 5, 5, 5, 5, 4, 3, 2, 1, 2, 3];

/// For elections, a copy of the state, a restart and a removal.
const STEP_TIME_MAX: Duration = Duration::from_mins(2);

/// About as long as a step takes.
const KILL_DELAY_MAX: Duration = Duration::from_millis(1_500);
const DOWN_TIME_MAX: Duration = Duration::from_millis(500);

impl Injector<'_> {
    pub(crate) async fn replace_nodes(
        &mut self,
        bulk: &Bulk,
        rng: &Random,
        say: &mut dyn FnMut(&str),
    ) -> Option<()> {
        for count in COUNTS {
            self.pass(self.calm).await;
            self.goes_on().then_some(())?;
            bulk.use_new_keys();
            let old = self.servers.ids();
            let (adds, leaving) = (count >= old.len(), (count <= old.len()).then_some(old[0]));
            let text = match leaving {
                Some(id) if adds => format!("replace n{id}"),
                Some(id) => format!("remove n{id}"),
                None => "add a node".to_owned(),
            };
            let from = self.env.now();
            self.env.history().nemesis(from, &text, Mark::Begun);
            let effect = timeout(STEP_TIME_MAX, self.change_members(adds, leaving, rng)).await;
            let effect =
                effect.unwrap_or_else(|_| self.give_up(format!("not done in time: {text}")));
            self.end("members+kill".to_owned(), text, from, effect, say)
                .await;
        }
        Some(())
    }

    /// Returns the effect, when a removed node has exited and the clients reach the new members.
    async fn change_members(
        &mut self,
        adds: bool,
        leaving: Option<u16>,
        rng: &Random,
    ) -> Option<String> {
        if adds {
            self.add_node().await?;
        }
        let (servers, all) = (self.servers.clone(), self.nemesis.members().ids);
        let mut staying = all.clone();
        staying.retain(|id| Some(*id) != leaving);
        let change = async {
            while !have_voters(&servers, &all).await {
                sleep(TICK).await;
            }
            while let Some(id) = leaving
                && !have_voters(&servers, &staying).await
            {
                // The reply may be lost with the leader, so the members decide.
                drop(
                    servers
                        .change(RequestedChange::Remove { id, force: false })
                        .await,
                );
                sleep(TICK).await;
            }
        };
        let mut killed = None;
        let kill = async {
            killed = self.kill_any(rng).await;
            while self.goes_on()
                && !(self.nemesis.members().ids == staying && have_voters(&servers, &staying).await)
            {
                self.pass(TICK).await;
            }
        };
        tokio::select! {
            () = kill => {}
            () = change.then(|()| pending()) => {}
        }
        let killed = killed.filter(|_| self.goes_on())?;
        match servers.survey_shard(&self.nemesis.members()).await {
            Ok(members) => self.servers = members,
            Err(problem) => return self.give_up(problem),
        }
        self.routes.replace_first(self.servers.ports());
        Some(format!(
            "n{killed} was killed, and the voters are {}",
            names(&staying)
        ))
    }

    /// The kill of the last step may still cause an election, so the request is repeated.
    async fn add_node(&mut self) -> Option<()> {
        let deadline = Instant::now() + STEP_TIME_MAX / 2;
        while let Err(problem) = self.nemesis.act(Action::Add).await {
            if Instant::now() >= deadline {
                self.give_up(problem);
            }
            self.pass(TICK).await;
            self.goes_on().then_some(())?;
        }
        Some(())
    }

    /// Kills a node, and starts it again unless it was removed meanwhile.
    async fn kill_any(&mut self, rng: &Random) -> Option<u16> {
        self.pass(rng.duration(Duration::ZERO, KILL_DELAY_MAX))
            .await;
        let node = *rng.pick(&self.nemesis.members().ids);
        (self.goes_on() && self.act(Action::Kill(node)).await).then_some(())?;
        self.pass(rng.duration(Duration::ZERO, DOWN_TIME_MAX)).await;
        if self.nemesis.members().ids.contains(&node) {
            self.act(Action::Start(node)).await;
        }
        Some(node)
    }
}

/// Whether a node has committed a membership of exactly these voters.
async fn have_voters(servers: &Servers, voters: &[u16]) -> bool {
    let view = servers.look().await;
    voters
        .iter()
        .filter_map(|id| report(&view, *id))
        .any(|own| {
            !own.members_changing
                && own.members_since <= own.committed
                && own.members.len() == voters.len()
                && own
                    .members
                    .iter()
                    .all(|member| member.voter && voters.contains(&member.id))
        })
}
