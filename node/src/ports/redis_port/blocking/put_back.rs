//! Returns popped elements whose client has left before the reply.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kelp_raft::access::Credential;
use kelp_redis::arguments::{integer, is, keyword};
use kelp_redis::{Error, Reply, Request};

use super::{Call, RedisContext};

/// A push that was not executed is tried for about ten minutes, in which a node can be restarted.
const TRIES_MAX: usize = 600;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Puts the elements of `reply` back when it is dropped, unless the reply was taken.
pub(in crate::ports::redis_port) struct PutBack {
    pub(crate) context: Arc<RedisContext>,
    pub(crate) call: Arc<Call>,
    pub(crate) reply: Option<Bytes>,
}

impl Drop for PutBack {
    fn drop(&mut self) {
        let Call {
            database, request, ..
        } = &*self.call;
        let command = self
            .reply
            .take()
            .and_then(|mut reply| inverse(&request.commands[0], &Reply::decode(&mut reply)?));
        let (Some(command), Ok(runtime)) = (command, tokio::runtime::Handle::try_current()) else {
            return;
        };
        let call = Call {
            database: *database,
            request: Request::command(
                [vec!["kelp.put-back".into()], command].concat(),
                request.version,
            ),
            // The user may be gone, or may only pop.
            credential: Credential::Node,
        };
        let context = Arc::clone(&self.context);
        // Detached: it ends after a bounded number of tries.
        runtime.spawn(async move {
            for _ in 0..TRIES_MAX {
                match context.propose(&call).await {
                    Ok(executed) if executed.reply.starts_with(b":") => return,
                    Err(Error::Reply(text))
                        if text.starts_with(b"TRYAGAIN") || text.starts_with(b"CLUSTERDOWN") =>
                    {
                        tokio::time::sleep(RETRY_PAUSE).await;
                    }
                    _ => break,
                }
            }
            tracing::warn!("an element that was popped for a closed Redis connection may be lost");
        });
    }
}

/// The command that undoes a pop. BLMOVE and stream reads lose nothing and have none.
fn inverse(command: &[Bytes], reply: &Reply) -> Option<Vec<Bytes>> {
    let name = match &keyword(&command[0])[..] {
        b"blpop" => "lpush",
        b"blmpop"
            if is(
                command.get(3 + usize::try_from(integer(&command[2]).ok()?).ok()?)?,
                "left",
            ) =>
        {
            "lpush"
        }
        b"brpop" | b"blmpop" => "rpush",
        b"bzpopmin" | b"bzpopmax" | b"bzmpop" => "zadd",
        _ => return None,
    };
    let mut items = flatten(reply).into_iter();
    let head = [
        Some(name.into()),
        Some(items.next()?),
        (name == "zadd").then(|| "nx".into()),
    ];
    // Reversed, elements return to their order and each score precedes its member.
    Some(head.into_iter().flatten().chain(items.rev()).collect())
}

fn flatten(reply: &Reply) -> Vec<Bytes> {
    match reply {
        Reply::Array(items) => items.iter().flat_map(flatten).collect(),
        Reply::Bulk(bytes) => vec![bytes.clone()],
        Reply::Double(score) => vec![score.to_string().into()],
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_return_to_the_end_and_order_that_they_came_from() {
        let words = |line: &'static str| line.split(' ').map(Bytes::from).collect::<Vec<_>>();
        for (command, reply, expected) in [
            ("BLPOP q 0", "*2 $1 q $1 a ", Some("lpush q a")),
            (
                "blmpop 0 1 left RIGHT count 2",
                "*2 $4 left *2 $1 b $1 a ",
                Some("rpush left a b"),
            ),
            (
                "bzmpop 0 1 z min count 2",
                "*2 $1 z *2 *2 $1 a ,1.5 *2 $1 b ,inf ",
                Some("zadd z nx inf b 1.5 a"),
            ),
            ("brpop q 1", "*-1 ", None),
            ("blmove q r left left 0", "$1 a ", None),
        ] {
            let reply = Reply::decode(&mut reply.replace(' ', "\r\n").into()).unwrap();
            assert_eq!(
                inverse(&words(command), &reply),
                expected.map(words),
                "{command}"
            );
        }
    }
}
