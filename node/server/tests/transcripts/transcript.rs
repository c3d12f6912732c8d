//! The lines of a transcript: comments, actions, and below each action its recorded output.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};

static HAS_PANICKED: AtomicBool = AtomicBool::new(false);

pub(crate) struct Played {
    /// The transcript with the output of this run; `None` after a panic.
    pub(crate) recording: Option<String>,
    /// Each action whose output differs, with the recorded (`-`) and the actual (`+`) lines.
    pub(crate) differences: Vec<String>,
}

/// Fails the current action, even if the panic is caught.
pub(crate) fn note_panic() {
    HAS_PANICKED.store(true, Ordering::Relaxed);
}

pub(crate) fn play(text: &str, act: &mut dyn FnMut(&str) -> Vec<String>) -> Played {
    let (mut recording, mut differences) = (Vec::new(), Vec::new());
    let mut lines = (1..).zip(text.lines()).peekable();
    while let Some((number, line)) = lines.next() {
        let mut recorded = Vec::new();
        while let Some((_, output)) = lines.next_if(|(_, line)| is_output(line)) {
            recorded.push(output);
        }
        let actual = if line.is_empty() || line.starts_with('#') {
            Some(Vec::new())
        } else {
            catch_unwind(AssertUnwindSafe(|| act(line))).ok()
        };
        let Some(actual) = actual.filter(|_| !HAS_PANICKED.load(Ordering::Relaxed)) else {
            differences.push(format!("line {number} panicked: {line}"));
            return Played {
                recording: None,
                differences,
            };
        };
        if actual != recorded {
            differences.push(format!("line {number}: {line}"));
            differences.extend(recorded.iter().map(|line| format!("  - {line}")));
            differences.extend(actual.iter().map(|line| format!("  + {line}")));
        }
        recording.push(line.to_owned());
        recording.extend(actual);
    }
    let recording = Some(recording.join("\n") + "\n");
    Played {
        recording,
        differences,
    }
}

pub(crate) fn is_output(line: &str) -> bool {
    let first = line.split(' ').next().unwrap();
    first == "=" || first.ends_with('<')
}

#[test]
fn missing_and_surplus_output_is_reported_and_recorded() {
    let mut echo = |line: &str| vec![line.replace('>', "<")];
    let played = play("a> 1\na< 1\na> 2\n# Note.\n= 3\n", &mut echo);
    assert_eq!(
        played.differences,
        ["line 3: a> 2", "  + a< 2", "line 4: # Note.", "  - = 3"]
    );
    assert_eq!(
        played.recording.unwrap(),
        "a> 1\na< 1\na> 2\na< 2\n# Note.\n"
    );
}
