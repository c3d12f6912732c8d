//! Sends MOVED to a cluster client that still takes this node for the owner of a slot.
//!
//! One redirection makes a client read the slots again, so a connection gets it for one slot only.
//! That slot stays refused: a later command of a pipeline must not overtake the one that is sent again.

use kelp_redis::cluster::slot_of;
use kelp_redis::shard::has_only_one_key;
use kelp_redis::table::Flag;

use crate::ports::failure::Failure;
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::node::cluster::describe::known_address_of;
use crate::ports::redis_port::node::cluster::division::{is_listing, listed_slots};
use crate::ports::redis_port::run::incoming::Incoming;

/// The MOVED for a command on the cluster-mode port, if it gets one.
#[inline(never)]
pub(super) fn redirection(
    connection: &mut Connection,
    incoming: &Incoming<'_, '_>,
) -> Option<Failure> {
    let division = &connection.context.registry().topology.division;
    let command = incoming.command;
    if !division.has_given_away() || command.has(Flag::PubSub) {
        return None;
    }
    let redirected = connection
        .redirected_slot
        .filter(|slot| division.redirects(*slot));
    let may_begin = !connection.transaction.is_open();
    let is_refused = |slot: &usize| match redirected {
        Some(own) => own == *slot,
        None => may_begin && division.redirects(*slot),
    };
    let slot = if has_only_one_key(command) {
        Some(slot_of(incoming.arguments.first())).filter(is_refused)
    } else {
        let keys = command.keys_of(incoming.arguments.words());
        let mut slots = keys.iter().map(|key| slot_of(key));
        // Only this node can execute a command for several slots.
        let first = slots.next().filter(is_refused)?;
        slots.all(|slot| slot == first).then_some(first)
    }?;
    connection.redirected_slot = Some(slot);
    let address = known_address_of(&connection.context, slot)?;
    Some(Failure::new(format!("MOVED {slot} {address}")))
}

/// The error for a script without keys, or a queued listing, whose client may have an older division
/// of the slots. Other listings check that when they run.
pub(super) fn outdated_listing(
    connection: &Connection,
    incoming: &Incoming<'_, '_>,
) -> Option<Failure> {
    let command = incoming.command;
    let may_list = if command.runs_script() {
        incoming
            .arguments
            .sent
            .get(2)
            .is_some_and(|count| count == b"0")
    } else {
        connection.transaction.is_open() && is_listing(command)
    };
    may_list.then(|| listed_slots(&connection.context, &connection.client).err())?
}
