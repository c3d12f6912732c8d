//! The commands that read and write keys.

use bytes::{Bytes, BytesMut};
use kelp_raft::{
    Batch, BatchBuilder, COMMAND_BYTES_MAX, COMMAND_HEAD_BYTES_MAX, ConditionRef, Expiry,
    KEY_BYTES_MAX, OperationRef, PeerBus, PeerClass, StateError, VALUE_BYTES_MAX,
};
use kelp_wire::{RespArguments, Status};

use super::expiry::SetOptions;
use super::reply_clock::{PIECE_TIME_MAX, REPLY_TIME_MAX};
use super::{DEADLINE, Mark, Session, Wait, wrong_count};
use crate::observe::logs::AUDIT_TARGET;
use crate::ports::connections::lane::footprint::Footprint;
use crate::ports::connections::mailbox::ServedRead;
use crate::ports::redis_port::answer::{Answer, NOT_AN_INTEGER, SYNTAX, too_large_text};
use crate::ports::redis_port::commands::Kind;
use crate::ports::redis_port::cursors::{self, Cursor, Position};
use crate::ports::redis_port::glob::{Glob, PATTERN_BYTES_MAX};
use crate::ports::redis_port::read::{Read, ReadJob, ScanJob};

use std::sync::Arc;
use std::time::Duration;

/// The default COUNT of SCAN.
const PAGE_KEYS: usize = 10;

/// The maximum COUNT, because a page is served in one step.
const PAGE_KEYS_MAX: usize = 10_000;

/// Timeout of a cursor lookup on another node. The scan then restarts.
const CURSOR_DEADLINE: Duration = Duration::from_secs(1);

impl Session {
    pub(super) fn read_keys(&mut self, mark: Mark, kind: Kind, arguments: RespArguments<'_>) {
        let key = || Bytes::copy_from_slice(arguments.get(1).unwrap_or_default());
        let keys = || shared_keys(arguments);
        let read = match kind {
            Kind::StrLen => Read::Length { key: key() },
            Kind::Type => Read::Type { key: key() },
            Kind::MGet => Read::GetAll { keys: keys() },
            Kind::Exists => Read::CountExisting { keys: keys() },
            _ => Read::Get { key: key() },
        };
        self.read(mark, read);
    }

    pub(super) fn database_size(&mut self, mark: Mark) {
        let storage_bytes = self.context.storage_bytes();
        self.read(mark, Read::Size { storage_bytes });
    }

    /// SET key value, with [`SetOptions`].
    pub(super) fn set(&mut self, mark: Mark, arguments: RespArguments<'_>) {
        let SetOptions { condition, expiry } = match SetOptions::parse(arguments.from(3)) {
            Ok(options) => options,
            Err(text) => return self.error(mark, &text),
        };
        let (key, value) = key_and_value(arguments);
        match condition {
            None => self.write(mark, Answer::Ok, &OperationRef::Put { key, value, expiry }),
            Some(condition) => {
                let operation = OperationRef::CompareAndSwap {
                    key,
                    condition,
                    value: Some(value),
                    expiry,
                };
                self.write(mark, Answer::OkOrNull, &operation);
            }
        }
    }

    pub(super) fn set_if_absent(&mut self, mark: Mark, arguments: RespArguments<'_>) {
        let (key, value) = key_and_value(arguments);
        let operation = OperationRef::CompareAndSwap {
            key,
            condition: ConditionRef::Absent,
            value: Some(value),
            expiry: Expiry::Never,
        };
        self.write(mark, Answer::OneOrZero, &operation);
    }

    /// MSET key value [key value ...]: atomic for any number of keys.
    pub(super) fn set_all(&mut self, mark: Mark, arguments: RespArguments<'_>) {
        if arguments.len().is_multiple_of(2) {
            return self.error(mark, &wrong_count("mset"));
        }
        let mut batches = Vec::new();
        let mut batch = BatchBuilder::new();
        let mut pairs = arguments.from(1);
        while let (Some(key), Some(value)) = (pairs.next(), pairs.next()) {
            let put = OperationRef::put(key, value);
            if let Some(text) = fault(&put) {
                return self.error(mark, &text);
            }
            if batch.put(key, value, Expiry::Never).is_err() {
                batches.extend(std::mem::take(&mut batch).finish());
                let first = batch.put(key, value, Expiry::Never);
                first.expect("an empty batch takes a put");
            }
        }
        batches.extend(batch.finish());
        self.write_batches(mark, Answer::Ok, &batches);
    }

