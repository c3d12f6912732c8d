//! The commands that the scripts of a request have called, for MONITOR and CLIENT TRACKING.
//!
//! They travel in the reply, which is all that the client's node may get from the log.

use bytes::{Buf, Bytes};

use crate::Reply;
use crate::arguments::database;

/// Several thousand usual commands. Further ones are only counted.
const BYTES_MAX: usize = 1 << 20;
/// What an argument counts besides its bytes.
const ARGUMENT_BYTES: usize = 32;

/// The start of an encoded reply that has calls. No error and no null starts so.
const HEAD: &[u8] = b"*3\r\n";

/// The calls of a request, in order.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ScriptCalls {
    /// Each command with its database.
    pub commands: Vec<(u8, Vec<Bytes>)>,
    /// The calls that did not fit.
    pub omitted_count: u64,
}

impl ScriptCalls {
    /// Removes the calls from the encoded reply to a request with `reports_calls`. A request that was
    /// not executed has none.
    pub fn take(reply: &mut Bytes) -> Option<Self> {
        if !reply.starts_with(HEAD) {
            return None;
        }
        reply.advance(HEAD.len());
        let (Reply::Array(calls), Reply::Integer(omitted)) =
            (Reply::decode(reply)?, Reply::decode(reply)?)
        else {
            return None;
        };
        Some(Self {
            commands: calls.into_iter().filter_map(command_of).collect(),
            omitted_count: omitted.unsigned_abs(),
        })
    }
}

/// Collects the calls while a request runs.
#[derive(Default)]
pub(crate) struct CallLog {
    calls: Vec<Reply>,
    bytes: usize,
    omitted_count: u64,
}

impl CallLog {
    pub(crate) fn add(&mut self, database: u8, arguments: &[Bytes]) {
        let sizes = arguments.iter().map(|word| ARGUMENT_BYTES + word.len());
        let bytes = self.bytes + sizes.sum::<usize>();
        if bytes > BYTES_MAX {
            self.omitted_count += 1;
            return;
        }
        self.bytes = bytes;
        let words = std::iter::once(database.to_string().into());
        self.calls
            .push(Reply::bulks(words.chain(arguments.iter().cloned())));
    }

    /// The reply from which [`ScriptCalls::take`] takes them.
    pub(crate) fn add_to(self, reply: Reply) -> Reply {
        let omitted = Reply::count(self.omitted_count);
        Reply::Array(vec![Reply::Array(self.calls), omitted, reply])
    }
}

fn command_of(call: Reply) -> Option<(u8, Vec<Bytes>)> {
    let Reply::Array(items) = call else {
        return None;
    };
    let mut words = items.into_iter().filter_map(|item| match item {
        Reply::Bulk(word) => Some(word),
        _ => None,
    });
    Some((database(&words.next()?).ok()?, words.collect()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Request;
    use crate::testing::{Server, split};

    #[test]
    fn calls_are_reported_up_to_their_limit_and_leave_the_reply_as_it_was() {
        let mut server = Server::new();
        let script = "redis.call('select', 2) redis.call('set', 'k', ('x'):rep(2^20)) \
            return {redis.call('strlen', 'k'), 2, 3}";
        let request = Request {
            reports_calls: true,
            ..Request::command(
                vec!["eval".into(), script.into(), "0".into()],
                server.version,
            )
        };
        let mut reply = server
            .execute(&request)
            .reply
            .encode(server.version)
            .freeze();
        let expected = ScriptCalls {
            commands: vec![(0, split("select 2")), (2, split("strlen k"))],
            omitted_count: 1,
        };
        assert_eq!(ScriptCalls::take(&mut reply), Some(expected));
        assert_eq!(reply, "*3\r\n:1048576\r\n:2\r\n:3\r\n");
    }
}
