//! Redis commands for the collections of an import, and their replies.

use bytes::Bytes;
use kelp_client::{Client, ClientError, Executed, Status};
use kelp_redis::Reply;

/// Runs commands that must all succeed, and returns the reply of the last. The error of one command
/// is `BadRequest`. An error of the entire request, which is over a work or memory limit, is
/// `TooLarge`.
pub(super) async fn call(
    client: &Client,
    database: u8,
    commands: &[Vec<Bytes>],
) -> Result<Reply, ClientError> {
    let checked = |reply, status| match reply {
        Reply::Error(text) => Err(ClientError::Refused {
            status,
            message: String::from_utf8_lossy(&text).into_owned(),
        }),
        reply => Ok(reply),
    };
    let reply = Reply::decode(&mut client.redis(database, commands).await?).ok_or(MALFORMED)?;
    let Reply::Array(replies) = checked(reply, Status::TooLarge)? else {
        return Err(MALFORMED);
    };
    replies
        .into_iter()
        .try_fold(Reply::Null, |_, reply| checked(reply, Status::BadRequest))
}

/// Whether an error says that the collection or one of its groups was removed or replaced.
pub(super) fn is_gone(error: &[u8]) -> bool {
    let codes = ["WRONGTYPE", "NOGROUP", "ERR no such key"];
    codes.iter().any(|code| error.starts_with(code.as_bytes()))
}

const MALFORMED: ClientError = ClientError::UnexpectedReply {
    problem: "a Redis reply has the wrong form",
    executed: Executed::Yes,
};