    /// DEL key [key ...]: one command of the log, unless there are more keys than that can have.
    pub(super) fn delete(&mut self, mark: Mark, arguments: RespArguments<'_>) {
        let keys = arguments.len() - 1;
        if keys == 1 {
            let key = arguments.get(1).unwrap_or_default();
            let answer = Answer::Deleted { keys };
            return self.write(mark, answer, &OperationRef::Delete { key });
        }
        if mark.is_major {
            let by = &self.client.caller;
            tracing::info!(target: AUDIT_TARGET, %by, keys, "a client deletes many keys");
        }
        let mut batch = BatchBuilder::new();
        for key in arguments.from(1) {
            if let Some(text) = fault(&OperationRef::Delete { key }) {
                return self.error(mark, &text);
            }
            if batch.delete(key).is_err() {
                return self.delete_in_pieces(mark, arguments);
            }
        }
        let batch: Vec<Batch> = batch.finish().into_iter().collect();
        self.write_batches(mark, Answer::Deleted { keys }, &batch);
    }

    pub(super) fn append(&mut self, mark: Mark, arguments: RespArguments<'_>) {
        let (key, value) = key_and_value(arguments);
        self.write(mark, Answer::Number, &OperationRef::Append { key, value });
    }

    pub(super) fn add(&mut self, mark: Mark, kind: Kind, arguments: RespArguments<'_>) {
        let key = arguments.get(1).unwrap_or_default();
        let given = arguments.get(2).map(integer);
        let delta = match (kind, given) {
            (Kind::Incr, _) => 1,
            (Kind::Decr, _) => -1,
            (Kind::IncrBy, Some(Some(number))) => number,
            (_, Some(Some(number))) => match number.checked_neg() {
                Some(delta) => delta,
                None => return self.error(mark, "ERR decrement would overflow"),
            },
            _ => return self.error(mark, NOT_AN_INTEGER),
        };
        self.write(
            mark,
            Answer::Number,
            &OperationRef::Increment {
                key,
                delta,
                expiry: Expiry::Never,
            },
        );
    }

    /// SCAN cursor [MATCH pattern] [COUNT count] [TYPE type].
    pub(super) fn scan(&mut self, mut mark: Mark, arguments: RespArguments<'_>) {
        let Some(cursor) = arguments.get(1).and_then(cursor) else {
            return self.error(mark, "ERR invalid cursor");
        };
        let mut job = ScanJob {
            cursors: Arc::clone(&self.context.peers.cursors),
            after: None,
            pattern: None,
            count: PAGE_KEYS,
            strings: true,
        };
        let mut rest = arguments.from(2);
        while let Some(option) = rest.next() {
            let Some(value) = rest.next() else {
                return self.error(mark, SYNTAX);
            };
            if option.eq_ignore_ascii_case(b"match") {
                if value.len() > PATTERN_BYTES_MAX {
                    let text = format!("ERR a pattern has at most {PATTERN_BYTES_MAX} bytes");
                    return self.error(mark, &text);
                }
                job.pattern = Some(Glob::new(value));
            } else if option.eq_ignore_ascii_case(b"type") {
                job.strings = value.eq_ignore_ascii_case(b"string");
            } else if option.eq_ignore_ascii_case(b"count") {
                match integer(value).map(usize::try_from) {
                    None => return self.error(mark, NOT_AN_INTEGER),
                    Some(Ok(count)) if count > 0 => job.count = count.min(PAGE_KEYS_MAX),
                    Some(_) => return self.error(mark, SYNTAX),
                }
            } else {
                return self.error(mark, SYNTAX);
            }
        }
        if cursor == 0 {
            return self.read(mark, Read::Scan(job));
        }
        let cursor = Cursor::from_number(cursor);
        if cursor.node == self.context.node() {
            let position = self.context.peers.cursors.find(cursor.entry);
            return self.scan_from(mark, job, position);
        }
        mark.wait = Wait::Cursor;
        self.scan = Some(job);
        self.ask_for_cursor(mark, cursor);
    }

