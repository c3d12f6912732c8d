//! What differs for a connection to the cluster-mode port.

use bytes::Bytes;
use kelp_redis::arguments::{integer, is};
use kelp_redis::command::{Command, Property};
use kelp_redis::reply_if_in_effect;
use kelp_redis::route::{DirectCommand, Route};

use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::execute::{Call, Executed};

/// The error for a command that names another database than 0.
pub(super) fn cluster_refusal(command: &Command, arguments: &[Bytes]) -> Option<Failure> {
    let is_other = |database: &Bytes| integer(database).is_ok_and(|number| number != 0);
    let subject = if command.route == Route::Direct(DirectCommand::Select) {
        is_other(&arguments[1]).then(|| command.name.to_uppercase())?
    } else if command.is(Property::DatabaseAfterKey) || command.is(Property::SwapsDatabases) {
        command.name.to_uppercase()
    } else if command.is(Property::DatabaseOption) {
        let mut options = arguments[3..].windows(2);
        options.find(|pair| is(&pair[0], "db") && is_other(&pair[1]))?;
        "Copying to another database".to_owned()
    } else {
        return None;
    };
    Some(Failure::new(format!(
        "ERR {subject} is not allowed in cluster mode"
    )))
}

/// FUNCTION LOAD, RESTORE and DELETE. A cluster client sends them to every node and expects each
/// to succeed, so one that another node has already made is no error.
pub(super) async fn change_libraries(context: &RedisContext, call: &Call) -> Result<Executed> {
    let executed = context.propose(call).await?;
    if !Failure::of_reply(&executed.reply).is_some_and(|own| own.is_about_library()) {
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
