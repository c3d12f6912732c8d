//! `kelp cas`: writes or deletes a key if a condition holds.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

use clap::Args;
use kelp_client::Swapped;
use kelp_command::{Exit, Failure, terminal};
use kelp_transfer::record::escape;
use serde_json::json;

use super::DataArgs;
use super::expire::TtlArgs;
use super::txn::script::{Expected, Test};
use crate::base::{Context, OutputFormat};

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct CasArgs {
    /// The key
    #[arg(allow_negative_numbers = true)]
    key: OsString,
    /// The expected value (unless an option sets the condition) and the new value
    #[arg(value_name = "OLD] [NEW", num_args = 0..=2, allow_negative_numbers = true)]
    values: Vec<OsString>,
    /// Instead of OLD: the key was last written at this revision
    #[arg(long, value_name = "N", group = "expected")]
    revision: Option<u64>,
    /// Instead of OLD: the key exists
    #[arg(long, group = "expected")]
    exists: bool,
    /// Instead of OLD: the key is absent
    #[arg(long, group = "expected")]
    absent: bool,
    /// Delete the key instead of writing NEW
    #[arg(long)]
    delete: bool,
    #[command(flatten)]
    ttl: TtlArgs,
    #[command(flatten)]
    client: DataArgs,
}

const EXAMPLES: &str = "\
Compare and set: checks the condition and writes the key atomically. Exit code 1: the condition
failed and nothing changed. `kelp get KEY -o json` shows the revision.

Examples:
  kelp cas colour green blue            green becomes blue
  kelp cas colour --absent green        the first to write wins
  kelp cas lock --absent ann --ttl 10s  a lock that its owner must renew
  kelp cas colour --revision 65536 red
  kelp cas colour blue --delete";

pub(crate) fn run(args: CasArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let target = args.client.clone().resolve(context)?;
    let options = target.write_options(args.ttl.expiry());
    let Change { test, new } = Change::of(args)?;
    let (key, condition, new) = (&test.key, test.condition(), new.as_deref());
    let swapped = target.call(async |client| client.swap(key, condition, new, &options).await)?;
    let (done, revision) = match swapped {
        Swapped::Done(written) => (true, written.revision),
        Swapped::NotMet { revision } => (false, revision),
    };
    if target.output == OutputFormat::Json {
        terminal::line(json!({ "done": done, "revision": revision.get() }))?;
    }
    if done {
        return Ok(Exit::Done);
    }
    let key = escape(key);
    let found = match revision.get() {
        0 => format!("'{key}' is absent"),
        revision => format!("'{key}' was last written at revision {revision}"),
    };
    Err(Failure::negative(format!("nothing was changed: {found}")))
}

struct Change {
    test: Test,
    /// None: the key is deleted.
    new: Option<Vec<u8>>,
}

impl Change {
    /// Assigns the positional values to OLD and NEW, depending on the options.
    fn of(args: CasArgs) -> Result<Self, Failure> {
        let mut values = args.values.into_iter().map(OsStringExt::into_vec);
        let missing = |what| Failure::usage(format!("{what} is missing; see kelp cas --help"));
        let expected = match args.revision {
            Some(revision) => Expected::Revision(revision),
            None if args.exists => Expected::Exists,
            None if args.absent => Expected::Absent,
            None => Expected::Value(values.next().ok_or_else(|| missing("OLD"))?),
        };
        let new = if args.delete {
            None
        } else {
            Some(values.next().ok_or_else(|| missing("NEW"))?)
        };
        if values.next().is_some() {
            let text = "one value too many: an option stands for OLD, and --delete for NEW";
            return Err(Failure::usage(text));
        }
        let key = args.key.into_vec();
        Ok(Self {
            test: Test { key, expected },
            new,
        })
    }
}
