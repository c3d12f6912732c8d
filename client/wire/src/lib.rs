//! Kelp's wire protocols: the binary protocol of the client port, and RESP.
//!
//! Bytes in, borrowed values out, and the reverse; no sockets, no clock, no tokio. A node feeds its
//! read buffer to [`decode_request`] and answers with [`encode_response`]; a client does the
//! opposite with [`encode_request`] and [`decode_response`]. Redis clients are served through
//! [`RespParser`] and [`RespEncoder`]. Over UDP nodes exchange [`Heartbeat`]s and take
//! [`Telemetry`]. The byte tables are drawn once, in `docs/formats/wire.md`, `docs/formats/resp.md`
//! and `docs/formats/heartbeat.md`.
//!
//! Invariants:
//! - Decoding a request or a datagram allocates nothing: keys and values borrow from the buffer.
//! - Lengths are checked against [`FrameLimits`] as soon as the 16-byte header arrives, before a
//!   caller could reserve memory for the body.
//! - After a [`FrameError`] the stream is unusable: send the error frame and close. A
//!   [`RequestError`] affects only one request: reply and continue.
//! - No input makes a decoder panic.

mod byte_enum;
mod change;
mod collection;
mod condition;
mod datagram;
mod error;
mod expiry;
mod fields;
mod header;
mod heartbeat;
mod hello;
mod ids;
mod item;
mod limits;
mod opcode;
mod operation;
mod options;
mod redis_commands;
mod request;
mod resp;
mod response;
mod scan;
mod status;
mod telemetry;
mod tlv;
mod transaction;

pub use change::{WatchChange, WatchChanges};
pub use collection::{CollectionType, Typed, WithoutValue};
pub use condition::{Comparison, Condition};
pub use datagram::{
    DATAGRAM_BYTES_MAX, DATAGRAM_HEADER_BYTES, Datagram, DatagramFault, DatagramHeader,
    DatagramOpcode,
};
pub use error::{FrameError, FrameFault, OptionFault, RequestError, ScanFault};
pub use expiry::Expiry;
pub use fields::{LeaderHint, ResponseFields};
pub use header::{HEADER_BYTES, MAGIC, RequestHeader, ResponseHeader};
pub use heartbeat::{
    HEARTBEAT_BYTES_MAX, HEARTBEAT_MAC_BYTES, HEARTBEAT_VERSION, Heartbeat, HeartbeatEcho,
    HeartbeatKeyId, HeartbeatRole, HeartbeatStamp, SOFTWARE_VERSION_BYTES_MAX, SealedHeartbeat,
};
pub use hello::{
    FEATURE_LARGE_VALUES, FEATURE_OMITTED_VALUES, FEATURE_REDIS, FEATURE_STOP_NOTICE,
    HELLO_VERSION, Hello, HelloReply,
};
pub use ids::{
    ClusterId, NodeId, ParseClusterIdError, RequestId, Revision, SessionId, SessionToken,
};
pub use limits::{
    CURSOR_BYTES_MAX, ERROR_TEXT_BYTES_MAX, EXPIRY_MILLIS_MAX, EXTRA_BYTES_MAX, FRAME_BYTES_MAX,
    FRAME_BYTES_MAX_BEFORE_HELLO, FrameLimits, ITEM_COUNT_MAX, KEY_BYTES_MAX,
    LARGE_REPLY_BYTES_MAX, LARGE_VALUE_BYTES_MAX, LEADER_ADDRESS_BYTES_MAX,
    REDIS_COMMANDS_BYTES_MAX, REPLY_BYTES_MAX, RESPONSE_VALUE_BYTES_MAX, SCAN_PAGE_BYTES_DEFAULT,
    SCAN_PAGE_BYTES_MAX, SCAN_PAGE_ENTRIES_DEFAULT, SCAN_PAGE_ENTRIES_MAX, VALUE_BYTES_MAX,
};
pub use opcode::Opcode;
pub use operation::{Operation, Operations, Step};
pub use options::{Consistency, ReadOptions, Session, WriteOptions};
pub use redis_commands::RedisCommands;
pub use request::{
    Decode, Request, Scan, ScanBound, SessionAction, Watch, decode_request, encode_request,
    encode_within,
};
pub use resp::{
    RespArguments, RespEncoder, RespError, RespLimits, RespParser, RespSkipper, RespStep,
    RespVersion, ShortCommand,
};
pub use response::{DecodeResponse, Response, decode_response, encode_error, encode_response};
pub use scan::{SCAN_ENTRY_HEADER_BYTES, ScanEntries, ScanEntry, key_after_prefix};
pub use status::{Executed, Status};
pub use telemetry::{
    Reading, ReadingFault, TELEMETRY_NAME_BYTES_MAX, TELEMETRY_VALUE_BYTES_MAX, Telemetry,
    encode_telemetry,
};
pub use transaction::{OperationResult, Transaction, TransactionReply};
