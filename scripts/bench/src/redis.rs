//! Redis and a one-node Kelp under the same load of `redis-benchmark`, on this machine.
//!
//! Both use the same disk and the same `appendfsync` mode. Each round runs every command against both,
//! in alternating order (A B, B A, ...) so that drift in machine speed cancels out. The median is
//! reported.

mod figures;
mod loads;
mod options;
mod servers;

use std::path::Path;

use figures::{Figures, Kind};
pub(crate) use options::Options;
use servers::Server;

/// Runs the comparison and prints its table.
pub(crate) fn run(program: &Path, options: &Options) -> anyhow::Result<()> {
    let commands = options.commands()?;
    let kelp = Server::start_kelp(program, &options.directory)?;
    let redis = Server::start_redis(&options.directory)?;
    let servers = [kelp, redis];
    let mut figures = Figures::default();
    for round in 0..options.rounds {
        for sync in &options.sync_modes {
            for server in &servers {
                server.set_sync_mode(sync)?;
            }
            for &pipeline in &options.pipelines {
                for &command in &commands {
                    for place in if round % 2 == 0 { [0, 1] } else { [1, 0] } {
                        let sample = servers[place].load(options, command, pipeline)?;
                        figures.add(
                            Kind {
                                sync: sync.clone(),
                                pipeline,
                                command,
                            },
                            place,
                            sample,
                        );
                    }
                }
            }
        }
        eprintln!("round {} of {} is done", round + 1, options.rounds);
    }
    print!("{}", figures.table());
    Ok(())
}
