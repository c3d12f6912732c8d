//! `kelp dev` without `--dir` keeps its data below the home directory, which each test has for itself.

use std::path::PathBuf;

use kelp_test_kit::{Kelp, Signal};

use crate::terminal::{Terminal, program};

const DEV: &str = "dev --nodes 1 --base-port 0";

/// Returns the running command, a client of its cluster, and its directory.
fn start(kelp: &Kelp, flags: &str) -> (Terminal, Kelp, PathBuf) {
    let mut dev = Terminal::start(kelp.command(&format!("{DEV} {flags}")));
    let printed = dev.until("stop the cluster");
    let after = |text| {
        let (_, rest) = printed.split_once(text).expect(&printed);
        rest.lines().next().unwrap().trim()
    };
    let client = kelp.with_endpoints(after("KELP_ENDPOINTS="));
    let (_, directory) = after("\ncluster ").split_once(" in ").expect(&printed);
    (dev, client.with_long_timeout(), directory.into())
}

fn end(dev: Terminal, signal: Signal) {
    dev.signal(signal);
    dev.end();
}

#[test]
fn the_same_command_finds_the_data_until_a_fresh_start() {
    let kelp = program();
    let (dev, client, directory) = start(&kelp, "");
    assert!(directory.starts_with(kelp.path("").canonicalize().unwrap()));
    assert!(kelp_command::files::is_private(&directory).unwrap());
    client.succeeds("put order paid");
    kelp.check(&format!("{DEV} --fresh"), 5, "another `kelp dev` runs");
    end(dev, Signal::KILL);

    let (dev, client, _) = start(&kelp, "");
    client.check("get order", 0, "paid");
    end(dev, Signal::HUP);
    kelp.check("dev --nodes 3 --base-port 0", 2, "a cluster of 1 node");

    let (dev, client, temporary) = start(&kelp, "--temporary");
    client.check("get order", 1, "");
    end(dev, Signal::TERM);
    assert!(!temporary.exists());
    assert!(directory.join("n1/data/LOCK").exists());

    let (dev, client, _) = start(&kelp, "--fresh");
    client.check("get order", 1, "");
    end(dev, Signal::TERM);
}

#[test]
fn without_a_home_directory_the_command_asks_for_a_place() {
    let homeless = program().with_variables(&[("HOME", "")]);
    homeless.check(DEV, 2, "give --dir DIR or --temporary");
}
