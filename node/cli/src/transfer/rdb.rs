//! `kelp export FILE.rdb`: all databases of one moment, as a file that Redis loads.

use std::path::Path;
use std::sync::Mutex;

use clap::ValueEnum;
use indicatif::{HumanBytes, HumanCount};
use kelp_client::Client;
use kelp_command::progress::{Measure, Progress};
use kelp_command::{Exit, Failure, block_on, terminal};
use kelp_redis::rdb::{JoinedFile, RdbTotals};
use kelp_server::base::lock::lock;
use kelp_server::ports::backup::{ExpectedShard, RdbDialect, RemoteCopy, TakeError, Wanted};
use kelp_transfer::export::RawOutput;

use super::backup::{shards, stale_step, take_from_any};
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
    /// Not Valkey. For the rare streams that Redis 8.8 encodes differently
    #[value(name = "redis-8.8")]
    Redis8_8,
    /// Not Redis
    #[value(name = "valkey-9")]
    Valkey,
}

/// The file that is being written.
struct File {
    output: RawOutput,
    dialect: RdbDialect,
    joined: Mutex<JoinedFile>,
}

#[derive(Default)]
struct Written {
    totals: RdbTotals,
    has_version_specific_stream: bool,
    bytes: u64,
    /// The revision, or the number of shards.
    source: String,
}

pub(super) fn run(
    target: &Target,
    file: Option<&Path>,
    reader: RdbReader,
) -> Result<Exit, Failure> {
    let dialect = match reader {
        RdbReader::Common => RdbDialect::Common,
        RdbReader::Redis => RdbDialect::Redis,
        RdbReader::Redis8_8 => RdbDialect::Redis8_8,
        RdbReader::Valkey => RdbDialect::Valkey,
    };
    let output = RawOutput::open(file)?;
    if output.is_terminal() {
        return Err(Failure::usage("an RDB file is binary: name a file"));
    }
    let file = File {
        output,
        dialect,
        joined: Mutex::default(),
    };
    let Written {
        totals,
        has_version_specific_stream,
        bytes,
        source,
    } = match block_on(file.write_all(target)) {
        Ok(written) => written,
        Err(failure) => {
            file.output.abandon();
            return Err(failure);
        }
    };
    file.output.complete()?;
    let (keys, bytes) = (HumanCount(totals.keys), HumanBytes(bytes));
    terminal::message(format!("exported {source}: {keys} keys, {bytes}"));
    if has_version_specific_stream {
        terminal::message(format!(
            "a stream has a string of 16,378 or 2,097,146 bytes, so {}",
            unable_servers(reader)
        ));
    }
    if totals.lost_field_ttls == 0 {
        return Ok(Exit::Done);
    }
    let lost = HumanCount(totals.lost_field_ttls);
    let text = format!("Redis 7.2 has no TTL for hash fields: {lost} are written without it");
    Err(Failure::new(Exit::Negative, text).hint("--rdb-for redis-7.4 or valkey-9 keeps it"))
}

/// The servers that cannot read a version-specific stream of this file, and what they need.
fn unable_servers(reader: RdbReader) -> &'static str {
    match reader {
        RdbReader::Common => "Redis 8.8 and Valkey 9.1 need --rdb-for redis-8.8 or valkey-9",
        RdbReader::Redis => "Redis 8.8 and later need --rdb-for redis-8.8",
        RdbReader::Redis8_8 => "Redis before 8.8 needs --rdb-for redis-7.4",
        RdbReader::Valkey => "Valkey before 9.1 needs --rdb-for redis-7.2",
    }
}

impl File {
    /// Writes each shard in turn. A cluster that was never split has one.
    async fn write_all(&self, target: &Target) -> Result<Written, Failure> {
        let (routing, stale) = (shards::find(target).await?, stale_step(target));
        let (shard_count, mut all) = (routing.numbers().len(), Written::default());
        if shard_count == 1 {
            all = self
                .write_part(target, Wanted { stale, part: None })
                .await?;
        } else if stale.is_some() {
            return Err(Failure::usage(
                "an RDB file of several shards cannot be stale: two could have the same key",
            ));
        } else {
            for shard in routing.numbers() {
                let part = Some(ExpectedShard { shard, shard_count });
                let own = self
                    .write_part(&routing.nodes_of(shard)?, Wanted { stale, part })
                    .await?;
                all.totals.keys += own.totals.keys;
                all.totals.lost_field_ttls += own.totals.lost_field_ttls;
                all.has_version_specific_stream |= own.has_version_specific_stream;
                all.bytes += own.bytes;
            }
            all.source = format!("{shard_count} shards");
        }
        self.output
            .write(&std::mem::take(&mut *lock(&self.joined)).finish())?;
        Ok(all)
    }

    async fn write_part(&self, nodes: &Target, wanted: Wanted) -> Result<Written, Failure> {
        // Another node would send another moment, so only a failure of the first request tries one.
        let export = async |client: &Client, progress: Progress| {
            let copy = RemoteCopy::begin(client, wanted).await?;
            let written = self.write_copy(&copy, &progress).await;
            copy.end(false).await;
            Ok(written)
        };
        take_from_any(nodes, export).await.flatten()
    }

    async fn write_copy(
        &self,
        copy: &RemoteCopy<'_>,
        progress: &Progress,
    ) -> Result<Written, Failure> {
        let (mut number, mut bytes) = (0, 0);
        loop {
            let piece = copy.read_rdb(self.dialect, number).await;
            let piece = piece.map_err(|error| match error {
                TakeError::Client(error) => Failure::from(&error),
                error => Failure::caused(Exit::Refused, &error),
            })?;
            let too_old =
                || Failure::refused("the node runs a release without RDB files: upgrade it");
            let piece = piece.ok_or_else(too_old)?;
            self.output
                .write(&lock(&self.joined).add(&piece.bytes, piece.is_last))?;
            (number, bytes) = (number + 1, bytes + piece.bytes.len() as u64);
            progress.stage("exporting", Measure::Bytes(None), bytes);
            if piece.is_last {
                let source = format!("revision {}", copy.backup.revision);
                return Ok(Written {
                    totals: piece.totals,
                    has_version_specific_stream: piece.has_version_specific_stream,
                    bytes,
                    source,
                });
            }
        }
    }
}
