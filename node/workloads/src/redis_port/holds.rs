//! A list is copied in steps while clients push to it, beside a cache that is always full.
//!
//! The length of the list is a counter as in `fresh`: a copy that lacks an earlier push, or an
//! eviction of the list, shows as an older count. It sets `maxmemory`, so only the simulator runs it.
//!
//! One client also keeps a list in pages equal to the pending entries of a group, which it claims.

use std::time::Duration;

use kelp_history::{Anomaly, Finding};
use kelp_redis::Reply;
use tokio::time::{Instant, sleep};

use super::call::{Outcome, Recorded, number};
use super::fresh::{Fresh, Request};
use super::session::{Command, HEALED_TIME_MAX, Session, command};
use super::{Shared, Traffic};

const LIMIT: &str = "CONFIG SET maxmemory 2mb maxmemory-policy volatile-lru";
const VALUE_BYTES: usize = 16_000;
/// More than one step copies.
const ELEMENT_COUNT: usize = 10_500;
/// The time between two copies, and between two bursts of a quarter of the limit.
const PAUSE: Duration = Duration::from_millis(700);
const BURST_COUNT: usize = 32;

/// Adds jobs until 300 are open, and finishes the oldest five. Returns the number of its run, and of
/// the jobs that the list or the group lacks.
const CLAIM: &str = "local call, list, stream = redis.call, KEYS[1], KEYS[2]
local run, missing = call('incr', KEYS[3]), 5
if run == 1 then
  call('rpush', list, 'end')
  call('xgroup', 'create', stream, 'g', 0, 'mkstream')
end
while call('llen', list) <= 300 do
  call('linsert', list, 'before', 'end', call('xadd', stream, '*', 'f', 'v'))
end
call('xreadgroup', 'group', 'g', 'a', 'streams', stream, '>')
local claimed = call('xreadgroup', 'group', 'g', 'b', 'count', 5, 'claim', 0, 'streams', stream, '>')
for _, entry in ipairs(claimed and claimed[1][2] or {}) do
  missing = missing - call('xack', stream, 'g', entry[1]) * call('lrem', list, -1, entry[1])
  call('xdel', stream, entry[1])
end
return {run, missing + math.abs(call('llen', list) - 1 - call('xpending', stream, 'g')[1])}";

#[derive(Default)]
pub(super) struct Holds {
    copy_count: u64,
    has_evicted: bool,
    /// The last acknowledged run of [`CLAIM`].
    claim_run: i64,
}

impl Traffic for Holds {
    type Request = Request;

    const NAME: &'static str = "redis-holds";
    const CLIENTS: usize = 6;

    async fn client(shared: &Shared<Self>, mut session: Session, client: usize) {
        let mut is_filled = false;
        while session.pause().await {
            match client {
                0 if is_filled => copy(shared, &mut session).await,
                0 => {
                    // The first elements are long, so that the node takes the list for large.
                    let mut fill = command("LPUSH @holds/list");
                    fill.extend(vec!["x".to_owned(); ELEMENT_COUNT]);
                    fill.extend(vec!["x".repeat(VALUE_BYTES); 5]);
                    session.time_limit = HEALED_TIME_MAX;
                    is_filled = push(&mut session, fill).await;
                }
                1 => fill_cache(shared, &mut session).await,
                2 => claim(shared, &mut session).await,
                _ => {
                    push(&mut session, command("RPUSH @holds/list x")).await;
                }
            }
        }
    }

    async fn last_read(shared: &Shared<Self>, session: &mut Session) -> Option<()> {
        let has_copied = shared.lock().copy_count > 0;
        let has_claimed = shared.lock().claim_run > 0;
        if !(has_copied && has_claimed && shared.lock().has_evicted) {
            "no copy or claim has succeeded, or no key was evicted"
                .clone_into(&mut session.last_problem);
            return None;
        }
        let read = [command("LLEN @holds/list")];
        session
            .ask(Request::Read, &read, number::<u64>)
            .await
            .map(drop)
    }

    fn check(calls: Vec<(Request, &Recorded)>) -> Result<(), Finding> {
        Fresh::check(calls)
    }
}

async fn push(session: &mut Session, push: Command) -> bool {
    session
        .ask(Request::Increment, &[push], number::<u64>)
        .await
        .is_some()
}

async fn copy(shared: &Shared<Holds>, session: &mut Session) {
    let call = session.begin(&Request::Read);
    let commands = ["COPY @holds/list @holds/copy REPLACE", "LLEN @holds/copy"].map(command);
    let outcome = match exchange(session, &commands).await.as_deref() {
        Some([Reply::Integer(1), Reply::Integer(count)]) => {
            shared.lock().copy_count += 1;
            Outcome::Done(*count)
        }
        other => Outcome::Unknown(format!("{other:?}")),
    };
    session.end(call, &outcome);
    sleep(PAUSE).await;
}

async fn claim(shared: &Shared<Holds>, session: &mut Session) {
    let mut script = command("EVAL 3 @holds/jobs @holds/stream @holds/runs");
    script.insert(1, CLAIM.to_owned());
    if let Some([Reply::Array(reply)]) = exchange(session, &[script]).await.as_deref()
        && let [Reply::Integer(run), Reply::Integer(missing)] = reply[..]
    {
        let last = std::mem::replace(&mut shared.lock().claim_run, run);
        if run <= last || missing != 0 {
            let reason = format!("claim {run} follows claim {last}, and misses {missing} jobs");
            session.env.report(Anomaly::LostWrite, reason);
        }
    }
    sleep(PAUSE / 10).await;
}

async fn fill_cache(shared: &Shared<Holds>, session: &mut Session) {
    let (value, mut commands) = ("x".repeat(VALUE_BYTES), vec![command(LIMIT)]);
    for _ in 0..BURST_COUNT {
        let id = session.env.next_delta();
        commands.push(command(&format!("SET @holds/{id} {value} EX 9000")));
    }
    commands.push(command("INFO stats"));
    if let Some([.., Reply::Bulk(info)]) = exchange(session, &commands).await.as_deref() {
        let info = String::from_utf8_lossy(info);
        let count = info
            .lines()
            .find_map(|line| line.strip_prefix("evicted_keys:"));
        shared.lock().has_evicted |= count.is_some_and(|count| count != "0");
    }
    sleep(PAUSE).await;
}

/// Sends a pipeline to any node.
async fn exchange(session: &mut Session, commands: &[Command]) -> Option<Vec<Reply>> {
    let mut link = session.connect().await?;
    link.exchange(commands, Instant::now() + HEALED_TIME_MAX)
        .await
}
