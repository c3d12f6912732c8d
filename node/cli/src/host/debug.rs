//! `kelp debug`: inspects the files of a data directory.

use std::path::PathBuf;
use std::sync::Arc;

use clap::{Args, Subcommand};
use kelp_command::words::counted;
use kelp_command::{Exit, Failure, terminal};
use kelp_storage::Inspection;
use kelp_storage::seams::RealFs;

#[derive(Debug, Args)]
#[command(after_help = "\
These commands are read-only. Stop the node first, or it may delete files while they are read.
The output shows keys and value lengths.

Examples:
  kelp debug verify /var/lib/kelp              check all tables for corruption
  kelp debug manifest /var/lib/kelp            show which tables are live
  kelp debug sst /var/lib/kelp 000012.sst      dump one table
  kelp debug wal /var/lib/kelp                 dump the write-ahead log
  kelp debug log /var/lib/kelp                 show the range of the Raft log")]
pub(crate) struct DebugArgs {
    #[command(subcommand)]
    what: DebugCommand,
}

#[derive(Debug, Subcommand)]
enum DebugCommand {
    /// Read all tables and check them for corruption
    Verify(Directory),
    /// Print the manifest edits, which list the tables of each keyspace
    Manifest(Directory),
    /// Print the versions in a table
    Sst {
        #[command(flatten)]
        directory: Directory,
        /// Table or store file name, such as 000012.sst or 000012.store
        #[arg(value_name = "NAME")]
        name: String,
    },
    /// Print the records of the write-ahead log
    Wal(Directory),
    /// Print the range of entries in each Raft log
    Log(Directory),
}

#[derive(Debug, Args)]
struct Directory {
    /// The data directory
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

pub(crate) fn run(args: &DebugArgs) -> Result<Exit, Failure> {
    let open = |args: &Directory| Inspection::new(&args.directory, Arc::new(RealFs));
    match &args.what {
        DebugCommand::Verify(directory) => return verify(&open(directory)?),
        DebugCommand::Manifest(directory) => open(directory)?.manifest(terminal::line)?,
        DebugCommand::Sst { directory, name } => open(directory)?.table(name, terminal::line)?,
        DebugCommand::Wal(directory) => open(directory)?.wal(terminal::line)?,
        DebugCommand::Log(directory) => open(directory)?.logs(terminal::line)?,
    }
    Ok(Exit::Done)
}

fn verify(inspection: &Inspection) -> Result<Exit, Failure> {
    let verified = inspection.verify()?;
    for fault in &verified.faults {
        terminal::line(fault)?;
    }
    let verb = |is_one| if is_one { "is" } else { "are" };
    terminal::line(format!(
        "{} of {} bytes {} whole, {} {} not",
        counted(verified.tables, "table"),
        verified.bytes,
        verb(verified.tables == 1),
        verified.faults.len(),
        verb(verified.faults.len() == 1)
    ))?;
    Ok(if verified.faults.is_empty() {
        Exit::Done
    } else {
        Exit::Refused
    })
}
