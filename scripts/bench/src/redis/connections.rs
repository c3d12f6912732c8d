//! How many connections a load has, and to which nodes they go.

use std::fmt;
use std::num::NonZeroU32;
use std::str::FromStr;

use anyhow::{Context as _, Error, Result};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Connections {
    /// One connection to the leader.
    Leader,
    /// One connection to a follower.
    Follower,
    /// Connections to all nodes in turn. Each sends `pipeline` commands, and waits for their replies.
    Spread { count: u32, pipeline: u32 },
}

impl Connections {
    pub(super) fn count(self) -> u32 {
        match self {
            Self::Leader | Self::Follower => 1,
            Self::Spread { count, .. } => count,
        }
    }

    pub(super) fn pipeline(self) -> u32 {
        match self {
            Self::Leader | Self::Follower => 1,
            Self::Spread { pipeline, .. } => pipeline,
        }
    }

    /// The node of each connection. `nodes` begins with the leader.
    pub(super) fn targets<T: Copy>(self, nodes: &[T]) -> Result<Vec<T>> {
        if self == Self::Follower {
            return Ok(vec![*nodes.get(1).context("there is no follower")?]);
        }
        let in_turn = nodes.iter().copied().cycle();
        Ok(in_turn.take(self.count() as usize).collect())
    }
}

impl FromStr for Connections {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        Ok(match text {
            "leader" => Self::Leader,
            "follower" => Self::Follower,
            _ => {
                let (count, pipeline) = text.split_once('x').unwrap_or((text, "1"));
                Self::Spread {
                    count: count.parse::<NonZeroU32>()?.get(),
                    pipeline: pipeline.parse::<NonZeroU32>()?.get(),
                }
            }
        })
    }
}

impl fmt::Display for Connections {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Leader => write!(formatter, "1 on the leader"),
            Self::Follower => write!(formatter, "1 on a follower"),
            Self::Spread { count, pipeline: 1 } => write!(formatter, "{count}"),
            Self::Spread { count, pipeline } => write!(formatter, "{count} x {pipeline}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn targets(text: &str, nodes: &[u8]) -> Result<Vec<u8>> {
        text.parse::<Connections>()?.targets(nodes)
    }

    #[test]
    fn connections_go_to_their_nodes() {
        assert_eq!(targets("leader", &[7, 8, 9]).unwrap(), [7]);
        assert_eq!(targets("follower", &[7, 8, 9]).unwrap(), [8]);
        assert_eq!(targets("5x16", &[7, 8, 9]).unwrap(), [7, 8, 9, 7, 8]);
        assert_eq!(targets("2", &[7]).unwrap(), [7, 7]);
    }

    #[test]
    fn wrong_connections_are_refused() {
        for text in ["0", "8x0", "8x", "x", "many", "follower"] {
            assert!(targets(text, &[7]).is_err(), "{text}");
        }
    }
}
