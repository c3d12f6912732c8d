//! Network event counters.

/// Counts since the network was made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub(crate) struct NetCounters {
    /// Packets handed to the network: segments of streams, datagrams, messages and their replies.
    pub(crate) sent: u64,
    /// Packets that arrived.
    pub(crate) delivered: u64,
    /// Packets that are gone: datagrams, or messages whose connection broke.
    pub(crate) lost: u64,
    /// Packets of streams and connections that arrived only when sent again.
    pub(crate) retransmitted: u64,
    /// Second copies that arrived.
    pub(crate) duplicated: u64,
    /// Packets that later ones may overtake.
    pub(crate) reordered: u64,
    /// Packets that a late cut held back.
    pub(crate) held: u64,
    /// Messages that arrived when the connection on which they were sent was gone.
    pub(crate) late: u64,
    /// Connections that broke.
    pub(crate) broken: u64,
    /// Those of them in which a node lost a client, such as one that gave up before its reply.
    #[serde(skip)]
    pub(crate) clients_lost: u64,
    /// Dials that were refused.
    pub(crate) refused: u64,
    /// Dials that timed out or were cancelled.
    pub(crate) unanswered: u64,
    /// Messages that were taken back before a connection was there.
    pub(crate) withdrawn: u64,
    /// Cuts that were made.
    pub(crate) cuts: u64,
}
