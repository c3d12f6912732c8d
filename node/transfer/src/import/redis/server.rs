//! What executes Redis commands: the Kelp cluster, the source, or a store in memory in tests.

use std::str::FromStr;

use bytes::Bytes;
use kelp_command::Failure;
use kelp_redis::Reply;
use kelp_redis::arguments::shown;

use super::Result;

/// A request is sent at this size. It then delays other clients for some milliseconds only.
pub(super) const BATCH_BYTES: usize = 1 << 20;
/// What an argument counts besides its bytes, so that a batch has at most 16,384 of them.
pub(super) const ARGUMENT_BYTES: usize = 64;

/// Replaces the reply of a write that was executed, if the cluster cannot deliver it.
pub(super) const LOST: Reply = Reply::Simple(Bytes::from_static(b"the reply is lost"));

/// A name and its arguments.
pub(super) type Command = Vec<Bytes>;

/// Makes a command of values that convert to `Bytes`.
macro_rules! command {
    ($($argument:expr),* $(,)?) => { vec![$(bytes::Bytes::from($argument)),*] };
}
pub(super) use command;

pub(super) trait Server {
    /// Returns the array of the commands' replies, or one error if none of them had an effect.
    fn execute(&mut self, database: u8, commands: &[Command]) -> Result<Reply>;

    /// Returns one reply per command. A request that is too large or fails as a whole is split.
    fn run(&mut self, database: u8, commands: &[Command]) -> Result<Vec<Reply>> {
        if commands.is_empty() {
            return Ok(Vec::new());
        }
        let bytes: usize = commands.iter().map(|command| weight(command)).sum();
        if commands.len() == 1 || bytes <= BATCH_BYTES {
            match self.execute(database, commands)? {
                Reply::Array(replies) if replies.len() == commands.len() => return Ok(replies),
                // Other codes, such as OOM, do not depend on the commands.
                Reply::Error(text) if text.starts_with(b"ERR") => {
                    if commands.len() == 1 {
                        return Ok(vec![Reply::Error(text)]);
                    }
                }
                other => return Err(unexpected("a request", &other)),
            }
        }
        let (first, second) = commands.split_at(commands.len() / 2);
        let mut replies = self.run(database, first)?;
        replies.extend(self.run(database, second)?);
        Ok(replies)
    }

    fn call(&mut self, database: u8, command: Command) -> Result<Reply> {
        Ok(self.run(database, &[command])?.remove(0))
    }
}

/// What arguments count towards [`BATCH_BYTES`].
pub(super) fn weight(arguments: &[Bytes]) -> usize {
    ARGUMENT_BYTES * arguments.len() + arguments.iter().map(Bytes::len).sum::<usize>()
}

pub(super) fn unexpected(what: &str, reply: &Reply) -> Failure {
    Failure::refused(match reply {
        Reply::Error(text) => format!("{what} was refused: {}", shown(text)),
        _ => format!("{what} had an unexpected reply"),
    })
}

pub(super) fn number<T: FromStr>(text: &[u8]) -> Option<T> {
    str::from_utf8(text).ok()?.parse().ok()
}

/// An integer reply that is not negative.
pub(super) fn unsigned(reply: &Reply) -> Option<u64> {
    match reply {
        Reply::Integer(number) => (*number).try_into().ok(),
        _ => None,
    }
}

pub(super) fn string(reply: &Reply) -> Option<&Bytes> {
    match reply {
        Reply::Bulk(text) | Reply::Simple(text) => Some(text),
        _ => None,
    }
}

pub(super) fn strings(reply: &Reply) -> Option<Vec<Bytes>> {
    let items = reply.items()?.iter();
    items.map(|item| string(item).cloned()).collect()
}

/// The string and the array of a SCAN page or a stream entry.
pub(super) fn labelled(reply: &Reply) -> Option<(Bytes, Vec<Bytes>)> {
    match reply.items()? {
        [Reply::Bulk(label), rest] => Some((label.clone(), strings(rest)?)),
        _ => None,
    }
}

/// Whether the server does not have the command or subcommand.
pub(super) fn is_unknown_command(reply: &Reply) -> bool {
    let starts = [
        "err unknown command",
        "err unknown subcommand",
        "err no such subcommand",
    ];
    let is_unknown = |text: Vec<u8>| {
        starts
            .iter()
            .any(|start| text.starts_with(start.as_bytes()))
    };
    matches!(reply, Reply::Error(text) if is_unknown(text.to_ascii_lowercase()))
}
