//! `kelp import`: its arguments. `kelp_transfer` does the work.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, ValueEnum};
use encoding_rs::Encoding;
use kelp_command::{Exit, Failure, block_on, terminal};
use kelp_server::ports::services::administration::AccessRequest;
use kelp_transfer::import::{self, Clients, ImportOptions, InputFormat, RedisOptions, SourceTls};
use kelp_transfer::record::Columns;

use super::backup::shards;
use crate::access::request;
use crate::base::connection::Target;
use crate::base::tls_files::{read_certificates, read_key};
use crate::base::{ClientArgs, Context};

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ImportArgs {
    /// The file, - for standard input, or the URL of a Redis server
    file: PathBuf,
    /// Record format [default: jsonl for *.jsonl, *.ndjson and *.json, csv for *.csv, else tsv]
    #[arg(long, value_enum)]
    format: Option<ImportFormat>,
    /// Column or field that holds the values; --key names the one that holds the keys
    #[arg(long, value_name = "COLUMN", allow_hyphen_values = true)]
    value: Option<String>,
    /// Column or field that holds the keys; use this when --key names a TLS private key
    #[arg(long, value_name = "COLUMN", allow_hyphen_values = true)]
    key_column: Option<String>,
    /// With --format csv: the table has no header, and two columns, the key and the value
    #[arg(long, conflicts_with_all = ["value", "key_column"])]
    no_header: bool,
    /// Text encoding, such as windows-1252 [default: UTF-8, or UTF-16 with a byte order mark]
    #[arg(long, value_name = "NAME", value_parser = parse_encoding)]
    encoding: Option<&'static Encoding>,
    /// Resume at this byte offset, as printed by an interrupted import
    #[arg(long, value_name = "BYTES", default_value_t = 0)]
    resume_from: u64,
    /// How many connections to use
    #[arg(
        long,
        value_name = "N",
        default_value_t = 4,
        value_parser = clap::value_parser!(u16).range(1..=64),
    )]
    connections: u16,
    #[command(flatten)]
    redis: RedisArgs,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Args)]
struct RedisArgs {
    /// Keep applying a Redis server's writes until Ctrl-C or SIGTERM
    #[arg(long)]
    follow: bool,
    /// Copy a Redis server by SCAN and DUMP instead of as a replica
    #[arg(long, conflicts_with = "follow")]
    scan: bool,
    /// Skip the comparison at the end of an import from Redis
    #[arg(long)]
    no_compare: bool,
    /// CA certificates of a rediss:// server [default: those of the system]
    #[arg(long, value_name = "FILE")]
    source_ca: Option<PathBuf>,
    /// Client certificate for a rediss:// server
    #[arg(long, value_name = "FILE", requires = "source_key")]
    source_cert: Option<PathBuf>,
    /// Private key of that certificate
    #[arg(long, value_name = "FILE", requires = "source_cert")]
    source_key: Option<PathBuf>,
}

impl RedisArgs {
    fn tls(&self) -> Result<SourceTls, Failure> {
        let identity = match (&self.source_cert, &self.source_key) {
            (Some(cert), Some(key)) => Some((read_certificates(cert)?, read_key(key)?)),
            _ => None,
        };
        Ok(SourceTls {
            authorities: self
                .source_ca
                .as_deref()
                .map(read_certificates)
                .transpose()?,
            identity,
        })
    }
}

/// The format of an imported file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum ImportFormat {
    /// KEY TAB VALUE, with \t \n \r \\ \xHH escapes; a table with a header if --value names a column
    Tsv,
    /// {"key":"..","value":".."}, with {"b64":".."} for bytes that are not UTF-8; or an array of them
    Jsonl,
    /// A table with a header, separated by commas, semicolons, tabs or bars
    Csv,
}

