//! Redis or Valkey, and Kelp, under the same load of `redis-benchmark`, on this machine.
//!
//! Both use the same disk and the same `appendfsync` mode. Each round runs every command against both,
//! in alternating order (A B, B A, ...) so that drift in machine speed cancels out. The median is
//! reported.

mod figures;
mod latency;
mod loads;
mod options;
mod servers;

use std::path::Path;

use figures::{Figures, Kind, Sample};
use loads::Load;
pub(crate) use options::Options;
use servers::Server;

/// Runs the comparison and prints its table.
pub(crate) fn run(program: &Path, options: &Options) -> anyhow::Result<()> {
    let commands = options.commands()?;
    let kelp = Server::start_kelp(program, options)?;
    let redis = Server::start_redis(options)?;
    let servers = [kelp, redis];
    for load in commands.iter().filter_map(|name| Load::named(name)) {
        servers
            .iter()
            .try_for_each(|server| server.fill(options, load))?;
    }
    let mut figures = Figures::default();
    for round in 0..options.rounds {
        for sync in &options.sync_modes {
            for server in &servers {
                server.set_sync_mode(sync)?;
            }
            for &pipeline in &options.pipelines {
                for &command in &commands {
                    let kind = Kind {
                        sync: sync.clone(),
                        pipeline,
                        command,
                    };
                    let order = if round % 2 == 0 { [0, 1] } else { [1, 0] };
                    let samples = measure(order.map(|place| &servers[place]), options, &kind)?;
                    for (place, sample) in order.into_iter().zip(samples) {
                        figures.add(kind.clone(), place, sample);
                    }
                }
            }
        }
        eprintln!("round {} of {} is done", round + 1, options.rounds);
    }
    print!("{}", figures.table());
    Ok(())
}

/// Runs one load against both servers, in their order.
fn measure(servers: [&Server; 2], options: &Options, kind: &Kind) -> anyhow::Result<[Sample; 2]> {
    let load = |server: &Server| server.load(options, kind.command, kind.pipeline);
    let mut samples = [load(servers[0])?, load(servers[1])?];
    if let Some(load) = Load::named(kind.command).filter(|_| options.latency && kind.pipeline == 1)
    {
        let rate = samples[0].rate.min(samples[1].rate) / 2.0;
        for (server, sample) in servers.iter().zip(&mut samples) {
            sample.p99_millis = Some(server.latency(options, load, rate)?);
        }
    }
    Ok(samples)
}
