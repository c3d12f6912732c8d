//! The replica's side of Redis' replication: PSYNC, a snapshot, and then a stream of commands.

use std::io::Read;

use bytes::Bytes;
use kelp_command::Failure;
use kelp_redis::arguments::shown;

use super::connection::{Connection, encode, lost};
use super::importer::Importer;
use super::live::info;
use super::replay::Replay;
use super::resp::{read_command, read_line};
use super::server::{command, number};
use super::{Address, Result};

/// New connections without a command between them. More would only repeat the same error.
const RECONNECTS_MAX: u32 = 3;
const BUFFER_HINT: &str =
    "see the log of the source, and its client-output-buffer-limit for replicas";

pub(super) struct Replica<'a> {
    connection: Connection<'a>,
    /// A second connection, which asks for the source's offset.
    control: Connection<'a>,
    /// The id of the source's history.
    history: Bytes,
    /// The end of the last command that was read.
    offset: u64,
    replay: Replay,
    reconnect_count: u32,
}

impl<'a> Replica<'a> {
    /// Asks for a full copy. The inner error is the text of the source's refusal.
    pub(super) fn open(address: &'a Address) -> Result<Result<Self, String>> {
        let (connection, reply) = synchronize(address, "?".into(), "-1".into())?;
        let words: Vec<_> = reply.split(|byte| *byte == b' ').collect();
        if let [b"+FULLRESYNC", history, offset] = words[..]
            && let Some(offset) = number::<i64>(offset).and_then(|offset| offset.try_into().ok())
        {
            return Ok(Ok(Self {
                connection,
                control: Connection::open(address)?,
                history: reply.slice_ref(history),
                offset,
                replay: Replay::default(),
                reconnect_count: 0,
            }));
        }
        Ok(Err(shown(&reply[1..]).trim().to_owned()))
    }

    /// Imports the snapshot. It either has a length, or ends with a mark that precedes it too.
    pub(super) fn load(&mut self, importer: &mut Importer<'_>) -> Result<()> {
        let address = self.connection.address;
        let head = next_line(&mut self.connection)?;
        let mark = head.strip_prefix(b"$EOF:");
        let length = head.strip_prefix(b"$").and_then(number);
        if mark.is_none() && length.is_none() {
            return Err(Failure::refused(format!(
                "the source sent no snapshot: {}",
                shown(&head)
            )));
        }
        importer.begin("reading the snapshot", length);
        importer.hold_expiry()?;
        self.connection.set_heartbeat("\n".into());
        let loaded = importer.load_snapshot(&mut importer.counting(&mut self.connection.input));
        self.replay.database = match loaded {
            Err(failure) if self.connection.input.get_ref().is_broken => {
                return Err(Failure::unavailable(failure.message).hint(BUFFER_HINT));
            }
            loaded => loaded?,
        };
        let mut end = vec![0; mark.map_or(0, <[u8]>::len)];
        self.connection
            .input
            .read_exact(&mut end)
            .map_err(|error| lost(address, &error))?;
        if mark != Some(&end) && length != Some(importer.position.get()) {
            return Err(Failure::usage(
                "the snapshot does not end where the source announced",
            ));
        }
        self.acknowledge(importer)
    }

    /// Applies all that the source has executed so far. Returns the bytes that this took.
    pub(super) fn catch_up(&mut self, importer: &mut Importer<'_>) -> Result<u64> {
        let start = self.offset;
        let end = info(&mut self.control, "replication")?
            .get("master_repl_offset")
            .and_then(|offset| offset.parse().ok());
        let end: u64 = end.filter(|end| *end >= start).ok_or_else(|| {
            Failure::unavailable("the source has lost its replication offset, as after a restart")
        })?;
        while self.offset < end {
            self.apply_next(importer)?;
        }
        self.acknowledge(importer).map(|()| self.offset - start)
    }

    /// Waits a short time for the next command, and takes it.
    pub(super) fn wait(&mut self, importer: &mut Importer<'_>) -> Result<()> {
        if !self.connection.wait() {
            return Ok(());
        }
        self.apply_next(importer)
    }

    /// Takes one command, or replaces a broken connection.
    fn apply_next(&mut self, importer: &mut Importer<'_>) -> Result<()> {
        let before = importer.position.get();
        match read_command(&mut importer.counting(&mut self.connection.input)) {
            Ok(command) => {
                self.offset += importer.position.get() - before;
                self.reconnect_count = 0;
                self.replay.push(importer, command)
            }
            Err(error) => self.reconnect(importer, lost(self.connection.address, &error)),
        }
    }

    fn reconnect(&mut self, importer: &Importer<'_>, cause: Failure) -> Result<()> {
        self.reconnect_count += 1;
        if self.reconnect_count > RECONNECTS_MAX {
            return Err(cause);
        }
        let (history, next) = (self.history.clone(), (self.offset + 1).to_string());
        let (connection, reply) = synchronize(self.connection.address, history, next)?;
        if !reply.starts_with(b"+CONTINUE") {
            return Err(cause.hint(BUFFER_HINT));
        }
        importer.notify(cause.hint("continuing on a new connection"));
        self.connection = connection;
        self.connection.set_heartbeat("\n".into());
        Ok(())
    }

    /// Reports an offset once it is durable in Kelp, so WAIT on the source covers the copy.
    fn acknowledge(&mut self, importer: &mut Importer<'_>) -> Result<()> {
        importer.flush()?;
        let report = [command!["REPLCONF", "ACK", self.offset.to_string()]];
        self.connection.set_heartbeat(encode(&report));
        self.connection
            .send(&report)
            .or_else(|cause| self.reconnect(importer, cause))
    }
}

/// Sends PSYNC on a new connection, and returns the line of its reply.
fn synchronize(
    address: &Address,
    history: Bytes,
    offset: String,
) -> Result<(Connection<'_>, Bytes)> {
    let mut connection = Connection::open(address)?;
    // Both are optional. The first allows a snapshot without a file, the second Valkey's
    // newest format. Without it, Valkey sends nothing if it has a key of a newer type.
    connection.call_once(command!["REPLCONF", "capa", "eof"])?;
    connection.call_once(command!["REPLCONF", "version", "255.255.255"])?;
    connection.send(&[command!["PSYNC", history, offset]])?;
    next_line(&mut connection).map(|reply| (connection, reply))
}

/// The next line that is not empty. The source sends empty ones while it prepares a snapshot.
fn next_line(connection: &mut Connection<'_>) -> Result<Bytes> {
    loop {
        let line =
            read_line(&mut connection.input).map_err(|error| lost(connection.address, &error))?;
        if !line.is_empty() {
            return Ok(line);
        }
    }
}