    /// Continues a scan with the result of the cursor lookup.
    pub(super) fn continue_scan(&mut self, mut mark: Mark, found: Result<ServedRead, StateError>) {
        mark.wait = Wait::Read;
        let Some(job) = self.scan.take() else {
            return self.error(mark, "ERR the scan is gone");
        };
        let found = found.ok().filter(|found| found.status == Status::Ok);
        let position = found.and_then(|found| Position::decode(found.reply.freeze()));
        self.scan_from(mark, job, position);
    }

    /// An unknown position restarts the scan.
    fn scan_from(&mut self, mark: Mark, mut job: ScanJob, position: Option<Position>) {
        let here = position.filter(|position| position.database == self.database);
        job.after = here.map(|position| position.key);
        self.read(mark, Read::Scan(job));
    }

    fn ask_for_cursor(&mut self, mark: Mark, cursor: Cursor) {
        let pending_request = self.lane.pending_request(mark);
        let context = Arc::clone(&self.context);
        // Detached: the task ends within about a second, and only this session waits for it.
        tokio::spawn(async move {
            let request = cursors::encode_request(context.peers.group, cursor.entry);
            let links = &context.peers.links;
            let asked = links.call(cursor.node, PeerClass::Control, request, CURSOR_DEADLINE);
            let reply = asked.await.ok();
            let position = reply.and_then(|reply| cursors::decode_reply(reply).ok().flatten());
            pending_request.finish(Ok(match position {
                Some(position) => ServedRead {
                    status: Status::Ok,
                    reply: position.encode(),
                },
                None => ServedRead {
                    status: Status::NotFound,
                    reply: BytesMut::new(),
                },
            }));
        });
    }

    pub(super) fn read(&mut self, mark: Mark, read: Read) {
        let job = ReadJob {
            database: self.database,
            version: mark.version,
            read,
        };
        let deadline = mark.started + DEADLINE;
        self.lane.read(mark, Footprint::Everything, deadline, job);
    }

    pub(super) fn write(&mut self, mut mark: Mark, answer: Answer, operation: &OperationRef<'_>) {
        if let Some(text) = fault(operation).or_else(|| self.disk_full_error(operation)) {
            return self.error(mark, &text);
        }
        mark.wait = Wait::Write(answer);
        self.submit(mark, self.database, std::slice::from_ref(operation));
    }

    /// Why a write that adds data is refused while a disk is full.
    fn disk_full_error(&self, operation: &OperationRef<'_>) -> Option<String> {
        let reason = self.context.port.disk_space.refusal()?;
        operation.may_add_data().then(|| format!("OOM {reason}"))
    }

