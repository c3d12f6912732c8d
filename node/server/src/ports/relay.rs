//! Carries the requests of a client to a node of the shard that has their keys (docs/adr/0069).
//!
//! ```text
//! session -> Exchange -> stream ---.  trunk: the peer calls  .--- stream -> an ordinary session
//! session -> Exchange -> stream ---+- `send` and `collect` --+--- stream -> a part of a listing
//! ```
//!
//! A stream lives as long as its requests. The session at its end relays onward if a split has moved
//! their slot again, so an outdated map costs a hop and never a repeat. It turns back the writes that have
//! `numbers`, because only the client's node decides where and when these run (docs/adr/0074).

mod destination;
mod exchange;
mod inbound;
mod leader_check;
mod log;
mod message;
mod numbers;
mod outages;
mod outbound;
mod page;
mod query;
mod sessions;
mod signals;
mod spread;
mod stream;
#[cfg(test)]
mod tests;
mod trunk;

pub(crate) use exchange::{Broken, Exchange, ReplyFraming, SilenceLimit};
pub(crate) use inbound::{Accepted, Inbound, accept};
pub(crate) use log::{COMMAND_COUNT_MAX, serve_log};
pub(crate) use message::{Origin, RELAY, Service, decode_all, number_bytes, take_number};
pub(crate) use numbers::{Doubt, Fate, cancel, execute_once, shard_of};
pub(crate) use outbound::Outbound;
pub(crate) use page::Page;
pub(crate) use query::{PageQuery, Query};
pub(crate) use sessions::{Lease, close_idle, close_unused};
pub(crate) use signals::{Signal, Signals};
pub(crate) use spread::Spread;
