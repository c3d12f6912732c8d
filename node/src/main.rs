//! The `kelp` binary: a database node, a development cluster and their client commands.

use std::process::ExitCode;

fn main() -> ExitCode {
    kelp_node::cli::main()
}