const EXAMPLES: &str = "\
Formats:
  tsv     a record per line: KEY TAB VALUE; tab, line feed, carriage return and backslash
          are written \\t \\n \\r \\\\, any byte \\xHH
  jsonl   {\"key\":\"..\",\"value\":\"..\"}, in sequence or in an array;
          {\"b64\":\"..\"} instead of a string for bytes that are not UTF-8;
          a number, boolean, object or array as the value is stored as its JSON text;
          the base64 of `consul kv export` and `etcdctl get -w json` is decoded
  csv     a header, then a record per row; quotes as in spreadsheets
Gzip and zstd files are decompressed automatically. The columns of a table, and the fields of JSON,
are 'key' and 'value' unless --key and --value name others.

Every acknowledged record is durable on a majority. After an error, the import reports how many
records and bytes were written and how to resume; importing a record twice is harmless. If a key
appears more than once, the last record wins. During an election, a write waits up to 30 s, or
for --timeout if that is longer.

From Redis or Valkey: an RDB file, an append-only file or its directory, or a running server at
redis://[USER:PASSWORD@]HOST[:PORT][/DATABASE], or rediss:// for TLS; REDISCLI_AUTH can hold the
password. All types and TTLs are copied and then compared. The exit code is 1 if a key was skipped
or differs.

Examples:
  kelp import packages.tsv
  kelp import people.csv --key id --value name
  kelp import dump.jsonl.gz
  kelp import dump.rdb
  kelp import redis://old-cache:6379 --follow
  kelp import rediss://old-cache:6380 --source-ca ca.pem
  jq -c '.[]' all.json | kelp import - --format jsonl
  kelp import packages.tsv --resume-from 1048576";

/// The minimum timeout of a write, so that a long import survives a failover.
pub(super) const TIMEOUT_MIN: Duration = Duration::from_secs(30);

fn parse_encoding(name: &str) -> Result<&'static Encoding, String> {
    Encoding::for_label(name.as_bytes())
        .ok_or_else(|| "not known: utf-8, utf-16le, windows-1252 and shift_jis are some".to_owned())
}

pub(crate) fn run(mut args: ImportArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let columns = args.columns(&context)?;
    let format = match (args.format, args.no_header) {
        (Some(ImportFormat::Csv), true) => Some(InputFormat::CsvRows),
        (_, true) => return Err(Failure::usage("--no-header needs --format csv")),
        (Some(ImportFormat::Csv), false) => Some(InputFormat::Csv),
        (Some(ImportFormat::Jsonl), false) => Some(InputFormat::Jsonl),
        (Some(ImportFormat::Tsv), false) => Some(InputFormat::Tsv),
        (None, false) => None,
    };
    let environment = context.environment;
    let mut target = args.client.resolve(context)?;
    target.timeout = target.timeout.max(TIMEOUT_MIN);
    let clients = Clients {
        values: target.client_over(usize::from(args.connections))?,
        exactly_once: target.client_with_session()?,
        raise_revisions: Arc::new(move |above| block_on(raise_revisions(&target, above))),
    };
    let options = ImportOptions {
        file: args.file,
        format,
        columns,
        encoding: args.encoding,
        resume_from: args.resume_from,
        source_tls: args.redis.tls()?,
        redis: RedisOptions {
            follow: args.redis.follow,
            scan: args.redis.scan,
            no_compare: args.redis.no_compare,
        },
    };
    import::run(&options, &clients, environment)
}

/// Any shard may get a key of the file, so each is raised.
async fn raise_revisions(target: &Target, above: u64) -> Result<(), Failure> {
    let (routing, raise) = (
        shards::find(target).await?,
        AccessRequest::RaiseRevisions { above },
    );
    for shard in routing.numbers() {
        let (is_raised, _): (bool, _) = request::call(&routing.nodes_of(shard)?, &raise).await?;
        if is_raised {
            terminal::message(format!("shard {shard} now has revisions above {above}"));
        }
    }
    Ok(())
}

impl ImportArgs {
    /// The named columns. After `import`, `--key` names a column unless it goes with a certificate:
    /// one beside it, or without `--value` one from `context`.
    fn columns(&mut self, context: &Context<'_>) -> Result<Option<Columns>, Failure> {
        if self.key_column.is_none() && (self.value.is_some() || !context.has_certificate()) {
            self.key_column = self.client.take_key_without_certificate()?;
        }
        let columns = Columns::default();
        match (self.key_column.clone(), self.value.clone()) {
            (None, None) => Ok(None),
            (key, value) => Ok(Some(Columns {
                key: key.unwrap_or(columns.key),
                value: value.unwrap_or(columns.value),
                are_named: true,
            })),
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches;

    #[test]
    fn key_names_a_column_beside_value_and_a_file_beside_cert() {
        let columns = |line: &str| {
            let line = format!("kelp import x.csv {line}");
            let matches = crate::command().try_get_matches_from(line.split_whitespace());
            let cli = crate::Cli::from_arg_matches(&matches.unwrap()).unwrap();
            let crate::Command::Import(mut args) = cli.command else {
                panic!("{line}");
            };
            let (above, environment) = (cli.client, &|_: &str| None);
            let columns = args
                .columns(&super::Context { above, environment })
                .unwrap();
            columns.map(|columns| format!("{}={}", columns.key, columns.value))
        };
        assert_eq!(columns("--key id --value name").as_deref(), Some("id=name"));
        let both = "--ca a --cert c --key k --key-column id --value name";
        assert_eq!(columns(both).as_deref(), Some("id=name"));
        assert_eq!(columns("--ca a --cert c --key k"), None);
        assert_eq!(columns("--value name").as_deref(), Some("key=name"));
        assert_eq!(columns("--certs app --key id").as_deref(), Some("id=value"));
        assert_eq!(columns(""), None);
    }
}
