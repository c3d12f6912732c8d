//! Bytes to requests, on the node.
//!
//! The header is validated first; an error there breaks the stream. The body is validated once the
//! frame is complete; an error there affects only this request. Allocates nothing.

use super::check::{check_parts, check_request};
use super::{
    CAS_DELETE, CAS_PUT, Request, SESSION_CLOSE, SESSION_OPEN, Scan, ScanBound, SessionAction,
    Watch,
};
use crate::options::{RawOptions, tag};
use crate::{
    Condition, Expiry, FrameError, FrameFault, FrameLimits, HEADER_BYTES, Hello, MAGIC, Opcode,
    Operations, OptionFault, RedisCommands, RequestError, RequestHeader, RequestId, SessionId,
    Transaction,
};

/// The result of [`decode_request`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decode<'a> {
    /// The buffer ends inside a frame.
    Incomplete {
        /// The total buffer length needed for progress. It is within the frame limit but only
        /// claimed by the peer, so grow the buffer as data arrives.
        needed: usize,
    },
    /// The buffer starts with a complete frame.
    Frame {
        /// Length of the frame, to be dropped from the buffer.
        consumed: usize,
        /// The id that the reply must carry.
        id: RequestId,
        /// The opcode byte of the frame, also when it is unknown.
        opcode: u8,
        /// The request, or the error to reply with.
        request: Result<Request<'a>, RequestError>,
    },
}

/// Reads one request from the start of `buffer`.
///
/// # Errors
/// The stream is unusable: send [`FrameError::encode`], then close.
#[inline]
pub fn decode_request<'a>(
    buffer: &'a [u8],
    limits: &FrameLimits,
) -> Result<Decode<'a>, FrameError> {
    if let Some(&got) = buffer.first()
        && got != MAGIC
    {
        return Err(FrameError::without_header(FrameFault::BadMagic { got }));
    }
    let Some((head, body)) = buffer.split_first_chunk::<HEADER_BYTES>() else {
        return Ok(Decode::Incomplete {
            needed: HEADER_BYTES,
        });
    };
    let header = RequestHeader::decode(head);
    let frame_bytes = check_header(&header, limits)?;
    let Some(body) = body.get(..frame_bytes - HEADER_BYTES) else {
        return Ok(Decode::Incomplete {
            needed: frame_bytes,
        });
    };
    Ok(Decode::Frame {
        consumed: frame_bytes,
        id: header.id,
        opcode: header.opcode,
        request: decode_body(&header, body, limits),
    })
}

/// Validates the header and returns the length of the frame.
fn check_header(header: &RequestHeader, limits: &FrameLimits) -> Result<usize, FrameError> {
    let bytes = header.frame_bytes();
    let fault = if header.flags != 0 {
        FrameFault::UnknownFlags { got: header.flags }
    } else if header.opcode & Opcode::RESPONSE_BIT != 0 {
        FrameFault::WrongDirection { got: header.opcode }
    } else {
        match usize::try_from(bytes) {
            Ok(frame_bytes) if frame_bytes <= limits.frame_bytes_max => return Ok(frame_bytes),
            _ => FrameFault::FrameTooLong {
                bytes,
                bytes_max: limits.frame_bytes_max,
            },
        }
    };
    Err(FrameError {
        id: header.id,
        opcode: header.opcode,
        fault,
    })
}

fn decode_options(
    opcode: Opcode,
    extra: &[u8],
    limits: &FrameLimits,
) -> Result<RawOptions, RequestError> {
    if extra.len() > limits.extra_bytes_max {
        return Err(RequestError::OptionsTooLong {
            bytes: extra.len(),
            bytes_max: limits.extra_bytes_max,
        });
    }
    if extra.is_empty() {
        return Ok(RawOptions::default());
    }
    RawOptions::decode(opcode, extra)
}

fn decode_body<'a>(
    header: &RequestHeader,
    body: &'a [u8],
    limits: &FrameLimits,
) -> Result<Request<'a>, RequestError> {
    let opcode = Opcode::from_byte(header.opcode).ok_or(RequestError::UnsupportedOpcode {
        opcode: header.opcode,
    })?;
    let (extra, body) = body.split_at(usize::from(header.extra_bytes));
    let (key, value) = body.split_at(usize::from(header.key_bytes));
    let options = decode_options(opcode, extra, limits)?;
    if opcode == Opcode::Txn && options.has(tag::REDIS) {
        check_parts(opcode, &options, key, &[], limits)?;
        return Ok(Request::Redis {
            database: options.database,
            commands: RedisCommands::within(value, limits)?,
            options: options.write_options(),
        });
    }
    request_of(opcode, &options, key, value, limits)
}

