//! Detects a disk rollback, such as a volume that was restored from a snapshot.
//!
//! Such a node has lost votes and entries that it acknowledged. It cannot detect this alone, so
//! each node remembers the disk positions of the others, and a starting node queries them before it
//! takes part in Raft. ADR 19 explains why that is enough, and when it is not.
//!
//! ```text
//! start -> gate closed -> exchange positions with all peers -> StartCheck: wait, join, or rollback
//!                                                                  |                 '-> QUARANTINE
//!                         exchange continues <- gate open <- persist the boot number
//! ```

mod check;
mod exchange;
mod file;
mod gate;
mod memory;
mod message;
mod position;

pub(crate) use exchange::{Exchange, ExchangeParts};
pub(crate) use file::read_any_slot;
pub(crate) use gate::{GatedBus, RaftGate};
pub(crate) use memory::PeerPositions;
pub(crate) use message::{POSITIONS, read_any_positions};
