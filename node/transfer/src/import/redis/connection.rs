//! A blocking connection to the source.
#![expect(
    clippy::disallowed_methods,
    reason = "the source is outside the cluster, and its reader blocks its own thread"
)]

use std::io::{self, BufReader, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use kelp_command::Failure;
use kelp_command::failure::plain;
use kelp_redis::Reply;
use kelp_wire::RespVersion;

use super::resp::read_reply;
use super::server::{Command, Server, command, unexpected};
use super::{Address, Result};

/// Enough for several lost packets.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the source may be silent: the default `repl-timeout` of Redis.
const TIMEOUT: Duration = Duration::from_mins(1);
/// How often a replica reports. The source starts its stream only after a report.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(250);
const BUFFER_BYTES: usize = 64 << 10;

pub(super) struct Connection<'a> {
    pub(super) address: &'a Address,
    pub(super) input: BufReader<Socket>,
    database: u8,
}

impl<'a> Connection<'a> {
    /// Connects and logs in.
    pub(super) fn open(address: &'a Address) -> Result<Self> {
        let socket = Socket::connect(&address.endpoint).map_err(|error| lost(address, &error))?;
        let mut connection = Self {
            address,
            input: BufReader::with_capacity(BUFFER_BYTES, socket),
            database: 0,
        };
        if !address.login.is_empty() {
            // An error reply can repeat the arguments, so it is not shown.
            let login = [command!["AUTH"], address.login.clone()].concat();
            if connection.call_once(login)? != Reply::ok() {
                return Err(Failure::refused(format!(
                    "{} refused the user name or password",
                    address.endpoint
                )));
            }
        }
        Ok(connection)
    }

    pub(super) fn send(&mut self, commands: &[Command]) -> Result<()> {
        let written = self.input.get_mut().stream.write_all(&encode(commands));
        written.map_err(|error| lost(self.address, &error))
    }

    /// Runs one command, without a retry.
    pub(super) fn call_once(&mut self, command: Command) -> Result<Reply> {
        self.send(&[command])?;
        self.receive()
    }

    /// Sets what is sent regularly during reads.
    pub(super) fn set_heartbeat(&mut self, heartbeat: Bytes) {
        self.input.get_mut().heartbeat = heartbeat;
    }

    /// Waits until a heartbeat is due. Returns true as soon as a read would not block.
    pub(super) fn wait(&mut self) -> bool {
        let peek = || self.input.get_ref().stream.peek(&mut [0]);
        !self.input.buffer().is_empty() || !peek().is_err_and(|error| is_timeout(&error))
    }

    fn receive(&mut self) -> Result<Reply> {
        read_reply(&mut self.input).map_err(|error| lost(self.address, &error))
    }

    fn execute_once(&mut self, database: u8, commands: &[Command]) -> Result<Reply> {
        if database != self.database {
            match self.call_once(command!["SELECT", database.to_string()])? {
                Reply::Simple(_) => self.database = database,
                other => return Err(unexpected("SELECT", &other)),
            }
        }
        self.send(commands)?;
        let replies = commands.iter().map(|_| self.receive());
        replies.collect::<Result<_>>().map(Reply::Array)
    }
}

impl Server for Connection<'_> {
    /// The source closes idle connections. All commands are reads, so they are retried once.
    fn execute(&mut self, database: u8, commands: &[Command]) -> Result<Reply> {
        self.execute_once(database, commands).or_else(|_| {
            *self = Self::open(self.address)?;
            self.execute_once(database, commands)
        })
    }
}

pub(super) struct Socket {
    stream: TcpStream,
    heartbeat: Bytes,
    heartbeat_at: Instant,
    /// Whether a read has failed.
    pub(super) is_broken: bool,
}

impl Socket {
    fn connect(endpoint: &str) -> io::Result<Self> {
        let mut stream = Err(io::ErrorKind::AddrNotAvailable.into());
        for address in endpoint.to_socket_addrs()? {
            stream = stream
                .or_else(|_: io::Error| TcpStream::connect_timeout(&address, CONNECT_TIMEOUT));
        }
        let stream = stream?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(HEARTBEAT_INTERVAL))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        Ok(Self {
            stream,
            heartbeat: Bytes::new(),
            heartbeat_at: Instant::now(),
            is_broken: false,
        })
    }

    fn read_with_heartbeats(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let started = Instant::now();
        while started.elapsed() < TIMEOUT {
            if self.heartbeat_at.elapsed() >= HEARTBEAT_INTERVAL {
                self.stream.write_all(&self.heartbeat)?;
                self.heartbeat_at = Instant::now();
            }
            match self.stream.read(buffer) {
                Err(error) if is_timeout(&error) => {}
                Ok(0) => return Err(io::Error::other("the server closed the connection")),
                result => return result,
            }
        }
        Err(io::ErrorKind::TimedOut.into())
    }
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.read_with_heartbeats(buffer)
            .inspect_err(|_| self.is_broken = true)
    }
}

pub(super) fn encode(commands: &[Command]) -> Bytes {
    let mut out = BytesMut::new();
    for command in commands {
        Reply::bulks(command.iter().cloned()).encode_into(RespVersion::V2, &mut out);
    }
    out.freeze()
}

pub(super) fn lost(address: &Address, error: &io::Error) -> Failure {
    Failure::unavailable(format!("the source {}: {}", address.endpoint, plain(error)))
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted
    )
}
