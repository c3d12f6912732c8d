//! Finds the development clusters that this user runs, by the files that their supervisors hold open.
//! Unlike a registry, that leaves nothing behind after a kill.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;

use kelp_command::{Failure, system};

use super::control::read_supervisor;
use super::layout::Layout;

pub(super) fn only_directory() -> Result<PathBuf, Failure> {
    only(directories().map_err(|error| {
        Failure::usage(format!(
            "cannot search for `kelp dev`: {error}: give its --dir"
        ))
    })?)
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

fn directories() -> io::Result<BTreeSet<PathBuf>> {
    let mut found = BTreeSet::new();
    for pid in system::processes().with_argument("dev")? {
        let files = system::processes().open_files(pid)?;
        found.extend(files.iter().find_map(|file| {
            let directory = file.parent()?;
            let supervisor = read_supervisor(&Layout::new(directory))?;
            (supervisor.pid == pid).then(|| directory.to_owned())
        }));
    }
    Ok(found)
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
