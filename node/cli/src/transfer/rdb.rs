//! `kelp export FILE.rdb`: all databases of one moment, as a file that Redis loads.

use std::path::Path;

use clap::ValueEnum;
use indicatif::{HumanBytes, HumanCount};
use kelp_client::Client;
use kelp_command::progress::{Measure, Progress};
use kelp_command::{Exit, Failure, block_on, terminal};
use kelp_server::ports::backup::{RdbDialect, RdbPiece, RemoteCopy, TakeError, Wanted};
use kelp_transfer::export::RawOutput;

use super::backup::{stale_step, take_from_any};
use crate::base::connection::Target;

/// The oldest server that is to load the file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(super) enum RdbReader {
    /// Also every later Redis and Valkey. Hash fields lose their TTL
    #[default]
    #[value(name = "redis-7.2")]
    Common,
    /// Not Valkey
    #[value(name = "redis-7.4")]
    Redis,
    /// Not Redis
    #[value(name = "valkey-9")]
    Valkey,
}

pub(super) fn run(
    target: &Target,
    file: Option<&Path>,
    reader: RdbReader,
) -> Result<Exit, Failure> {
    let dialect = match reader {
        RdbReader::Common => RdbDialect::Common,
        RdbReader::Redis => RdbDialect::Redis,
        RdbReader::Valkey => RdbDialect::Valkey,
    };
    let output = RawOutput::open(file)?;
    if output.is_terminal() {
        return Err(Failure::usage("an RDB file is binary: name a file"));
    }
    // Another node would send another moment, so only a failure of the first request tries one.
    let export = async |client: &Client, progress: Progress| {
        let (stale, part) = (stale_step(target), None);
        let copy = RemoteCopy::begin(client, Wanted { stale, part }).await?;
        let written = write(&copy, dialect, &output, &progress).await;
        let revision = copy.backup.revision;
        copy.end(false).await;
        Ok(written.map(|(last, bytes)| (last.totals, bytes, revision)))
    };
    let (totals, bytes, revision) = match block_on(take_from_any(target, export)).flatten() {
        Ok(written) => written,
        Err(failure) => {
            output.abandon();
            return Err(failure);
        }
    };
    output.complete()?;
    let (keys, bytes) = (HumanCount(totals.keys), HumanBytes(bytes));
    terminal::message(format!(
        "exported revision {revision}: {keys} keys, {bytes}"
    ));
    if totals.lost_field_ttls == 0 {
        return Ok(Exit::Done);
    }
    let lost = HumanCount(totals.lost_field_ttls);
    let text = format!("Redis 7.2 has no TTL for hash fields: {lost} are written without it");
    Err(Failure::new(Exit::Negative, text).hint("--rdb-for redis-7.4 or valkey-9 keeps it"))
}

/// Returns the last piece, and the bytes of all.
async fn write(
    copy: &RemoteCopy<'_>,
    dialect: RdbDialect,
    output: &RawOutput,
    progress: &Progress,
) -> Result<(RdbPiece, u64), Failure> {
    let (mut number, mut bytes) = (0, 0);
    loop {
        let piece = copy.read_rdb(dialect, number).await;
        let piece = piece.map_err(|error| match error {
            TakeError::Client(error) => Failure::from(&error),
            error => Failure::caused(Exit::Refused, &error),
        })?;
        let too_old = || Failure::refused("the node runs a release without RDB files: upgrade it");
        let piece = piece.ok_or_else(too_old)?;
        output.write(&piece.bytes)?;
        (number, bytes) = (number + 1, bytes + piece.bytes.len() as u64);
        progress.stage("exporting", Measure::Bytes(None), bytes);
        if piece.is_last {
            return Ok((piece, bytes));
        }
    }
}
