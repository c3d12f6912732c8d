//! A read through any node, right after a write through another, must see that write.
//!
//! Each write increments a counter, some behind a large value. A replica that is updated in the
//! background is then still receiving when the read arrives, even on the same machine.

use futures_util::future::join_all;
use kelp_history::{Anomaly, Finding};
use kelp_redis::Reply;
use serde::{Deserialize, Serialize};

use super::call::{Recorded, decode, number};
use super::session::{Session, command, multi};
use super::{Shared, Traffic};

/// The bytes of a large value, the milliseconds between two, and how many there are.
type Ballast = (usize, u64, u64);

const NONE: Ballast = (0, 0, 0);
const USUAL: Ballast = (512 << 10, 1_000, u64::MAX);

/// For several servers that may replicate in the background. It exceeds the socket buffers of Linux.
/// On one machine, a replica of Redis or Valkey is then behind after about a third of these writes.
const HEAVY: Ballast = (6 << 20, 200, 60);

#[derive(Default)]
pub(super) struct Fresh;

/// Both return the counter.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Request {
    Increment,
    Read,
}

impl Traffic for Fresh {
    type Request = Request;

    const NAME: &'static str = "redis-fresh";
    const CLIENTS: usize = 3;

    async fn client(_: &Shared<Self>, mut session: Session, client: usize) {
        let nodes = session.env.nodes().iter();
        let mut readers: Vec<_> = nodes.map(|node| session.sibling_at(*node)).collect();
        let is_heavy = !session.env.target().is_kelp() && readers.len() > 1;
        let (bytes, interval_millis, mut left) = match client {
            0 if is_heavy => HEAVY,
            0 => USUAL,
            _ => NONE,
        };
        let mut due = 0;
        while session.pause().await {
            // An open connection has taken the last write.
            let has_ballast = left > 0 && session.now_millis() >= due && session.node().is_some();
            if has_ballast {
                (left, due) = (left - 1, session.now_millis() + interval_millis);
            }
            let ballast = "x".repeat(if has_ballast { bytes } else { 1 });
            let set = vec!["SET".to_owned(), "@fresh/ballast".to_owned(), ballast];
            let commands = multi([set, command("INCR @fresh/count")]);
            let count = |reply: &Reply| number::<u64>(reply.items()?.get(1)?);
            if session
                .ask(Request::Increment, &commands, count)
                .await
                .is_some()
            {
                join_all(readers.iter_mut().map(read)).await;
            }
        }
    }

    async fn last_read(_: &Shared<Self>, session: &mut Session) -> Option<()> {
        read(session).await.map(drop)
    }

    fn check(calls: Vec<(Request, &Recorded)>) -> Result<(), Finding> {
        let mut counts = Vec::new();
        for (request, call) in calls {
            if let Some(kelp_history::Seen::Redis(reply)) = call.reply().map(|reply| &reply.seen) {
                counts.push((request, call, decode::<u64>(reply, call)?));
            }
        }
        let mut by_end: Vec<_> = counts.iter().collect();
        by_end.sort_by_key(|(_, call, _)| call.ended());
        let (mut ends, mut highest) = (by_end.into_iter().peekable(), None);
        for (request, call, count) in &counts {
            while let Some((_, earlier, count)) =
                ends.next_if(|(_, earlier, _)| earlier.precedes(call))
            {
                highest = highest.max(Some((*count, earlier.id)));
            }
            let (anomaly, (seen, earlier)) = match (request, highest) {
                (Request::Read, Some(highest)) if *count < highest.0 => {
                    (Anomaly::StaleRead, highest)
                }
                (Request::Increment, Some(highest)) if *count <= highest.0 => {
                    (Anomaly::LostWrite, highest)
                }
                _ => continue,
            };
            let reason =
                format!("a call returned the count {count} after another had returned {seen}");
            return Err(Finding::new(anomaly, reason).by([earlier, call.id]));
        }
        Ok(())
    }
}

async fn read(session: &mut Session) -> Option<u64> {
    let count = |reply: &Reply| match reply {
        Reply::Null => Some(0),
        reply => number(reply),
    };
    session
        .ask(Request::Read, &[command("GET @fresh/count")], count)
        .await
}
