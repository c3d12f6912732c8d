//! The `kelp` binary: a database node, a development cluster and their client commands.

use std::process::ExitCode;

use kelp_allocator::{Mimalloc, Releasing};

/// Buffers are often freed by another thread than the one that allocated them, which is slow in the
/// allocator of the C library.
#[global_allocator]
static ALLOCATOR: Releasing<Mimalloc> = Releasing(Mimalloc);

fn main() -> ExitCode {
    kelp_command::system::prepare_process();
    kelp_cli::main()
}
