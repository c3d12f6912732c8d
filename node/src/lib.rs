//! Kelp as a library: the server, the console and the command line under one name.
//!
//! This crate only joins those below it. ARCHITECTURE.md says which one has what.

pub use kelp_server::node;

#[doc(inline)]
pub use kelp_cli::process;
#[doc(hidden)]
pub use kelp_server::benching;
#[doc(inline)]
pub use kelp_server::{
    administration, backup, certs, config, features, http, members, observe, peer, reports,
    status_report, tls,
};

/// The command line interface.
pub mod cli {
    #[doc(inline)]
    pub use kelp_cli::{ClientArgs, OutputFormat, main, record};
    #[doc(inline)]
    pub use kelp_command::{Exit, Failure, failure};
}

/// Fuzzing entry points for private decoders. Not part of the stable API.
#[doc(hidden)]
pub mod fuzzing {
    pub use kelp_cli::fuzzing::shell_line;
    pub use kelp_console::fuzzing::console;
    pub use kelp_server::fuzzing::{
        certificates, peers_slot, positions, redis_message, user_rules,
    };
}
