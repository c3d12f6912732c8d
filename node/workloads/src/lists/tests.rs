use bytes::Bytes;
use kelp_seams::Monotonic;

use self::Step::{Append, Read};
use super::verify;
use kelp_history::{History, Operation, Outcome, ProcessId, Reply, Seen};

const KEY: Bytes = Bytes::from_static(b"list/1");

fn call(history: &History, operation: Operation, outcome: Outcome) {
    let now = Monotonic::default();
    let call = history.invoke(now, ProcessId::new(1), None, operation);
    history.finish(call, now, outcome);
}

/// An append with the length that it returned, if any, or a read with its result.
#[derive(Debug)]
enum Step {
    Append(&'static str, Option<i64>),
    Read(&'static str),
}

fn checked(steps: &[Step]) -> Result<(), String> {
    let history = History::new();
    let succeeded = |seen| Outcome::Ok(Reply::new(seen));
    for step in steps {
        match *step {
            Append(element, length) => {
                let value = element.into();
                let outcome = length.map(Seen::Number).map(succeeded);
                let outcome = outcome.unwrap_or(Outcome::Info(String::new()));
                call(&history, Operation::Append { key: KEY, value }, outcome);
            }
            Read(value) => {
                let outcome = succeeded(Seen::Value(Some(value.into())));
                call(&history, Operation::Read { key: KEY }, outcome);
            }
        }
    }
    history.with_calls(|calls| verify(calls, "list/").map_err(|finding| finding.reason))
}

#[test]
fn a_list_in_which_each_append_has_its_place_is_good() {
    let (known, unknown) = (Append("a;", Some(2)), Append("b;", None));
    let later = Append("c;", Some(6));
    let steps = [known, unknown, Read("a;"), later, Read("a;b;c;")];
    assert_eq!(checked(&steps), Ok(()));
}

#[test]
fn repeated_lost_reordered_and_early_elements_are_found() {
    let known = || Append("a;", Some(2));
    let unknown = |element| Append(element, None);
    let two_lists = vec![unknown("a;"), unknown("b;"), Read("a;"), Read("b;a;")];
    for (steps, finding) in [
        (vec![known(), Read("a;a;")], "twice"),
        (vec![known(), Read("")], "is lost"),
        (vec![known(), Read("a;"), Read("")], "the time of"),
        (two_lists, "not of one list"),
        (vec![Read("a;"), known()], "the time of"),
    ] {
        let text = checked(&steps).unwrap_err();
        assert!(text.contains(finding), "{steps:?}: {text}");
    }
}