    /// Hands checked operations to the proposer, which are executed together.
    pub(super) fn submit(&mut self, mark: Mark, database: u8, operations: &[OperationRef<'_>]) {
        let now = self.now();
        if matches!(mark.wait, Wait::Flush | Wait::Deletion) {
            // Each chunk has its own timeout.
            self.reply_clock.begin(now);
            self.reply_clock.allow(PIECE_TIME_MAX);
        } else {
            self.reply_clock.allow(time_for(operations));
        }
        let deadline = now + DEADLINE;
        self.lane
            .write(mark, Footprint::Everything, deadline, |buffer| {
                for operation in operations {
                    let head = operation.head(database);
                    head.encode_into(operation.body_bytes(), buffer);
                    operation.encode_body_into(buffer);
                }
            });
    }

    fn write_batches(&mut self, mut mark: Mark, answer: Answer, batches: &[Batch]) {
        let batches = batches
            .iter()
            .map(|batch| OperationRef::Batch(batch.borrow()));
        let batches: Vec<_> = batches.collect();
        let Some(first) = batches.first() else {
            return self.error(mark, SYNTAX);
        };
        let bytes = batches
            .iter()
            .map(|batch| COMMAND_HEAD_BYTES_MAX + batch.body_bytes());
        if bytes.sum::<usize>() > COMMAND_BYTES_MAX {
            let bytes_max = COMMAND_BYTES_MAX - COMMAND_HEAD_BYTES_MAX;
            let text = format!("ERR the keys and values are over {bytes_max} bytes together");
            return self.error(mark, &text);
        }
        if let Some(text) = self.disk_full_error(first) {
            return self.error(mark, &text);
        }
        mark.wait = Wait::Write(answer);
        self.submit(mark, self.database, &batches);
    }
}

/// The reply timeout of an atomic write. Megabytes or tens of thousands of keys take seconds on a
/// slow cluster, and a client that sends that much expects to wait.
fn time_for(operations: &[OperationRef<'_>]) -> Duration {
    let seconds = operations.iter().map(|operation| {
        let keys = match operation {
            OperationRef::Batch(batch) => batch.count(),
            _ => 1,
        };
        operation.body_bytes() / (1 << 20) + keys / 2_000
    });
    REPLY_TIME_MAX + Duration::from_secs(seconds.sum::<usize>() as u64)
}

/// Validates key and value sizes. Returns the error, if any.
pub(super) fn fault(operation: &OperationRef<'_>) -> Option<String> {
    let (key, value_bytes) = match operation {
        OperationRef::Put { key, value, .. } | OperationRef::Append { key, value } => {
            (key, value.len())
        }
        OperationRef::CompareAndSwap { key, value, .. } => (key, value.map_or(0, <[u8]>::len)),
        OperationRef::Delete { key }
        | OperationRef::Increment { key, .. }
        | OperationRef::Expire { key, .. } => (key, 0),
        _ => return None,
    };
    if key.is_empty() || key.len() > KEY_BYTES_MAX {
        return Some(format!("ERR a key has 1 to {KEY_BYTES_MAX} bytes"));
    }
    (value_bytes > VALUE_BYTES_MAX).then(too_large_text)
}

/// All arguments as keys that share one allocation: there may be a million.
fn shared_keys(arguments: RespArguments<'_>) -> Vec<Bytes> {
    let keys = arguments.from(1);
    let mut bytes = BytesMut::with_capacity(keys.clone().map(<[u8]>::len).sum());
    let keys = keys.map(|key| {
        bytes.extend_from_slice(key);
        bytes.split().freeze()
    });
    keys.collect()
}

fn key_and_value(arguments: RespArguments<'_>) -> (&[u8], &[u8]) {
    let argument = |index| arguments.get(index).unwrap_or_default();
    (argument(1), argument(2))
}

/// An integer as Redis reads one in an argument.
pub(super) fn integer(text: &[u8]) -> Option<i64> {
    let number: i64 = std::str::from_utf8(text).ok()?.parse().ok()?;
    (number.to_string().as_bytes() == text).then_some(number)
}

fn cursor(text: &[u8]) -> Option<u64> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_are_read_as_redis_reads_them() {
        for (text, expected) in [
            ("0", Some(0)),
            ("-7", Some(-7)),
            ("9223372036854775807", Some(i64::MAX)),
            ("-9223372036854775808", Some(i64::MIN)),
            ("9223372036854775808", None),
            ("", None),
            ("+1", None),
            ("01", None),
            ("-0", None),
            (" 1", None),
            ("1.5", None),
        ] {
            assert_eq!(integer(text.as_bytes()), expected, "{text:?}");
        }
    }

    #[test]
    fn only_large_writes_have_more_time_than_clients_wait() {
        let put = |bytes: usize| time_for(&[OperationRef::put(b"k", &vec![b'v'; bytes])]);
        assert_eq!(put(1_000_000), REPLY_TIME_MAX);
        assert_eq!(put(8 << 20), REPLY_TIME_MAX + Duration::from_secs(8));
        let mut batch = BatchBuilder::new();
        for _ in 0..50_000 {
            batch.delete(b"k").unwrap();
        }
        let batch = batch.finish().unwrap();
        let operations = [OperationRef::Batch(batch.borrow())];
        assert_eq!(
            time_for(&operations),
            REPLY_TIME_MAX + Duration::from_secs(25)
        );
    }

    #[test]
    fn writes_over_the_limits_are_refused_before_proposal() {
        let key = vec![b'k'; KEY_BYTES_MAX + 1];
        let value = vec![b'v'; VALUE_BYTES_MAX + 1];
        let put = |key, value| fault(&OperationRef::put(key, value));
        assert_eq!(put(&key[1..], &value[1..]), None);
        assert!(put(&key, b"").is_some());
        assert!(put(b"", b"").is_some());
        assert!(put(b"k", &value).is_some_and(|text| text.contains("maximum allowed size")));
    }
}
