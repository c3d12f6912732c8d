//! Finds the development clusters that this user runs, by the files that their supervisors hold open.
//! Unlike a registry, that leaves nothing behind after a kill.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use kelp_command::{Failure, files};

use super::control::read_supervisor;
use super::layout::Layout;

/// Far more than the arguments of `kelp dev`.
const COMMAND_LINE_BYTES_MAX: u64 = 64 << 10;

pub(super) fn only_directory() -> Result<PathBuf, Failure> {
    let processes = files::list(Path::new("/proc")).unwrap_or_default();
    let pids = processes.iter().filter_map(|name| name.parse().ok());
    only(pids.filter_map(directory_of).collect())
}

fn only(mut directories: BTreeSet<PathBuf>) -> Result<PathBuf, Failure> {
    if directories.len() > 1 {
        let names: Vec<_> = directories
            .iter()
            .map(|path| path.display().to_string())
            .collect();
        let text = format!(
            "several clusters run: give --dir with one of {}",
            names.join(", ")
        );
        return Err(Failure::usage(text));
    }
    let none = || Failure::usage("no `kelp dev` of this user runs: start one, or give its --dir");
    directories.pop_first().ok_or_else(none)
}

/// The cluster that a process supervises.
fn directory_of(pid: u32) -> Option<PathBuf> {
    let process = PathBuf::from(format!("/proc/{pid}"));
    let line = files::read(&process.join("cmdline"), COMMAND_LINE_BYTES_MAX).ok()?;
    let is_own = files::is_owned(&process);
    (is_own && line.split(|byte| *byte == 0).any(|word| word == b"dev")).then_some(())?;
    let descriptors = process.join("fd");
    files::list(&descriptors)
        .ok()?
        .into_iter()
        .find_map(|name| {
            let file = files::absolute(&descriptors.join(name)).ok()?;
            let directory = file.parent()?;
            let supervisor = read_supervisor(&Layout::new(directory))?;
            (supervisor.pid == pid).then(|| directory.to_owned())
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_cluster_is_chosen() {
        let choose = |names: &[&str]| only(names.iter().map(PathBuf::from).collect());
        assert_eq!(choose(&["/a"]), Ok("/a".into()));
        assert!(
            choose(&[])
                .unwrap_err()
                .message
                .starts_with("no `kelp dev`")
        );
        assert!(
            choose(&["/a", "/b"])
                .unwrap_err()
                .message
                .ends_with("one of /a, /b")
        );
    }
}
