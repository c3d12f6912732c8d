//! A blocking connection to the source.
#![expect(
    clippy::disallowed_methods,
    reason = "the source is outside the cluster, and its reader blocks its own thread"
)]

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use kelp_command::Failure;
use kelp_command::failure::plain;
use kelp_redis::Reply;
use kelp_wire::RespVersion;
use rustls::{ClientConnection, StreamOwned};

use super::resp::read_reply;
use super::server::{Command, Server, command, unexpected};
use super::{Address, Result, tls};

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
    has_replied: bool,
}

impl<'a> Connection<'a> {
    /// Connects and logs in.
    pub(super) fn open(address: &'a Address) -> Result<Self> {
        let socket = Socket::connect(address).map_err(|error| lost(address, &error))?;
        let mut connection = Self {
            address,
            input: BufReader::with_capacity(BUFFER_BYTES, socket),
            database: 0,
            has_replied: false,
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
        let written = send(&mut self.input.get_mut().stream, &encode(commands));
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
        self.input.get_mut().timeout = Duration::ZERO;
        let is_silent = self
            .input
            .fill_buf()
            .is_err_and(|error| error.kind() == io::ErrorKind::TimedOut);
        let socket = self.input.get_mut();
        (socket.timeout, socket.is_broken) = (TIMEOUT, false);
        !is_silent
    }

    fn receive(&mut self) -> Result<Reply> {
        match read_reply(&mut self.input).map_err(|error| lost(self.address, &error)) {
            Err(failure) if !self.has_replied && self.address.tls.is_none() => {
                Err(failure.hint("a server with TLS has an address with rediss://"))
            }
            reply => reply.inspect(|_| self.has_replied = true),
        }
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

/// A socket, with or without TLS.
trait Stream: Read + Write {}

impl<T: Read + Write> Stream for T {}

pub(super) struct Socket {
    stream: Box<dyn Stream>,
    /// How long a read waits, rounded up to the interval of heartbeats.
    timeout: Duration,
    heartbeat: Bytes,
    heartbeat_at: Instant,
    /// Whether a read has failed.
    pub(super) is_broken: bool,
}

impl Socket {
    fn connect(source: &Address) -> io::Result<Self> {
        let mut stream = Err(io::ErrorKind::AddrNotAvailable.into());
        for address in source.endpoint.to_socket_addrs()? {
            stream = stream
                .or_else(|_: io::Error| TcpStream::connect_timeout(&address, CONNECT_TIMEOUT));
        }
        let mut socket = stream?;
        socket.set_nodelay(true)?;
        socket.set_write_timeout(Some(TIMEOUT))?;
        let session = source.tls.as_ref().map(|(config, name)| {
            let session = ClientConnection::new(Arc::clone(config), name.clone());
            shake_hands(session.map_err(io::Error::other)?, &mut socket)
        });
        socket.set_read_timeout(Some(HEARTBEAT_INTERVAL))?;
        Ok(Self {
            stream: match session.transpose()? {
                Some(session) => Box::new(StreamOwned::new(session, socket)),
                None => Box::new(socket),
            },
            timeout: TIMEOUT,
            heartbeat: Bytes::new(),
            heartbeat_at: Instant::now(),
            is_broken: false,
        })
    }

    fn read_with_heartbeats(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let started = Instant::now();
        loop {
            if self.heartbeat_at.elapsed() >= HEARTBEAT_INTERVAL {
                send(&mut self.stream, &self.heartbeat)?;
                self.heartbeat_at = Instant::now();
            }
            match self.stream.read(buffer) {
                Err(error) if is_timeout(&error) && started.elapsed() < self.timeout => {}
                Err(error) if is_timeout(&error) => return Err(io::ErrorKind::TimedOut.into()),
                Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => return Err(error),
                Ok(0) | Err(_) => return Err(io::Error::other("the server closed the connection")),
                read => return read,
            }
        }
    }
}

fn shake_hands(
    mut session: ClientConnection,
    socket: &mut TcpStream,
) -> io::Result<ClientConnection> {
    socket.set_read_timeout(Some(CONNECT_TIMEOUT))?;
    while session.is_handshaking() {
        match session.complete_io(socket) {
            Err(error) if is_timeout(&error) || error.kind() == io::ErrorKind::UnexpectedEof => {
                let problem = "no reply to the TLS handshake; a server without TLS has an address with redis://";
                return Err(io::Error::other(problem));
            }
            result => _ = result?,
        }
    }
    Ok(session)
}

fn send(stream: &mut impl Write, bytes: &[u8]) -> io::Result<()> {
    stream.write_all(bytes).and_then(|()| stream.flush())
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
    let failure =
        Failure::unavailable(format!("the source {}: {}", address.endpoint, plain(error)));
    tls::advice(error).into_iter().fold(failure, Failure::hint)
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted
    )
}
