//! Splits the shard that has the keys, and strikes its nodes when the split is near its suspension.

use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_history::Mark;
use kelp_workloads::Random;
use tokio::time::timeout;

use super::{Injector, RECOVERY_TIME_MAX};
use crate::deck::Deck;
use crate::effect::report;
use crate::fault::{Fault, FaultKind, NewShard};
use crate::names;
use crate::servers::{Servers, View, leader};

/// From the end of the copy, a split without faults is committed in about this time.
const AIM_TIME_MAX: Duration = Duration::from_millis(1_200);

impl Injector<'_> {
    /// Returns the servers of the parent once the keys have left them.
    pub(crate) async fn split(
        &mut self,
        kinds: &[FaultKind],
        rng: Random,
        say: &mut dyn FnMut(&str),
    ) -> Option<Servers> {
        let routes = self.routes;
        lock(&routes.losses).begin_split();
        self.env.set_splitting(true);
        let (from, planned) = (self.env.now(), self.nemesis.split().await);
        let new = planned.map_err(|problem| self.give_up(problem)).ok()?;
        routes.add_nodes(&new);
        routes.lead_to(vec![
            self.servers.ports(),
            [&new.endpoints[..], &new.redis].concat(),
        ]);
        let fault = self.aim(&new, kinds, rng).await;
        let mut text = format!("split onto {}", names(&new.ids));
        text.extend(fault.iter().flat_map(|fault| [", and ", &fault.text]));
        self.env
            .history()
            .nemesis(self.env.now(), &text, Mark::Begun);
        if let Some(fault) = fault {
            // While the slots are suspended, every node relays, if only to itself.
            lock(&routes.losses).begin_fault(&fault.actions, Vec::new());
            self.strike(&fault, &View::new()).await;
        }
        let child = self.child(&new).await;
        self.env.set_splitting(false);
        let parent = child.map(|child| std::mem::replace(&mut self.servers, child));
        routes.lead_to(vec![self.servers.ports()]);
        let effect = parent.as_ref().map(|_| "the keys moved".to_owned());
        self.end("split".to_owned(), text, from, effect, say).await;
        parent
    }

    /// Waits for a time in the last steps, and chooses a fault among the nodes of both sides.
    async fn aim(&mut self, new: &NewShard, kinds: &[FaultKind], rng: Random) -> Option<Fault> {
        let mut leading = None;
        self.wait_until(|view, _| {
            leading = leader(view);
            let peers = leading
                .and_then(|id| report(view, id))
                .into_iter()
                .flat_map(|own| &own.heartbeats);
            peers
                .filter(|peer| peer.applied.is_some())
                .any(|peer| new.ids.contains(&peer.peer))
        })
        .await;
        self.pass(rng.duration(Duration::ZERO, AIM_TIME_MAX)).await;
        let is_simple = |kind: &FaultKind| !matches!(kind, FaultKind::Members | FaultKind::Move);
        let kinds = kinds.iter().copied().filter(is_simple).collect();
        let target = leading.filter(|_| rng.chance(500));
        Deck::new(kinds, [&self.servers.ids()[..], &new.ids].concat(), rng).deal(target)
    }

    /// The servers of the new shard, unless its split is aborted.
    async fn child(&mut self, new: &NewShard) -> Option<Servers> {
        if !self.goes_on() {
            return None;
        }
        let problem = match timeout(RECOVERY_TIME_MAX, self.nemesis.is_split_committed()).await {
            Ok(Ok(false)) => return None,
            Ok(Ok(true)) => match self.servers.survey_shard(new).await {
                Ok(child) => return Some(child),
                Err(problem) => format!("the new shard does not serve: {problem}"),
            },
            Ok(Err(problem)) => problem,
            Err(_) => "a split was neither committed nor aborted".to_owned(),
        };
        self.give_up(problem);
        None
    }
}
