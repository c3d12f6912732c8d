//! Request mixes.

use clap::ValueEnum;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Mix {
    /// Only puts
    Writes,
    /// Only linearizable reads
    Reads,
    /// Half reads, half puts
    Mixed,
    /// Transactions: if a key exists, write it and another one
    Txns,
    /// Puts, while 50 connections watch every key
    Watch,
}

impl Mix {
    /// Percentage of reads.
    pub(crate) fn reads(self) -> u64 {
        match self {
            Self::Reads => 100,
            Self::Mixed => 50,
            Self::Writes | Self::Txns | Self::Watch => 0,
        }
    }

    /// Percentage of transactions.
    pub(crate) fn txns(self) -> u64 {
        match self {
            Self::Txns => 100,
            Self::Writes | Self::Reads | Self::Mixed | Self::Watch => 0,
        }
    }

    /// Connections that watch meanwhile.
    pub(crate) fn watchers(self) -> usize {
        match self {
            Self::Watch => 50,
            Self::Writes | Self::Reads | Self::Mixed | Self::Txns => 0,
        }
    }

    /// Whether every key must exist before.
    pub(crate) fn needs_keys(self) -> bool {
        self.reads() + self.txns() > 0
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Writes => "writes",
            Self::Reads => "linearizable reads",
            Self::Mixed => "half reads, half writes",
            Self::Txns => "transactions",
            Self::Watch => "watched writes",
        }
    }
}
