//! Recent slow requests of both protocols, and recent cluster changes and bulk deletes.
//!
//! This log serves `kelp slowlog` and the console. SLOWLOG has its own in the Redis port, because
//! Redis clients set its threshold and length, reset it, and expect whole commands with ids.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_seams::Monotonic;
use serde::Serialize;
use serde_json::{Map, Value};

use super::VisibleKeys;
use super::caller::Caller;

/// The threshold: far above healthy latency, and below client timeouts.
const SLOW: Duration = Duration::from_millis(100);

/// Requests of each kind that are kept.
const COUNT_MAX: usize = 128;

/// Bytes of a key that are kept.
const KEY_BYTES_MAX: usize = 32;

/// The beginning of a key, small enough to go with each request.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct KeyStart {
    length: u8,
    bytes: [u8; KEY_BYTES_MAX],
}

impl KeyStart {
    #[inline]
    pub(crate) fn of(key: &[u8]) -> Self {
        let mut start = Self::default();
        let length = key.len().min(KEY_BYTES_MAX);
        start.bytes[..length].copy_from_slice(&key[..length]);
        start.length = u8::try_from(length).unwrap_or(u8::MAX);
        start
    }

    /// Whether a start with these bytes cannot be that of a longer key.
    pub(super) fn is_whole(start: &[u8]) -> bool {
        start.len() < KEY_BYTES_MAX
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.bytes[..usize::from(self.length)]
    }
}

/// One entry of the JSON report.
#[derive(Serialize)]
struct SlowRequest {
    /// Milliseconds since its answer.
    ago_ms: u64,
    took_ms: u64,
    operation: &'static str,
    status: &'static str,
    request_bytes: usize,
    /// The start of the key, escaped.
    key: String,
    client: String,
}

/// A finished request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Answered<'a> {
    pub(crate) operation: &'static str,
    pub(crate) status: &'static str,
    pub(crate) bytes: usize,
    pub(crate) key: KeyStart,
    pub(crate) caller: &'a Caller,
    pub(crate) took: Duration,
    /// A cluster change or bulk delete, which is kept regardless of its duration.
    pub(crate) is_major: bool,
}

struct Entry {
    operation: &'static str,
    status: &'static str,
    bytes: usize,
    key: KeyStart,
    client: Caller,
    ended: Monotonic,
    took: Duration,
}

/// Slow and major requests have separate queues, so that neither evicts the other.
#[derive(Default)]
pub(crate) struct SlowLog {
    newest: Mutex<Newest>,
}

#[derive(Default)]
struct Newest {
    slow: VecDeque<Entry>,
    major: VecDeque<Entry>,
}

impl SlowLog {
    /// Records a request if it was slow or major.
    #[inline]
    pub(crate) fn note(&self, request: Answered<'_>, ended: Monotonic) {
        if request.took >= SLOW || request.is_major {
            self.add(request, ended);
        }
    }

    #[cold]
    fn add(&self, request: Answered<'_>, ended: Monotonic) {
        let mut newest = lock(&self.newest);
        let newest = if request.is_major {
            &mut newest.major
        } else {
            &mut newest.slow
        };
        if newest.len() >= COUNT_MAX {
            newest.pop_front();
        }
        newest.push_back(Entry {
            operation: request.operation,
            status: request.status,
            bytes: request.bytes,
            key: request.key,
            client: request.caller.clone(),
            ended,
            took: request.took,
        });
    }

    /// All entries as a JSON array, the newest first.
    pub(super) fn to_json(&self, now: Monotonic) -> String {
        let newest = lock(&self.newest);
        let mut both: Vec<&Entry> = newest.slow.iter().chain(&newest.major).collect();
        both.sort_by_key(|slow| Reverse(slow.ended));
        let entries: Vec<SlowRequest> = both
            .into_iter()
            .map(|slow| SlowRequest {
                ago_ms: millis(now.saturating_duration_since(slow.ended)),
                took_ms: millis(slow.took),
                operation: slow.operation,
                status: slow.status,
                request_bytes: slow.bytes,
                key: slow.key.as_bytes().escape_ascii().to_string(),
                client: slow.client.to_string(),
            })
            .collect();
        serde_json::to_string(&entries).expect("numbers and text are JSON")
    }
}

/// Empties the keys that are not visible in the report of any node.
pub(crate) fn hide_slow_keys(report: &str, visible: &VisibleKeys) -> serde_json::Result<String> {
    let mut requests: Vec<Map<String, Value>> = serde_json::from_str(report)?;
    for key in requests.iter_mut().filter_map(|own| own.get_mut("key")) {
        if !key.as_str().is_some_and(|key| visible.has_escaped(key)) {
            *key = "".into();
        }
    }
    serde_json::to_string(&requests)
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;

    #[test]
    fn the_newest_slow_requests_are_kept_and_major_ones_though_they_were_quick() {
        let log = SlowLog::default();
        let now = Monotonic::from_nanos(5_000_000_000);
        let caller = Caller::at(SocketAddr::from(([10, 0, 0, 4], 5_000)));
        let request = |key: &str, took| Answered {
            operation: "put",
            status: "ok",
            bytes: 20,
            key: KeyStart::of(key.as_bytes()),
            caller: &caller,
            took,
            is_major: false,
        };
        log.note(request("fast", SLOW / 2), now);
        let major = Answered {
            is_major: true,
            ..request("", Duration::ZERO)
        };
        log.note(major, now);
        for number in 0..=COUNT_MAX {
            let ended = now + Duration::from_millis(1 + u64::try_from(number).unwrap());
            log.note(request(&format!("k\n{number}"), SLOW), ended);
        }
        let entries = log.to_json(now + Duration::from_secs(1));
        let entries: Vec<Value> = serde_json::from_str(&entries).unwrap();
        assert_eq!(entries.len(), COUNT_MAX + 1);
        assert_eq!(entries[0]["key"], format!("k\\n{COUNT_MAX}"));
        assert_eq!(entries[0]["client"], "10.0.0.4:5000");
        assert_eq!(
            (&entries[0]["ago_ms"], &entries[0]["took_ms"]),
            (&871.into(), &100.into())
        );
        assert_eq!(
            entries[COUNT_MAX]["took_ms"], 0,
            "the major one is not pushed out"
        );
    }
}
