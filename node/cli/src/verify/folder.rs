//! The directory with the results of a run, and `kelp verify check`, which reads it again.
//!
//! ```text
//! DIR/history.jsonl  result.json  report.html  elle/*.edn
//! DIR/logs/n<id>.log   of its own nodes
//! DIR/cluster/         their data, unless the run was valid
//! DIR/hook.log         the output of the hook
//! ```

use std::io::{self, BufReader, BufWriter, Write as _};
use std::path::{Path, PathBuf};

use kelp_command::{Exit, Failure, files, terminal};
use kelp_history::History;
use kelp_verify::{Conclusion, Verdict};

use super::session::exit_of;
use crate::base::OutputFormat;
use crate::base::output::{print_json, printable};
use crate::dev::layout::Layout;

const HISTORY: &str = "history.jsonl";

pub(super) struct Folder {
    root: PathBuf,
    is_temporary: bool,
}

impl Folder {
    pub(super) fn create(given: Option<&Path>, run: &str) -> Result<Self, Failure> {
        let temporary = || files::temporary_on_disk().join(format!("kelp-verify-{run}"));
        let root = given.map_or_else(temporary, Path::to_owned);
        let unusable = |error: io::Error| Failure::usage(Failure::directory(&root, &error).message);
        files::create_shared_directory(&root).map_err(unusable)?;
        if let Some(name) = files::list(&root).map_err(unusable)?.first() {
            return Err(Failure::unusable(
                &root,
                format!("it holds {name}: give a new or empty directory with --dir"),
            ));
        }
        // Now, and not after an hour of load.
        files::create(&root.join(HISTORY))
            .and_then(|_| files::remove(&root.join(HISTORY)))
            .map_err(unusable)?;
        Ok(Self {
            root,
            is_temporary: given.is_none(),
        })
    }

    pub(super) fn cluster(&self) -> PathBuf {
        self.root.join("cluster")
    }

    pub(super) fn hook_log(&self) -> PathBuf {
        self.root.join("hook.log")
    }

    /// After a run that did not begin.
    pub(super) fn remove_if_unused(&self) {
        if self.is_temporary && files::list(&self.root).is_ok_and(|names| names.is_empty()) {
            // An empty temporary directory does no harm.
            drop(files::remove_directory(&self.root));
        }
    }

    pub(super) fn save_history(&self, history: &History) -> Result<(), Failure> {
        let saved = files::create(&self.root.join(HISTORY)).and_then(|file| {
            let mut file = BufWriter::new(file);
            history.write(&mut file)?;
            file.flush()
        });
        saved.map_err(|error| self.failure(&error))
    }

    /// Returns the path of the report.
    pub(super) fn save_results(
        &self,
        history: &History,
        verdict: &Verdict,
    ) -> Result<PathBuf, Failure> {
        let write = |path: &Path, text: &str| files::create(path)?.write_all(text.as_bytes());
        let (elle, report) = (self.root.join("elle"), self.root.join("report.html"));
        let saved = || {
            write(
                &self.root.join("result.json"),
                &(serde_json::to_string_pretty(verdict)? + "\n"),
            )?;
            write(&report, &kelp_verify::report(verdict, history))?;
            files::create_shared_directory(&elle)?;
            kelp_verify::export(history, |name, text| write(&elle.join(name), text))?;
            self.clear_cluster(verdict.conclusion)
        };
        saved().map_err(|error| self.failure(&error))?;
        Ok(report)
    }

    /// Copies the logs of its own nodes. Their data is worth keeping only after a problem.
    fn clear_cluster(&self, conclusion: Conclusion) -> io::Result<()> {
        if !files::exists(&self.cluster()) {
            return Ok(());
        }
        let (layout, logs) = (Layout::new(&self.cluster()), self.root.join("logs"));
        files::create_shared_directory(&logs)?;
        for id in layout.ids()? {
            io::copy(
                &mut files::open(&layout.log(id))?,
                &mut files::create(&logs.join(format!("n{id}.log")))?,
            )?;
        }
        if conclusion == Conclusion::Valid {
            files::remove_directory(&self.cluster())?;
        }
        Ok(())
    }

    /// Without its files a run has no verdict.
    pub(super) fn failure(&self, error: &io::Error) -> Failure {
        Failure::file(Exit::Unavailable, &self.root, error)
    }
}

/// Checks a saved history. It changes no file.
pub(super) fn check(path: &Path, output: OutputFormat) -> Result<Exit, Failure> {
    let path = if files::list(path).is_ok() {
        path.join(HISTORY)
    } else {
        path.to_owned()
    };
    let file = files::open(&path).map_err(|error| Failure::file(Exit::Usage, &path, &error))?;
    let saved = History::read(&mut BufReader::new(file));
    let saved = saved.map_err(|error| {
        Failure::unusable(
            &path,
            printable(&Failure::caused(Exit::Usage, &error).message),
        )
    })?;
    let doubt = (!saved.is_whole)
        .then(|| "the history does not end with its checksum: it was cut or changed".to_owned());
    let verdict = Verdict::of(&saved.history, doubt.into_iter().collect());
    if output == OutputFormat::Table {
        print_lines(&verdict.fault_lines());
    }
    print(&verdict, output)
}

/// Prints the verdict and returns its exit code.
pub(super) fn print(verdict: &Verdict, output: OutputFormat) -> Result<Exit, Failure> {
    match output {
        OutputFormat::Table => print_lines(&verdict.lines()),
        OutputFormat::Json | OutputFormat::Raw => {
            print_json(verdict).or_else(unless_reader_has_left)?;
        }
    }
    Ok(exit_of(verdict.conclusion))
}

/// The exit code is the verdict, even if the text cannot be written.
fn print_lines(lines: &[String]) {
    drop(
        lines
            .iter()
            .try_for_each(|line| terminal::line(printable(line))),
    );
}

/// A closed pipe is a success for other commands. Here that would mean "valid".
fn unless_reader_has_left(failure: Failure) -> Result<(), Failure> {
    if failure.exit == Exit::Done {
        Ok(())
    } else {
        Err(failure)
    }
}
