//! Requests to bytes, in the client.

use std::time::Duration;

use bytes::{BufMut, BytesMut};

use super::check::{check_parts, check_request, check_value};
use super::{
    CAS_DELETE, CAS_PUT, Request, SESSION_CLOSE, SESSION_OPEN, Scan, ScanBound, SessionAction,
    Watch,
};
use crate::options::{RawOptions, ReadOptions, WriteOptions, tag};
use crate::{FrameLimits, HEADER_BYTES, MAGIC, Opcode, RequestError, RequestHeader, RequestId};

/// The parts of a request as they go into a frame.
struct Parts<'a> {
    options: RawOptions,
    key: &'a [u8],
    value: &'a [u8],
}

impl<'a> Parts<'a> {
    fn of_key(options: RawOptions, key: &'a [u8]) -> Self {
        Self {
            options,
            key,
            value: &[],
        }
    }

    fn of_value(options: RawOptions, value: &'a [u8]) -> Self {
        Self {
            options,
            key: &[],
            value,
        }
    }
}

fn parts_of<'a>(request: &Request<'a>) -> Parts<'a> {
    match *request {
        Request::Hello(_) | Request::Status | Request::SlowLog | Request::Metrics => {
            Parts::of_key(RawOptions::default(), &[])
        }
        Request::Echo { value } => Parts::of_value(RawOptions::default(), value),
        Request::Put {
            database,
            key,
            value,
            options,
        } => Parts {
            options: raw_expiring(database, options),
            key,
            value,
        },
        Request::Get {
            database,
            key,
            without_value,
            options,
        } => {
            let mut options = raw_read(database, options);
            options.switch(tag::KEYS_ONLY, without_value);
            Parts::of_key(options, key)
        }
        // `encode_value` builds the value of some of these later.
        Request::Cas {
            database,
            key,
            value: Some(_),
            options,
            ..
        }
        | Request::Incr {
            database,
            key,
            options,
            ..
        }
        | Request::Expire {
            database,
            key,
            options,
        } => Parts::of_key(raw_expiring(database, options), key),
        Request::Delete {
            database,
            key,
            options,
        }
        | Request::Cas {
            database,
            key,
            options,
            ..
        } => Parts::of_key(raw_write(database, options), key),
        Request::Session { deadline, .. } => Parts::of_key(raw_deadline(deadline), &[]),
        Request::Members {
            change: value,
            deadline,
        }
        | Request::Backup {
            step: value,
            deadline,
        } => Parts::of_value(raw_deadline(deadline), value),
        Request::Batch {
            database,
            operations,
            options,
        } => Parts::of_value(raw_write(database, options), operations.as_bytes()),
        Request::Txn {
            database,
            transaction,
            options,
        } => Parts::of_value(raw_write(database, options), transaction.as_bytes()),
        Request::Redis {
            database,
            commands,
            options,
        } => Parts::of_value(raw_write(database, options), commands.as_bytes()),
        Request::Watch(watch) => watch_parts(&watch),
        Request::Scan(scan) => scan_parts(&scan),
    }
}

fn raw_deadline(deadline: Option<Duration>) -> RawOptions {
    RawOptions {
        deadline,
        ..RawOptions::default()
    }
}

fn raw_write(database: u8, options: WriteOptions) -> RawOptions {
    RawOptions {
        database,
        deadline: options.deadline,
        session: options.session,
        ..RawOptions::default()
    }
}

/// The options of a write that can set an expiry.
fn raw_expiring(database: u8, options: WriteOptions) -> RawOptions {
    RawOptions {
        expiry: options.expiry,
        ..raw_write(database, options)
    }
}

fn raw_read(database: u8, options: ReadOptions) -> RawOptions {
    RawOptions {
        database,
        deadline: options.deadline,
        consistency: options.consistency,
        token: options.token,
        ..RawOptions::default()
    }
}

fn watch_parts<'a>(watch: &Watch<'a>) -> Parts<'a> {
    let mut options = RawOptions {
        database: watch.database,
        deadline: watch.deadline,
        bytes: watch.bytes,
        after: watch.after,
        ..RawOptions::default()
    };
    options.switch(tag::PREFIX, watch.is_prefix);
    Parts::of_key(options, watch.key)
}

