//! KELP.READS: lets the reads of a connection use this node's state without a round.
//!
//! Invariant: a stale view includes all that the connection has written or read. The node's state only
//! advances, so only a reply from the leader can be ahead of it. Transcript: `stale_reads`.

use std::time::Duration;

use bytes::Bytes;
use kelp_redis::arguments::{at_least, is};
use kelp_seams::mutant;
use kelp_state::{LogIndex, StateView};

use crate::ports::failure::{Failure, Result};
use crate::replica::Replica;

/// The same as for the command line's `--consistency stale`.
const AGE_DEFAULT: Duration = Duration::from_secs(1);

/// The state of a connection whose reads may be stale.
pub(crate) struct StaleReads {
    age_max: Duration,
    /// The entry that a view must include.
    floor: Option<LogIndex>,
    /// Whether a command may have used a later entry.
    is_floor_old: bool,
}

impl StaleReads {
    /// Takes the arguments of KELP.READS. `None` stands for linearizable reads.
    pub(crate) fn parse(arguments: &[Bytes]) -> Result<Option<Self>> {
        let age_max = match arguments {
            [mode] if is(mode, "linearizable") => return Ok(None),
            [mode] if is(mode, "stale") => AGE_DEFAULT,
            [mode, millis] if is(mode, "stale") => {
                let text = "ERR the age must be a positive number of milliseconds";
                Duration::from_millis(at_least(millis, 1, text)?)
            }
            _ => return Err(Failure::SYNTAX),
        };
        Ok(Some(Self {
            age_max,
            floor: None,
            is_floor_old: true,
        }))
    }

    /// Notes the start of a command that may use the log.
    pub(crate) fn note_write(&mut self) {
        self.is_floor_old = true;
    }

    /// A view with all that the connection has got replies for, unless that needs a round.
    /// `only_reads` says that it has nothing else in flight.
    pub(crate) fn view(&mut self, replica: &Replica, only_reads: bool) -> Option<StateView> {
        if self.is_floor_old && !mutant!("stale_forgets_write") {
            (self.floor, self.is_floor_old) = (replica.proposer.answered_index(), !only_reads);
        }
        // If the state cannot be read, the read reports that after its round.
        replica.raft.stale_view(self.age_max, self.floor).ok()?
    }
}
