//! `kelp txn`: compares keys and atomically runs one of two branches.

pub(crate) mod script;

use std::path::PathBuf;

use clap::Args;
use kelp_client::{Operation, Outcome, RequestOptions, Revision, Transacted, Transaction};
use kelp_command::json_bytes::JsonBytes;
use kelp_command::{Exit, Failure, terminal};
use kelp_transfer::record::escape;
use script::Script;
use serde_json::{Value, json};

use super::DataArgs;
use crate::base::{Context, OutputFormat};

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct TxnArgs {
    /// The transaction file; - reads standard input
    #[arg(default_value = "-")]
    pub(crate) file: PathBuf,
    /// The lines that a shell has read, instead of the file.
    #[arg(skip)]
    pub(crate) lines: Option<Vec<u8>>,
    #[command(flatten)]
    client: DataArgs,
}

const EXAMPLES: &str = "\
Write one condition or operation per line:
  if KEY = VALUE | if KEY revision N | if KEY exists | if KEY absent
  then|else  put KEY VALUE | get KEY | del KEY | del-range START END
  then|else  expire KEY DURATION | persist KEY
Put words with spaces in double quotes. Any word may use \\t \\n \\r \\\\ and \\xHH. Or JSON:
  {\"if\":[{\"key\":\"a\",\"value\":\"1\"},{\"key\":\"b\",\"exists\":false}],
   \"then\":[{\"put\":[\"a\",\"2\"]},{\"get\":\"c\"}],\"else\":[{\"del\":\"a\"}]}

The transaction is atomic. Each key found by a get is printed as KEY TAB VALUE, as in an export;
-o json prints all results. Exit code 1: a condition failed and the `else` branch ran. Limits:
1,024 lines of each kind, and 1,000 keys per range.

Examples:
  printf 'if owner absent\\nthen put owner ann\\nelse get owner\\n' | kelp txn
  kelp txn move.json -o json";

pub(crate) fn run(args: TxnArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let target = args.client.resolve(context)?;
    let script = script::read(&args.file, args.lines, script::Kind::Transaction)?;
    let transaction = transaction(&script);
    // A transaction is linearizable whatever --consistency says.
    let options = RequestOptions {
        database: target.database,
        ..RequestOptions::default()
    };
    let done = target.call(async |client| client.transact_with(&transaction, &options).await)?;
    let steps = if done.succeeded {
        &script.then
    } else {
        &script.otherwise
    };
    let operations: Vec<_> = steps.iter().map(script::Step::borrow).collect();
    let printed = match target.output {
        OutputFormat::Json => format!("{}\n", as_json(&done, &operations)).into_bytes(),
        OutputFormat::Table | OutputFormat::Raw => as_records(&done, &operations),
    };
    terminal::data(&printed)?;
    if done.succeeded {
        Ok(Exit::Done)
    } else {
        Err(Failure::silent(Exit::Negative))
    }
}

fn transaction(script: &Script) -> Transaction<'_> {
    let mut transaction = Transaction::new();
    for test in &script.tests {
        transaction = transaction.when(&test.key, test.condition());
    }
    for step in &script.then {
        transaction = transaction.then(step.borrow());
    }
    for step in &script.otherwise {
        transaction = transaction.otherwise(step.borrow());
    }
    transaction
}

/// The records found by the gets, one per line.
fn as_records(done: &Transacted, operations: &[Operation<'_>]) -> Vec<u8> {
    let mut lines = Vec::new();
    for (operation, outcome) in operations.iter().zip(&done.results) {
        if let (Operation::Get { key }, Outcome::Found(Some(record))) = (operation, outcome) {
            lines.extend(format!("{}\t{}\n", escape(key), escape(&record.value)).bytes());
        }
    }
    lines
}

fn as_json(done: &Transacted, operations: &[Operation<'_>]) -> Value {
    let results = operations.iter().zip(&done.results);
    let results: Vec<_> = results
        .map(|(operation, outcome)| result_as_json(operation, outcome))
        .collect();
    json!({
        "succeeded": done.succeeded,
        "revision": done.revision.map(Revision::get),
        "results": results,
    })
}

fn result_as_json(operation: &Operation<'_>, outcome: &Outcome) -> Value {
    let name = match operation {
        Operation::Put { key, .. }
        | Operation::Get { key }
        | Operation::Delete { key }
        | Operation::Expire { key, .. } => JsonBytes::of(key),
        Operation::DeleteRange { start, .. } => JsonBytes::of(start),
    };
    match outcome {
        Outcome::Put => json!({ "put": name }),
        Outcome::Found(Some(record)) => json!({
            "get": name,
            "value": JsonBytes::of(&record.value),
            "revision": record.revision.get(),
        }),
        Outcome::Found(None) => json!({ "get": name, "value": null }),
        Outcome::Deleted { existed } => json!({ "del": name, "existed": existed }),
        Outcome::Expired { existed } => json!({ "expire": name, "existed": existed }),
        Outcome::RangeDeleted { keys } => json!({ "del_range": name, "keys": keys }),
    }
}
