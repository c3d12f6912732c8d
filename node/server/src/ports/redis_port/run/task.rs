//! The commands that run alone in a task, outside the lane.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use kelp_redis::command::Command;
use kelp_redis::reply_if_in_effect;

use super::Next;
use crate::ports::failure::Result;
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::execute::{Call, Executed};
use crate::ports::redis_port::node::encoded;
use crate::ports::redis_port::plan::Work;
use crate::ports::redis_port::proposal::Purpose;
use crate::ports::redis_port::samples::object_frequency;

pub(crate) fn start(
    connection: &Connection,
    work: Work,
    command: &'static Command,
    words: Vec<Bytes>,
) -> Next {
    let (context, version) = (Arc::clone(&connection.context), connection.version);
    match work {
        Work::TryOnView => try_on_view(connection, connection.single_call(words)),
        Work::Proposal => propose_alone(connection, connection.single_call(words)),
        Work::Frequency => {
            let call = connection.single_call(words);
            Next::alone(async move { Next::reply(object_frequency(&context, &call).await) })
        }
        Work::Libraries => {
            let call = connection.single_call(words);
            Next::alone(async move { Next::executed(change_libraries(&context, &call).await) })
        }
        Work::OwnSize => {
            let size = connection.node_call(command, words).own_size();
            Next::alone(encoded(size, version).map(Next::encoded))
        }
        Work::OwnKeys => {
            let keys = connection.node_call(command, words).own_keys();
            Next::alone(encoded(keys, version).map(Next::encoded))
        }
    }
}

/// Sends a request to the log. Later commands wait for the reply.
pub(super) fn propose_alone(connection: &Connection, call: Arc<Call>) -> Next {
    let context = Arc::clone(&connection.context);
    Next::alone(async move { Next::executed(context.propose(&call, Purpose::Command).await) })
}

pub(super) fn try_on_view(connection: &Connection, call: Arc<Call>) -> Next {
    let context = Arc::clone(&connection.context);
    Next::alone(async move { Next::executed(context.execute(&call, Purpose::Command).await) })
}

/// FUNCTION LOAD, RESTORE and DELETE. A cluster client sends them to every node and expects each
/// to succeed, so one that another node has already made is no error.
async fn change_libraries(context: &RedisContext, call: &Call) -> Result<Executed> {
    let executed = context.propose(call, Purpose::Command).await?;
    if !executed.failure().is_some_and(|own| own.is_about_library()) {
        return Ok(executed);
    }
    let (view, arguments) = (context.view().await?, call.request.commands[0].clone());
    let check = move || {
        view.redis(0)?
            .read(|store| reply_if_in_effect(store, &arguments))
    };
    let reply = context.on_disk(check).await?;
    Ok(reply.map_or(executed, |reply| call.answered(&reply)))
}
