//! Faults, the actions that they consist of, and who executes those.

use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use kelp_history::Finding;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultKind {
    /// SIGKILL, and a start.
    Kill,
    /// SIGSTOP, and SIGCONT.
    Halt,
    /// Nodes cannot reach each other.
    Partition,
    /// A node cannot send, or cannot receive.
    OneWay,
    /// The links of a node are slow.
    Slow,
    /// The wall clock of a node jumps.
    Clock,
    /// A node joins, leads and is removed.
    Members,
    /// The leader hands over.
    Move,
}

impl FaultKind {
    /// All kinds.
    pub const ALL: [Self; 8] = [
        Self::Kill,
        Self::Halt,
        Self::Partition,
        Self::OneWay,
        Self::Slow,
        Self::Clock,
        Self::Members,
        Self::Move,
    ];

    /// Its name in options and reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Halt => "halt",
            Self::Partition => "partition",
            Self::OneWay => "one-way",
            Self::Slow => "slow",
            Self::Clock => "clock",
            Self::Members => "members",
            Self::Move => "move",
        }
    }

    /// Whether it is possible only with several nodes.
    pub fn needs_peers(self) -> bool {
        matches!(
            self,
            Self::Partition | Self::OneWay | Self::Slow | Self::Move
        )
    }
}

/// One step of a fault. The numbers are node ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Ends the process without warning.
    Kill(u16),
    /// Starts it again.
    Start(u16),
    /// Suspends the process.
    Halt(u16),
    /// Lets it continue.
    Resume(u16),
    /// Lets `node` receive nothing from `other`.
    Cut {
        /// The receiver.
        node: u16,
        /// The sender.
        other: u16,
    },
    /// Delays what `node` sends to other nodes.
    Slow {
        /// The sender.
        node: u16,
        /// The delay.
        millis: u16,
    },
    /// Ends all cuts and delays of the node.
    Heal(u16),
    /// Moves the wall clock from where it is.
    Clock {
        /// The node.
        node: u16,
        /// Forward if positive.
        seconds: i32,
    },
    /// Adds a node to the cluster and starts it.
    Add,
}

/// Executes actions on the servers.
pub trait Nemesis {
    /// Returns when the action has taken effect.
    ///
    /// # Errors
    /// One line that says why it has failed. It may have been executed nevertheless.
    fn act(&mut self, action: Action) -> LocalBoxFuture<'_, Result<(), String>>;

    /// The nodes that have ended by themselves since the last call, if it sees processes.
    fn crashes(&mut self) -> Vec<Finding> {
        Vec::new()
    }

    /// The panics in the logs of the nodes, if it has those.
    fn panics(&self) -> Vec<Finding> {
        Vec::new()
    }

    /// The nodes that have no process, if it sees processes.
    fn down(&self) -> Vec<u16> {
        Vec::new()
    }

    /// Appends half a frame to the log of a node that is down.
    ///
    /// # Errors
    /// One line that says why it has failed.
    fn tear_log(&mut self, node: u16) -> Result<(), String> {
        Err(format!("the files of n{node} are out of reach"))
    }

    /// A line about the memory and the files of each node, if it sees processes.
    fn usage(&self) -> LocalBoxFuture<'_, Result<Vec<String>, String>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    /// All nodes but those that were removed and have exited. One that can add nodes must know them.
    fn members(&self) -> NewShard {
        NewShard::default()
    }

    /// Plans a split that moves the keys of the run, and starts its nodes.
    fn split(&mut self) -> LocalBoxFuture<'_, Result<NewShard, String>> {
        Box::pin(async { Err("these servers cannot be split".to_owned()) })
    }

    /// Waits for the decision about that split.
    fn is_split_committed(&mut self) -> LocalBoxFuture<'_, Result<bool, String>> {
        Box::pin(async { Ok(false) })
    }
}

/// The nodes of a shard, in the order of their ids.
#[derive(Debug, Default)]
pub struct NewShard {
    /// Their ids.
    pub ids: Vec<u16>,
    /// Their client ports.
    pub endpoints: Vec<String>,
    /// Their Redis ports.
    pub redis: Vec<String>,
}

/// One planned fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    pub(crate) kind: FaultKind,
    pub(crate) text: String,
    /// How it begins. The cluster's own requests, which change members and leader, are not here.
    pub(crate) actions: Vec<Action>,
    pub(crate) time: Duration,
}

impl Fault {
    /// Its kind in reports. Two faults at once have a kind of their own, such as `partition+kill`,
    /// because they may leave no majority.
    pub(crate) fn kind_name(&self) -> String {
        let own = self.kind.name();
        match self.actions[..] {
            [Action::Kill(_), Action::Kill(_), Action::Kill(_), ..] => format!("{own}+all"),
            [_, .., Action::Kill(_)] => format!("{own}+kill"),
            [_, .., Action::Halt(_)] => format!("{own}+halt"),
            _ => own.to_owned(),
        }
    }
}

impl Action {
    /// The action that ends this one.
    pub(crate) fn remedy(self) -> Option<Self> {
        match self {
            Self::Kill(node) => Some(Self::Start(node)),
            Self::Halt(node) => Some(Self::Resume(node)),
            Self::Cut { node, .. } | Self::Slow { node, .. } => Some(Self::Heal(node)),
            Self::Clock { node, seconds } => Some(Self::Clock {
                node,
                seconds: -seconds,
            }),
            Self::Start(_) | Self::Resume(_) | Self::Heal(_) | Self::Add => None,
        }
    }
}
