//! `kelp health`: a readiness check of the local node, for container runtimes.

pub(crate) mod probe;

use clap::Args;
use kelp_command::{Environment, Exit, Failure, block_on, terminal};

use super::start::{OptionArgs, settings};

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct HealthArgs {
    #[command(flatten)]
    options: OptionArgs,
}

const EXAMPLES: &str = "\
Takes the same flags, KELP_* variables and TOML file as `kelp start`, and asks the node that they
configure on its HTTP port. Exit codes: 0 ready; 1 not ready; 3 no answer.

Examples:
  kelp health --config /etc/kelp/kelp.toml
  HEALTHCHECK CMD [\"kelp\", \"health\"]      in a container file; the options are in the environment";

pub(crate) fn run(args: &HealthArgs, environment: Environment<'_>) -> Result<Exit, Failure> {
    let settings = settings(&args.options, environment)?;
    let health = block_on(probe::query(&settings))?;
    terminal::data(health.text.as_bytes())?;
    Ok(if health.is_ready {
        Exit::Done
    } else {
        Exit::Negative
    })
}
