//! Where a command runs when a client sends it alone to the Redis port.
//!
//! The port matches on these enums without wildcards, so a new variant does not compile until the
//! port executes it. In a transaction or a script the route does not count: a data command runs its
//! handler there.

use crate::opcode::KeyOpcode;
use crate::subscribers::Topic;

/// The way of a command through the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// It is parsed in place and has an operation of its own. If that cannot express the call, a
    /// read continues as `View` and a write as `Log`.
    Opcode(Opcode),
    /// The handler runs at once on an empty state, so it needs no leader.
    Stateless,
    /// The handler runs on a read view.
    View,
    /// The handler runs in apply.
    Log,
    /// As `View`, and again as `Log` if it has written on the view.
    ViewThenLog,
    /// As `Log` with the option STORE, and otherwise as `View`.
    LogIfStoring,
    /// As `Log`, in steps if the result is too large for one entry.
    Staged,
    /// As `Log`, and the node keeps the elements until their reply is delivered.
    Pop(Pop),
    /// A pop that waits on the node until a key has elements.
    Blocking(Pop),
    /// A stream read, which waits with the option BLOCK. Otherwise it is as `Log` if it has the flag
    /// `Write`, and as `View` if not.
    BlockingIfAsked,
    /// The port has its own code for it, and the handler serves transactions and scripts.
    Direct(DirectCommand),
    /// The node executes it. It has no handler.
    Node(NodeCommand),
    /// Its subcommands have the routes. Only COMMAND runs without one, as `Stateless`.
    Container,
}

/// The commands with an operation that every feature version knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opcode {
    Get,
    /// A write of one key.
    Key(KeyOpcode),
    MultiSet,
    Delete,
    Unlink,
}

/// What a pop removes. That decides how the node puts it back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pop {
    ListHead,
    ListTail,
    /// The argument after the keys names the end of the list.
    ListEnd,
    SetMembers,
    ScoredMembers,
    /// It moves an element to another list, so there is nothing to put back. It still waits for its
    /// outcome: no worker would know of an element that was moved after an error.
    Move,
}

/// The data commands for which the port has its own code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectCommand {
    /// FUNCTION LOAD, RESTORE and DELETE, which cluster clients send to every node.
    ChangeLibraries,
    DatabaseSize,
    Keys,
    ObjectFrequency,
    /// KELP.ONCE.
    Once,
    Ping,
    Publish(Topic),
    Scan,
    Select,
}

/// The commands that the node executes, by the part of the port that does it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeCommand {
    Acl(AclCommand),
    AllNodes(AllNodesCommand),
    /// KELP.CHANGES.
    Changes,
    Client(ClientCommand),
    Cluster(ClusterCommand),
    Connection(ConnectionCommand),
    /// KELP.RANGE.
    Range,
    Sentinel(SentinelCommand),
    Server(ServerCommand),
    Slow(SlowCommand),
    Subscribe(Topic),
    Transaction(TransactionCommand),
    Unsubscribe(Topic),
}

/// The subcommands of ACL, except WHOAMI.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclCommand {
    Categories,
    DeleteUser,
    DryRun,
    /// LOAD and SAVE.
    File,
    GeneratePassword,
    GetUser,
    Help,
    List,
    Log,
    SetUser,
    Users,
}

/// The commands that every node answers for its own clients. The receiving node merges the answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AllNodesCommand {
    Channels(Topic),
    ClientKill,
    ClientList,
    ClientPause,
    ClientUnblock,
    ClientUnpause,
    PatternCount,
    SubscriberCounts(Topic),
}

/// The subcommands of CLIENT about the connection itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientCommand {
    Caching,
    Capabilities,
    GetName,
    GetRedirect,
    Id,
    Info,
    NoEvict,
    NoTouch,
    Reply,
    SetInfo,
    SetName,
    Tracking,
    TrackingInfo,
}

/// The commands that work only on the cluster-mode port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterCommand {
    CountKeysInSlot,
    GetKeysInSlot,
    Info,
    KeySlot,
    MyId,
    Nodes,
    /// ASKING, READONLY and READWRITE.
    NoEffect,
    Shards,
    Slots,
    /// SLOT-STATS. The other Redis ports have it too.
    SlotStatistics,
}

/// The other commands that read or change the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionCommand {
    Auth,
    Hello,
    Monitor,
    Quit,
    /// KELP.READS.
    Reads,
    Reset,
    WhoAmI,
}

/// The subcommands of SENTINEL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SentinelCommand {
    Master,
    MasterAddress,
    Masters,
    /// REPLICAS and SLAVES.
    Replicas,
    Sentinels,
}

/// The commands that describe or configure the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerCommand {
    /// BGSAVE.
    BackgroundSave,
    ConfigGet,
    ConfigResetStatistics,
    ConfigSet,
    Info,
    LastSave,
    LatencyHistogram,
    Lolwut,
    MemoryDoctor,
    MemoryStatistics,
    ModuleList,
    /// REPLCONF.
    ReplicationOptions,
    Role,
    /// SYNC, which sends an RDB file.
    Sync,
    /// WAIT and WAITAOF.
    Wait,
}

/// The commands about the node's slow commands and latency spikes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlowCommand {
    LatencyDoctor,
    LatencyHistory,
    LatencyLatest,
    LatencyReset,
    LogGet,
    LogLength,
    LogReset,
}

/// The commands that control a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionCommand {
    Discard,
    Exec,
    Multi,
    Unwatch,
    Watch,
}
