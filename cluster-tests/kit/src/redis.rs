//! Single commands to a Redis port, for setting up a server and checking that it answers.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context as _, Result};

/// Long enough that only a hang reaches it.
const TIMEOUT: Duration = Duration::from_mins(1);

/// Sends an inline command on a new connection, and blocks. Returns the first line of the reply:
/// all of a status, an error or a number, such as `+OK`, `-ERR ...` or `:1`.
pub fn redis_line(address: &str, command: &str) -> Result<String> {
    let mut stream = TcpStream::connect(address).with_context(|| address.to_owned())?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(format!("{command}\r\n").as_bytes())?;
    let line = BufReader::new(stream).lines().next();
    Ok(line.with_context(|| format!("{address} closed the connection"))??)
}
