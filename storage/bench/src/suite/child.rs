//! The process that measures one engine at one size, and prints a line for each workload.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;

use super::Options;
use super::profile::Recording;
use super::results::{self, Figure};
use crate::engine::{self, Engine, Setup};

pub struct Child<'a> {
    pub options: &'a Options,
    pub keys: u64,
    pub seed: u64,
    engine: &'a str,
    profiles: Option<&'a Path>,
}

impl<'a> Child<'a> {
    pub fn new(options: &'a Options, round: u64) -> Result<Self> {
        Ok(Self {
            options,
            keys: *options.keys.last().context("no size")?,
            seed: options.seed.wrapping_add(round),
            engine: options.engines.last().context("no engine")?,
            profiles: options.profile.as_deref().filter(|_| round == 0),
        })
    }

    pub fn create_database(&self, setup: Setup) -> Result<Database> {
        Database::create(self.engine, setup)
    }

    /// Runs `measure`, with the profiler if it was asked for, and prints its figure. `measure`
    /// returns `None` if the engine refuses the workload.
    pub fn report<T: Copy + Into<Figure>>(
        &self,
        workload: &'static str,
        measure: impl FnOnce() -> Result<Option<T>>,
    ) -> Result<Option<T>> {
        let recording = self.profiles.map(|_| Recording::start()).transpose()?;
        let outcome = measure().context(workload)?;
        if let Some((directory, recording)) = self.profiles.zip(recording)
            && outcome.is_some()
        {
            let name = format!(
                "{}.{}.{}",
                self.engine,
                workload.replace(' ', "-"),
                self.keys
            );
            recording.finish(directory, &name)?;
        }
        println!("{}", results::line(workload, outcome.map(Into::into)));
        Ok(outcome)
    }
}

/// An engine in a directory that is removed after the engine has closed.
pub struct Database {
    pub engine: Box<dyn Engine>,
    pub directory: TempDir,
}

impl Database {
    pub fn create(engine: &str, setup: Setup) -> Result<Self> {
        let directory = tempfile::tempdir_in(".")?;
        Ok(Self {
            engine: engine::find(engine)?(directory.path(), setup)?,
            directory,
        })
    }
}

/// Runs this program with its arguments as a child, and returns what it prints.
pub fn output(engine: &str, keys: u64, round: u64) -> Result<String> {
    let output = Command::new(std::env::current_exe()?)
        .args(std::env::args().skip(1))
        .args(["--child", &round.to_string(), "--engines", engine])
        .args(["--keys", &keys.to_string()])
        .output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "{engine} failed with {}: {errors}",
        output.status
    );
    Ok(String::from_utf8(output.stdout)?)
}
