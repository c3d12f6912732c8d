//! The options and cursors of SCAN.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kelp_raft::{PeerBus, PeerClass};
use kelp_redis::arguments::{integer, keyword};
use kelp_redis::{Error, Glob, Result};

use super::{Mark, Session};
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::cursors::{self, Cursor, Form};
use crate::ports::redis_port::read::{Read, ScanJob};

/// The default COUNT.
const PAGE_KEYS: usize = 10;
/// The maximum COUNT, because a page is served in one step.
const PAGE_KEYS_MAX: usize = 10_000;
/// The longest pattern, which bounds the matching time per key.
const PATTERN_BYTES_MAX: usize = 1_024;
/// Timeout of a cursor lookup on another node. The scan then restarts.
const CURSOR_DEADLINE: Duration = Duration::from_secs(1);

impl Session {
    /// SCAN cursor [MATCH pattern] [COUNT count] [TYPE type].
    pub(super) fn scan(&mut self, mark: Mark, arguments: &[Bytes]) {
        let (cursor, mut job) = match self.scan_options(arguments) {
            Ok((0, job)) => return self.read(mark, Read::Scan(self.database, job)),
            Ok(options) => options,
            Err(error) => return self.answer(mark, Err(error)),
        };
        let last = last_key(
            Arc::clone(&self.context),
            self.database,
            Cursor::from_number(cursor, job.cursor_form),
        );
        self.alone(mark, last, move |session, last| {
            job.after = last;
            session.read(mark, Read::Scan(session.database, job));
        });
    }

    fn scan_options(&self, arguments: &[Bytes]) -> Result<(u64, Box<ScanJob>)> {
        let cursor = str::from_utf8(&arguments[1])
            .ok()
            .and_then(|text| text.parse().ok())
            .ok_or(Error::of("ERR invalid cursor"))?;
        let registry = Arc::clone(&self.context.peers.registry);
        let mut job = ScanJob {
            registry,
            cursor_form: Form::at_features(self.context.replica().raft.features()),
            after: None,
            pattern: None,
            count: PAGE_KEYS,
            kind: None,
            slots: self.is_cluster.then(|| self.context.own_slots()),
        };
        for option in arguments[2..].chunks(2) {
            let value = option.get(1).ok_or_else(Error::syntax)?;
            match &keyword(&option[0])[..] {
                b"match" if value.len() > PATTERN_BYTES_MAX => {
                    return Err(Error::new(format!(
                        "ERR a pattern has at most {PATTERN_BYTES_MAX} bytes"
                    )));
                }
                b"match" => job.pattern = Some(Glob::new(value)),
                b"type" => job.kind = Some(value.clone()),
                b"count" => match usize::try_from(integer(value)?) {
                    Ok(count @ 1..) => job.count = count.min(PAGE_KEYS_MAX),
                    _ => return Err(Error::syntax()),
                },
                _ => return Err(Error::syntax()),
            }
        }
        Ok((cursor, Box::new(job)))
    }
}

/// The key after which a scan continues. Without one it restarts, and so misses nothing.
async fn last_key(context: Arc<RedisContext>, database: u8, cursor: Cursor) -> Option<Bytes> {
    if cursor.node.get() == 0 {
        // A script or a transaction has returned this cursor.
        let view = context.view().await.ok()?;
        let stored = move || {
            view.redis(0)?
                .read(|store| kelp_redis::stored_cursor(store, database, cursor.entry))
        };
        return context.on_disk(stored).await.ok()?;
    }
    let position = if cursor.node == context.node() {
        context.registry().cursors.find(cursor.entry)?
    } else {
        let request = cursors::encode_request(context.peers.group, cursor.entry);
        let reply = context
            .peers
            .links
            .call(cursor.node, PeerClass::Control, request, CURSOR_DEADLINE)
            .await;
        cursors::decode_reply(reply.ok()?).ok()??
    };
    (position.database == database).then_some(position.key)
}
