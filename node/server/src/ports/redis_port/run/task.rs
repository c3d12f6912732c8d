//! The commands that run alone in a task, outside the lane.

use std::sync::Arc;

use bytes::Bytes;
use kelp_redis::command::Command;
use kelp_redis::reply_if_in_effect;

use super::parts::Parts;
use crate::ports::failure::Result;
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::execute::{Call, Executed};
use crate::ports::redis_port::mark::Mark;
use crate::ports::redis_port::node::encoded;
use crate::ports::redis_port::plan::Work;
use crate::ports::redis_port::proposal::Purpose;
use crate::ports::redis_port::samples::object_frequency;

pub(super) fn start(
    parts: &mut Parts,
    mark: Mark,
    work: Work,
    command: &'static Command,
    words: Vec<Bytes>,
) {
    let (context, connection) = (Arc::clone(&parts.context), &parts.connection);
    match work {
        Work::Trial => try_on_view(parts, mark, connection.single_call(words)),
        Work::Proposal => propose_alone(parts, mark, connection.single_call(words)),
        Work::Frequency => {
            let call = connection.single_call(words);
            parts.reply_alone(
                mark,
                async move { object_frequency(&context, &call).await },
                Parts::answer,
            );
        }
        Work::Libraries => {
            let call = connection.single_call(words);
            parts.reply_alone(
                mark,
                async move { change_libraries(&context, &call).await },
                Parts::executed,
            );
        }
        Work::OwnSize => {
            let size = connection.node_call(command, words).own_size();
            parts.reply_alone(mark, encoded(size, mark.version), Parts::answer_work);
        }
        Work::OwnKeys => {
            let keys = connection.node_call(command, words).own_keys();
            parts.reply_alone(mark, encoded(keys, mark.version), Parts::answer_work);
        }
    }
}

/// Sends a request to the log. Later commands wait for the reply.
pub(super) fn propose_alone(parts: &mut Parts, mark: Mark, call: Arc<Call>) {
    let context = Arc::clone(&parts.context);
    let work = async move { context.propose(&call, Purpose::Command).await };
    parts.reply_alone(mark, work, Parts::executed);
}

pub(super) fn try_on_view(parts: &mut Parts, mark: Mark, call: Arc<Call>) {
    let context = Arc::clone(&parts.context);
    let work = async move { context.execute(&call, Purpose::Command).await };
    parts.reply_alone(mark, work, Parts::executed);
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
