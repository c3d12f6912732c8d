//! Plays the transcripts in `testdata/redis_port`: see `docs/develop/testing.md`.
//!
//! Each file gets a process, because the randomness of tokio and openraft can be seeded only for a
//! whole process. This program starts itself for that.
#![expect(
    clippy::disallowed_methods,
    reason = "the runner reads files and variables, and starts processes"
)]
#![expect(clippy::unwrap_used, reason = "a failure fails the test")]

mod both_ports;
mod cluster;
mod connection;
mod differential;
mod machine;
mod notation;
mod opcodes;
mod player;
mod transcript;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::{env, fs, panic, thread};

use rustix::process::{Resource, Rlimit, setrlimit};

use player::{DataPort, Player};

/// Ends a file whose tasks never become idle, so that its time stands still. A file takes seconds.
const PROCESSOR_SECONDS_MAX: u64 = 120;

/// Set in the process that plays one file.
const FILE_VARIABLE: &str = "KELP_TRANSCRIPT_FILE";

#[test]
fn the_redis_port_answers_as_recorded() {
    if let Some(path) = env::var_os(FILE_VARIABLE) {
        return play(Path::new(&path));
    }
    let (paths, failures) = (Mutex::new(chosen_paths()), Mutex::new(Vec::new()));
    let next = || paths.lock().unwrap().pop();
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().unwrap().get() {
            scope.spawn(|| {
                while let Some(path) = next() {
                    let failure = failure_of(&path);
                    failures.lock().unwrap().extend(failure);
                }
            });
        }
    });
    let mut failures = failures.into_inner().unwrap();
    failures.sort();
    let (count, report) = (failures.len(), failures.join("\n"));
    assert!(count == 0, "{report}\n{count} transcripts failed");
}

fn chosen_paths() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/redis_port");
    let parts = env::var("KELP_TRANSCRIPTS").unwrap_or_default();
    let mut paths = Vec::new();
    for file in fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let name = file.file_name().into_string().unwrap();
        if parts.split(',').any(|part| name.contains(part)) {
            paths.push(file.path());
        }
    }
    assert!(!paths.is_empty(), "no transcript has {parts:?} in its name");
    paths
}

fn failure_of(path: &Path) -> Option<String> {
    let output = Command::new(env::current_exe().unwrap())
        .args([
            "the_redis_port_answers_as_recorded",
            "--nocapture",
            "--test-threads=1",
        ])
        .env(FILE_VARIABLE, path)
        .output()
        .unwrap();
    let has_passed = String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed");
    let report = String::from_utf8_lossy(&output.stderr);
    (!has_passed).then(|| format!("=== {} ({}){report}", path.display(), output.status))
}

fn seed() -> u64 {
    env::var("KELP_TRANSCRIPT_SEED").map_or(1, |seed| seed.parse().unwrap())
}

fn play(path: &Path) {
    let (current, maximum) = (Some(PROCESSOR_SECONDS_MAX), Some(PROCESSOR_SECONDS_MAX));
    setrlimit(Resource::Cpu, Rlimit { current, maximum }).unwrap();
    // A runtime would survive the panic of a task, such as a failed assertion in a session.
    let report = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        report(panic);
        transcript::note_panic();
    }));
    let seed = seed();
    let text = fs::read_to_string(path).unwrap();
    kelp_sim_shims::take_over(seed);
    let play = |text: &str, port| {
        let mut player = Player::new(seed, port);
        transcript::play(text, &mut |action| player.act(action))
    };
    let outcome = play(&text, DataPort::Redis);
    let text = outcome.recording.as_deref().unwrap_or_default();
    let differences = play(&both_ports::shared_part(text), DataPort::Client).differences;
    kelp_sim_shims::give_back();
    match outcome.recording {
        Some(text) if env::var_os("KELP_UPDATE_GOLDEN").is_some() => fs::write(path, text).unwrap(),
        _ => assert!(
            outcome.differences.is_empty(),
            "{}",
            outcome.differences.join("\n")
        ),
    }
    assert!(
        differences.is_empty(),
        "through the client port:\n{}",
        differences.join("\n")
    );
}
