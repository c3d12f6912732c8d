//! Commands that run once the earlier ones are answered, while later commands continue.
//!
//! A command may trail if it neither changes nor shows what later data commands do. All other
//! commands of the node wait for every earlier reply, and so for these too.

use std::collections::VecDeque;

use kelp_redis::route::{
    ClientCommand, ClusterCommand, ConnectionCommand, DirectCommand, NodeCommand, Route,
    ServerCommand,
};

use super::tasks::Step;
use super::{Mark, Session};

/// Invariant: each slot below `checked` is answered, or its trailing command has run.
#[derive(Default)]
pub(super) struct Trailing {
    /// At most one for each command in flight.
    steps: VecDeque<(Mark, Step)>,
    checked: u64,
    /// How many of the steps publish.
    message_count: usize,
}

impl Trailing {
    /// Whether a PUBLISH waits for its turn.
    pub(super) fn has_message(&self) -> bool {
        self.message_count > 0
    }

    pub(super) fn allocated(&self) -> usize {
        self.steps.capacity() * size_of::<(Mark, Step)>()
    }

    pub(super) fn release(&mut self) {
        self.steps.shrink_to_fit();
    }
}

impl Session {
    /// Whether no earlier command waits for the lane or trails.
    pub(super) fn have_earlier_run(&self) -> bool {
        self.lane.in_flight_count() == 0 && self.tasks.trailing.steps.is_empty()
    }

    /// Runs `step` after the earlier commands. It does not wait for the replies to trailing ones.
    pub(super) fn trail(&mut self, mark: Mark, step: impl FnOnce(&mut Self) + Send + 'static) {
        if self.have_earlier_run() {
            self.tasks.trailing.checked = mark.slot + 1;
            return step(self);
        }
        let trailing = &mut self.tasks.trailing;
        trailing.message_count += usize::from(publishes(mark));
        trailing.steps.push_back((mark, Box::new(step)));
    }

    /// Runs the steps whose turn has come.
    pub(super) fn run_trailing(&mut self) {
        while let Some(&(mark, _)) = self.tasks.trailing.steps.front() {
            let trailing = &mut self.tasks.trailing;
            trailing.checked = trailing.checked.max(self.replies.next_reply());
            while trailing.checked < mark.slot && self.replies.is_answered(trailing.checked) {
                trailing.checked += 1;
            }
            let is_due = trailing.checked == mark.slot;
            let Some((_, step)) = trailing.steps.pop_front_if(|_| is_due) else {
                return;
            };
            trailing.checked += 1;
            trailing.message_count -= usize::from(publishes(mark));
            self.run_step(mark, step);
        }
    }
}

/// Whether a command of the node may trail.
pub(super) fn may_trail(node: NodeCommand) -> bool {
    use ClientCommand::{GetName, Id, SetInfo, SetName};
    use ServerCommand::{LastSave, Role, Wait};
    matches!(
        node,
        NodeCommand::Client(GetName | Id | SetInfo | SetName)
            | NodeCommand::Cluster(ClusterCommand::KeySlot | ClusterCommand::NoEffect)
            | NodeCommand::Connection(ConnectionCommand::WhoAmI)
            | NodeCommand::Server(LastSave | Role | Wait)
    )
}

fn publishes(mark: Mark) -> bool {
    let route = mark.command.map(|command| command.route);
    matches!(route, Some(Route::Direct(DirectCommand::Publish(_))))
}