fn request_of<'a>(
    opcode: Opcode,
    options: &RawOptions,
    key: &'a [u8],
    value: &'a [u8],
    limits: &FrameLimits,
) -> Result<Request<'a>, RequestError> {
    check_parts(opcode, options, key, value, limits)?;
    let (database, deadline) = (options.database, options.deadline);
    let malformed = RequestError::BadValue { opcode };
    let request = match opcode {
        Opcode::Hello => Request::Hello(Hello::decode(value)?),
        Opcode::Echo => Request::Echo { value },
        Opcode::Put => Request::Put {
            database,
            key,
            value,
            options: options.write_options(),
        },
        Opcode::Get => Request::Get {
            database,
            key,
            without_value: options.has(tag::KEYS_ONLY),
            options: options.read_options(),
        },
        Opcode::Delete => Request::Delete {
            database,
            key,
            options: options.write_options(),
        },
        Opcode::Cas => {
            let (condition, value) = decode_cas(value).ok_or(malformed)?;
            if value.is_none() && options.expiry != Expiry::Never {
                return Err(RequestError::BadOption {
                    tag: tag::TTL,
                    fault: OptionFault::Misplaced,
                });
            }
            Request::Cas {
                database,
                key,
                condition,
                value,
                options: options.write_options(),
            }
        }
        Opcode::Batch => Request::Batch {
            database,
            operations: Operations::new(value).ok_or(malformed)?,
            options: options.write_options(),
        },
        Opcode::Txn => Request::Txn {
            database,
            transaction: Transaction::new(value).ok_or(malformed)?,
            options: options.write_options(),
        },
        Opcode::Incr => Request::Incr {
            database,
            key,
            delta: i64::from_be_bytes(value.try_into().map_err(|_| malformed)?),
            options: options.write_options(),
        },
        Opcode::Expire => Request::Expire {
            database,
            key,
            options: options.write_options(),
        },
        Opcode::Watch => Request::Watch(Watch {
            database,
            key,
            is_prefix: options.has(tag::PREFIX),
            with_types: options.has(tag::REDIS),
            after: options.after,
            bytes: options.bytes,
            deadline,
        }),
        Opcode::Session => Request::Session {
            action: decode_session(value).ok_or(malformed)?,
            deadline,
        },
        Opcode::Scan => Request::Scan(scan_of(options, key, value)),
        Opcode::Status => Request::Status,
        Opcode::Members => Request::Members {
            change: value,
            deadline,
        },
        Opcode::SlowLog => Request::SlowLog,
        Opcode::Metrics => Request::Metrics,
        Opcode::Backup => Request::Backup {
            step: value,
            deadline,
        },
    };
    check_request(&request, limits)?;
    Ok(request)
}

/// The condition and the new value, if the key is not to be removed.
fn decode_cas(value: &[u8]) -> Option<(Condition<'_>, Option<&[u8]>)> {
    let (condition, rest) = Condition::split(value)?;
    match rest.split_first()? {
        (&CAS_PUT, value) => Some((condition, Some(value))),
        (&CAS_DELETE, []) => Some((condition, None)),
        _ => None,
    }
}

fn decode_session(value: &[u8]) -> Option<SessionAction> {
    match value.split_first()? {
        (&SESSION_OPEN, []) => Some(SessionAction::Open),
        (&SESSION_CLOSE, session) => {
            let session = u64::from_be_bytes(session.try_into().ok()?);
            Some(SessionAction::Close(SessionId::new(session)))
        }
        _ => None,
    }
}

fn scan_of<'a>(options: &RawOptions, key: &'a [u8], value: &'a [u8]) -> Scan<'a> {
    let reverse = options.has(tag::REVERSE);
    // The cursor replaces the bound at which the scan started.
    let (cursor, start, end): (_, &[u8], &[u8]) = match (options.has(tag::CURSOR), reverse) {
        (false, _) => (None, key, value),
        (true, false) => (Some(key), &[], value),
        (true, true) => (Some(value), key, &[]),
    };
    Scan {
        database: options.database,
        start,
        bound: if options.has(tag::PREFIX) {
            ScanBound::Prefix(end)
        } else if end.is_empty() {
            ScanBound::Unbounded
        } else {
            ScanBound::Before(end)
        },
        cursor,
        limit: options.limit,
        bytes: options.bytes,
        reverse,
        keys_only: options.has(tag::KEYS_ONLY),
        with_types: options.has(tag::REDIS),
        snapshot: options.has(tag::SNAPSHOT),
        options: options.read_options(),
    }
}
