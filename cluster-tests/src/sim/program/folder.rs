//! The folder of a failed run: the failure, the command to reproduce it, trace and history.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

use kelp_history::{History, timeline};

use super::child;
use super::options::Options;
use crate::sim::{Failure, Trace};

const TRACE: &str = "trace.jsonl";
const HISTORY: &str = "history.jsonl";
const TIMELINE: &str = "timeline.html";
const FAILURE: &str = "failure.txt";

/// Creates the folder by rerunning the seed with recording enabled.
pub(super) fn leave(seed: u64, options: &Options, failure: &str) -> anyhow::Result<()> {
    let folder = options.folder.join(format!("seed-{seed}"));
    std::fs::create_dir_all(&folder)?;
    let text = format!(
        "seed {seed}\ncommit {}\n{}\n\n{failure}\n",
        child::commit(),
        child::repeat_line(seed, options)
    );
    std::fs::write(folder.join(FAILURE), text)?;
    let mut arguments = options.repeat(seed);
    arguments.extend(["--into".to_owned(), folder.display().to_string()]);
    child::run(&arguments)?;
    println!("see {}", folder.display());
    Ok(())
}

/// The output files of a recorded run.
pub(super) struct Written<'a> {
    options: &'a Options,
}

impl<'a> Written<'a> {
    pub(super) fn new(options: &'a Options) -> Self {
        Self { options }
    }

    pub(super) fn trace(&self) -> anyhow::Result<Trace> {
        Ok(match self.path(self.options.trace.as_ref(), TRACE) {
            Some(path) => Trace::written(Box::new(BufWriter::new(File::create(path)?))),
            None => Trace::hashed(),
        })
    }

    /// Writes the history of the run and its HTML timeline. Runs with backups, and those that have
    /// panicked, have no history.
    pub(super) fn history(&self, history: &str, failure: Option<&Failure>) -> anyhow::Result<()> {
        if let Some(path) = self.path(self.options.history.as_ref(), HISTORY) {
            let mut file = BufWriter::new(File::create(path)?);
            file.write_all(history.as_bytes())?;
            file.flush()?;
        }
        if let Some(folder) = self.options.into.as_ref().filter(|_| !history.is_empty()) {
            let refused = match failure {
                Some(Failure::Answer(refused)) => Some(refused.as_ref()),
                _ => None,
            };
            let title = failure.map_or_else(String::new, ToString::to_string);
            let page = timeline(&History::from_jsonl(history)?, &title, refused);
            std::fs::write(folder.join(TIMELINE), page)?;
        }
        Ok(())
    }

    fn path(&self, named: Option<&PathBuf>, name: &str) -> Option<PathBuf> {
        let inside = |folder: &PathBuf| Path::new(folder).join(name);
        named
            .cloned()
            .or_else(|| self.options.into.as_ref().map(inside))
    }
}
