//! Network event counters.

/// Counts since the network was made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct NetCounters {
    /// Packets handed to the network: segments of streams, datagrams, messages and their replies.
    pub sent: u64,
    /// Packets that arrived.
    pub delivered: u64,
    /// Packets that are gone: datagrams, or messages whose connection broke.
    pub lost: u64,
    /// Packets of streams and connections that arrived only when sent again.
    pub retransmitted: u64,
    /// Second copies that arrived.
    pub duplicated: u64,
    /// Packets that later ones may overtake.
    pub reordered: u64,
    /// Packets that a late cut held back.
    pub held: u64,
    /// Messages that arrived when the connection on which they were sent was gone.
    pub late: u64,
    /// Connections that broke.
    pub broken: u64,
    /// Those of them in which a node lost a client, such as one that gave up before its reply.
    #[serde(skip)]
    pub clients_lost: u64,
    /// Dials that were refused.
    pub refused: u64,
    /// Dials that timed out or were cancelled.
    pub unanswered: u64,
    /// Messages that were taken back before a connection was there.
    pub withdrawn: u64,
    /// Cuts that were made.
    pub cuts: u64,
}
