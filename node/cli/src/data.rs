//! Commands that read and write keys.

pub(crate) mod batch;
pub(crate) mod cas;
mod collection;
pub(crate) mod del;
pub(crate) mod expire;
pub(crate) mod get;
pub(crate) mod incr;
pub(crate) mod persist;
pub(crate) mod put;
pub(crate) mod redis;
pub(crate) mod scan;
pub(crate) mod ttl;
pub(crate) mod txn;
pub(crate) mod watch;

use clap::Args;
use kelp_command::Failure;

use crate::base::connection::Target;
use crate::base::{ClientArgs, Context};

/// The options of a command about keys.
#[derive(Clone, Debug, Args)]
struct DataArgs {
    /// The database, 0 to 255 [default: 0, or that of the shell]
    #[arg(long, value_name = "N")]
    database: Option<u8>,
    #[command(flatten)]
    client: ClientArgs,
}

impl DataArgs {
    fn resolve(self, context: Context<'_>) -> Result<Target, Failure> {
        let mut target = self.client.resolve(context)?;
        target.database = self.database.unwrap_or(target.database);
        Ok(target)
    }
}
