//! Runs a test of this binary in a child process.

use std::path::Path;
use std::process::Command;

/// Set in a process that runs only one test.
const ISOLATED: &str = "KELP_TEST_IS_ISOLATED";

/// The user `nobody`, who has only the permissions of "others".
pub(crate) const NOBODY: u32 = 65_534;

/// The command that runs only the test `name` of this binary.
pub(crate) fn test_command(name: &str) -> Command {
    test_command_of(&std::env::current_exe().expect("the binary exists"), name)
}

/// The same for a copy of this binary.
pub(crate) fn test_command_of(program: &Path, name: &str) -> Command {
    let mut command = Command::new(program);
    command.args(["--exact", name, "--nocapture"]);
    command.env(ISOLATED, "1");
    command
}

/// Runs the command of a test, asserts that the test has passed, and returns its output.
pub(crate) fn passed(command: &mut Command) -> String {
    let output = command.output().expect("the binary starts");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    // A name that matches no test also ends with success.
    let has_passed = output.status.success() && text.contains(" 1 passed");
    assert!(has_passed, "{text}");
    text
}

/// Runs the calling test, `name`, again in a process of its own and returns true; the caller then
/// returns. In that process it returns false.
///
/// A test needs this if it uses what all threads share, or locks a real directory twice: a child
/// that another test starts holds a copy of each open file, with its lock, until its `exec`.
#[must_use]
pub(crate) fn ran_isolated(name: &str) -> bool {
    let is_parent = std::env::var_os(ISOLATED).is_none();
    if is_parent {
        passed(&mut test_command(name));
    }
    is_parent
}
