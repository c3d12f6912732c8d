//! Executes the orders of `kelp dev node` and of the console, one at a time.

use std::io;

use kelp_command::Failure;
use kelp_seams::{Clock, SystemClock};
use kelp_server::process::fenced;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{RESTART_DELAY, STOP_GRACE, Supervised, Supervisor};
use crate::dev::control::Order;
use crate::dev::{cluster, growth};

/// An order from the console.
pub(crate) struct ConsoleOrder {
    pub(crate) order: Order,
    pub(crate) node: u16,
    /// Receives `Ok`, or one line that says what went wrong.
    pub(crate) outcome: oneshot::Sender<Result<(), String>>,
}

impl Supervisor {
    pub(super) async fn serve_control(&mut self) -> Result<(), Failure> {
        let requests = self
            .inbox
            .take_requests()
            .map_err(|error| self.io_failure(&error))?;
        for request in requests {
            let outcome = match request.command {
                Some((order, id)) => self.execute(order, id).await,
                None => Err("not understood: want a word and a node id".to_owned()),
            };
            self.publish()
                .and_then(|()| self.inbox.answer(&request, &outcome))
                .map_err(|error| self.io_failure(&error))?;
        }
        Ok(())
    }

    pub(super) async fn serve_console(&mut self, ordered: ConsoleOrder) -> Result<(), Failure> {
        let outcome = self.execute(ordered.order, ordered.node).await;
        self.publish().map_err(|error| self.io_failure(&error))?;
        // The browser may have gone.
        drop(ordered.outcome.send(outcome));
        Ok(())
    }

    /// Executes an order of this process.
    pub(crate) async fn order(&mut self, order: Order, id: u16) -> Result<(), String> {
        let outcome = self.execute(order, id).await;
        outcome.and(
            self.publish()
                .map_err(|error| self.io_failure(&error).message),
        )
    }

    async fn execute(&mut self, order: Order, id: u16) -> Result<(), String> {
        let index = match self.nodes.iter().position(|node| node.process.id == id) {
            Some(index) => {
                self.check(order, index)?;
                index
            }
            None if order == Order::Adopt => self.adopt(id)?,
            None => return Err(format!("no node {id}")),
        };
        let began = SystemClock::new().wall();
        let outcome = self.apply(order, index).await;
        if !matches!(order, Order::Cut | Order::Heal) {
            self.nodes[index].restart_at =
                (order == Order::Kill && self.restart).then(|| Instant::now() + RESTART_DELAY);
        }
        let event = outcome.map_err(|error| format!("node {id}: {error}"))?;
        self.overview.note_at(began, Some(id), event);
        Ok(())
    }

    fn check(&self, order: Order, index: usize) -> Result<(), String> {
        let node = &self.nodes[index];
        let id = node.process.id;
        if let Some(obstacle) = order.obstacle(node.process.state()) {
            return Err(format!("node {id} {obstacle}"));
        }
        match (order, self.faults.isolated.contains(&id)) {
            (Order::Cut, true) => return Err(format!("node {id} is cut off already")),
            (Order::Heal, false) => return Err(format!("node {id} is not cut off")),
            _ => {}
        }
        match fenced(&node.data) {
            Some(failure) if matches!(order, Order::Start | Order::Restart) => {
                Err(format!("node {id}: {}", failure.message))
            }
            _ => Ok(()),
        }
    }

    /// Returns the text of the event.
    async fn apply(&mut self, order: Order, index: usize) -> io::Result<&'static str> {
        if matches!(order, Order::Stop | Order::Restart) {
            self.nodes[index].process.request_stop()?;
            self.show();
            let deadline = Instant::now() + STOP_GRACE;
            self.nodes[index].process.wait_or_kill(deadline).await?;
        }
        let node = &mut self.nodes[index];
        let id = node.process.id;
        match order {
            Order::Cut => {
                let cut = self.change_faults(|faults| faults.isolated.extend([id]));
                cut.map(|()| "was cut off").map_err(io::Error::other)
            }
            Order::Heal => {
                let healed = self.change_faults(|faults| faults.heal(id));
                healed
                    .map(|()| "was connected again")
                    .map_err(io::Error::other)
            }
            Order::Start | Order::Adopt => node.start().map(|()| "was started"),
            Order::Restart => node.start().map(|()| "was restarted"),
            Order::Stop => Ok("was stopped"),
            Order::Kill => node.process.kill().await.map(|()| "was killed"),
            Order::Halt => node.process.halt().map(|()| "was halted"),
            Order::Resume => node.process.resume().map(|()| "was resumed"),
        }
    }

    /// Supervises a newly added member, and returns its index.
    fn adopt(&mut self, id: u16) -> Result<usize, String> {
        let node = growth::described(&self.layout, id)?;
        let mut grown = self.cluster.clone();
        grown.nodes.push(node.clone());
        let arguments = cluster::arguments(&self.layout, &node, &grown, self.topology)
            .map_err(|failure| failure.message)?;
        self.cluster = grown;
        self.nodes.push(Supervised::new(&node, arguments));
        self.change_faults(|_| ())?;
        Ok(self.nodes.len() - 1)
    }
}