fn scan_parts<'a>(scan: &Scan<'a>) -> Parts<'a> {
    let (end, prefix): (&[u8], bool) = match scan.bound {
        ScanBound::Unbounded => (&[], false),
        ScanBound::Before(end) => (end, false),
        ScanBound::Prefix(prefix) => (prefix, true),
    };
    let (key, value) = match (scan.cursor, scan.reverse) {
        (None, _) => (scan.start, end),
        (Some(cursor), false) => (cursor, end),
        (Some(cursor), true) => (scan.start, cursor),
    };
    let mut options = RawOptions {
        limit: scan.limit,
        bytes: scan.bytes,
        ..raw_read(scan.database, scan.options)
    };
    options.switch(tag::REVERSE, scan.reverse);
    options.switch(tag::KEYS_ONLY, scan.keys_only);
    options.switch(tag::CURSOR, scan.cursor.is_some());
    options.switch(tag::PREFIX, prefix);
    options.switch(tag::SNAPSHOT, scan.snapshot);
    Parts {
        options,
        key,
        value,
    }
}

/// Appends the value part: `value` itself, or the request's structured value.
fn encode_value(
    request: &Request<'_>,
    value: &[u8],
    limits: &FrameLimits,
    out: &mut BytesMut,
) -> Result<(), RequestError> {
    let start = out.len();
    match request {
        Request::Hello(hello) => hello.encode(out)?,
        Request::Cas {
            condition, value, ..
        } => {
            condition.encode(out);
            out.put_u8(value.map_or(CAS_DELETE, |_| CAS_PUT));
            out.put_slice(value.unwrap_or_default());
        }
        Request::Incr { delta, .. } => out.put_i64(*delta),
        Request::Session { action, .. } => match action {
            SessionAction::Open => out.put_u8(SESSION_OPEN),
            SessionAction::Close(session) => {
                out.put_u8(SESSION_CLOSE);
                out.put_u64(session.get());
            }
        },
        // They have a limit of their own, which is checked already.
        Request::Redis { .. } => {
            out.put_slice(value);
            return Ok(());
        }
        _ => out.put_slice(value),
    }
    check_value(&out[start..], limits)
}

/// Appends the frame of `request` to `out`.
///
/// # Errors
/// The request breaks a limit of the protocol; `out` is as it was.
pub fn encode_request(
    out: &mut BytesMut,
    id: RequestId,
    request: &Request<'_>,
) -> Result<(), RequestError> {
    encode_within(out, id, request, &FrameLimits::FULL)
}

/// As [`encode_request`], for a connection with other limits.
///
/// # Errors
/// The request breaks one of `limits`; `out` is as it was.
pub fn encode_within(
    out: &mut BytesMut,
    id: RequestId,
    request: &Request<'_>,
    limits: &FrameLimits,
) -> Result<(), RequestError> {
    let mut parts = checked_parts(request, limits)?;
    parts.options.switch(tag::REDIS, request.has_redis_option());
    put_frame(out, id, request.opcode(), &parts, |out| {
        encode_value(request, parts.value, limits, out)
    })
}

fn checked_parts<'a>(
    request: &Request<'a>,
    limits: &FrameLimits,
) -> Result<Parts<'a>, RequestError> {
    if let Request::Scan(Scan {
        bound: ScanBound::Before([]),
        ..
    }) = request
    {
        // On the wire an empty end means no end: the opposite of what was asked.
        return Err(RequestError::EmptyKey);
    }
    let opcode = request.opcode();
    let parts = parts_of(request);
    match request {
        Request::Redis { commands, .. } => commands.check_length(limits)?,
        _ => check_parts(opcode, &parts.options, parts.key, parts.value, limits)?,
    }
    check_request(request, limits)?;
    Ok(parts)
}

fn put_frame(
    out: &mut BytesMut,
    id: RequestId,
    opcode: Opcode,
    parts: &Parts<'_>,
    put_value: impl FnOnce(&mut BytesMut) -> Result<(), RequestError>,
) -> Result<(), RequestError> {
    let start = out.len();
    out.reserve(HEADER_BYTES + 64 + parts.key.len() + parts.value.len());
    out.put_bytes(0, HEADER_BYTES);
    parts.options.encode(out);
    let extra_bytes = out.len() - start - HEADER_BYTES;
    out.put_slice(parts.key);
    let value_start = out.len();
    if let Err(error) = put_value(out) {
        out.truncate(start);
        return Err(error);
    }
    let header = RequestHeader {
        magic: MAGIC,
        opcode: opcode.to_byte(),
        flags: 0,
        id,
        key_bytes: u16::try_from(parts.key.len()).expect("keys and cursors fit a u16"),
        extra_bytes: u16::try_from(extra_bytes).expect("known options need under 200 bytes"),
        value_bytes: u32::try_from(out.len() - value_start).expect("values fit a frame"),
    };
    out[start..start + HEADER_BYTES].copy_from_slice(&header.encode());
    Ok(())
}
