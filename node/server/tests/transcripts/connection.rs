//! A client's end of a connection. It never waits: the cluster moves its bytes at each tick.

use std::mem::take;

use bytes::{Buf, Bytes, BytesMut};
use futures_util::FutureExt;
use kelp_client::BoxStream;
use kelp_redis::Reply;
use kelp_wire::{
    DecodeResponse, FEATURE_REDIS, FrameLimits, Hello, ReadOptions, RedisCommands, Request,
    RequestId, RespVersion, Status, WriteOptions, decode_response, encode_request,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::notation::{take_reply, text};

const READ_BYTES: usize = 64 << 10;

pub(crate) struct Connection {
    stream: BoxStream,
    output: BytesMut,
    pub(crate) input: BytesMut,
    pub(crate) is_reading: bool,
    pub(crate) is_closed: bool,
    /// On the client port: each command is a request, and its reply is shown as on the Redis port.
    pub(crate) imitates_redis_port: bool,
    /// On the client port, the id of the last request. That of the hello is 1.
    last_id: Option<u32>,
}

impl Connection {
    pub(crate) fn new(stream: BoxStream) -> Self {
        Self {
            stream,
            output: BytesMut::new(),
            input: BytesMut::new(),
            is_reading: true,
            is_closed: false,
            imitates_redis_port: false,
            last_id: None,
        }
    }

    /// Begins the protocol of the client port.
    pub(crate) fn greet(&mut self, user: &str, password: &str) {
        self.request(&Request::Hello(Hello {
            features: FEATURE_REDIS,
            user,
            password: password.as_bytes(),
            ..Hello::default()
        }));
    }

    pub(crate) fn request(&mut self, request: &Request<'_>) {
        let id = self.last_id.get_or_insert(0);
        *id += 1;
        encode_request(&mut self.output, RequestId::new(*id), request).unwrap();
    }

    pub(crate) fn send_bytes(&mut self, bytes: &[u8]) {
        self.output.extend_from_slice(bytes);
    }

    /// On the client port, the commands are one request.
    pub(crate) fn send(&mut self, commands: Vec<Vec<Bytes>>) {
        if self.last_id.is_none() {
            for words in commands {
                self.send_bytes(&Reply::bulks(words).encode(RespVersion::V2));
            }
        } else if self.imitates_redis_port {
            for words in commands {
                self.send_request(&[words]);
            }
        } else {
            self.send_request(&commands);
        }
    }

    fn send_request(&mut self, commands: &[Vec<Bytes>]) {
        let (database, options) = (0, WriteOptions::default());
        let encoded = RedisCommands::encode(commands);
        self.request(&match &commands.concat()[..] {
            [name, key, value] if name == ".put" => Request::Put {
                database,
                key,
                value,
                options,
            },
            [name, key] if name == ".get" => Request::Get {
                database,
                key,
                without_value: false,
                options: ReadOptions::default(),
            },
            _ => Request::Redis {
                database,
                commands: RedisCommands::new(&encoded).unwrap(),
                options,
            },
        });
    }

    pub(crate) fn close_sending_side(&mut self) {
        self.transfer();
        assert!(self.output.is_empty(), "not all is sent");
        self.stream.shutdown().now_or_never().unwrap().unwrap();
    }

    /// Returns whether any bytes have moved.
    pub(crate) fn transfer(&mut self) -> bool {
        let before = (self.output.len(), self.input.len());
        if !self.output.is_empty()
            && let Some(Ok(count)) = self.stream.write(&self.output).now_or_never()
        {
            self.output.advance(count);
        }
        if self.is_reading {
            self.input.reserve(READ_BYTES);
            let read = self.stream.read_buf(&mut self.input).now_or_never();
            self.is_closed = read.is_some_and(|count| count.unwrap() == 0);
        }
        before != (self.output.len(), self.input.len())
    }

    /// Takes the complete replies, in the notation of transcripts.
    pub(crate) fn replies(&mut self) -> Vec<String> {
        if self.imitates_redis_port {
            let mut responses: Vec<_> = std::iter::from_fn(|| self.numbered_response()).collect();
            responses.sort_by_key(|(id, ..)| *id);
            let shown = responses
                .into_iter()
                .map(|(_, status, value)| match status {
                    // An error that rolls the request back is in no array.
                    Status::Ok => {
                        let only = value.strip_prefix(b"*1\r\n").unwrap_or(&value);
                        take_reply(&mut value.slice_ref(only)).unwrap()
                    }
                    Status::BadRequest => format!("-{}", text(&value)),
                    _ => format!("{} {}", status.name(), text(&value)),
                });
            return shown.collect();
        }
        if self.last_id.is_some() {
            let responses = std::iter::from_fn(|| self.response());
            let shown = responses.map(|(status, mut value)| {
                let reply = take_reply(&mut value).unwrap_or_default();
                format!("{} {reply}{}", status.name(), text(&value))
            });
            return shown.collect();
        }
        let mut input = take(&mut self.input).freeze();
        let replies = std::iter::from_fn(|| take_reply(&mut input)).collect();
        self.input = input.into();
        replies
    }

    /// Takes a response of the client port, other than the consent to the hello.
    pub(crate) fn response(&mut self) -> Option<(Status, Bytes)> {
        self.numbered_response()
            .map(|(_, status, value)| (status, value))
    }

    fn numbered_response(&mut self) -> Option<(u32, Status, Bytes)> {
        let decoded = decode_response(&self.input, &FrameLimits::FULL).unwrap();
        let DecodeResponse::Frame { consumed, response } = decoded else {
            return None;
        };
        let is_consent = response.id.get() == 1 && response.status == Status::Ok;
        let found = (
            response.id.get(),
            response.status,
            Bytes::copy_from_slice(response.value),
        );
        self.input.advance(consumed);
        if is_consent {
            self.numbered_response()
        } else {
            Some(found)
        }
    }
}
