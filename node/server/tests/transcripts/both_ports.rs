//! The parts of a transcript that mean the same on the client port, where each command is a request.

use bytes::Bytes;
use kelp_redis::command::Command;
use kelp_redis::route::{DirectCommand, Route};
use kelp_redis::table::{Flag, Handler};
use kelp_wire::VALUE_BYTES_MAX;

use crate::notation::commands;
use crate::transcript::is_output;

/// Keeps each `cluster` up to its first action that is no data command and no wait. The other lines
/// become empty, so that all keep their numbers.
pub(crate) fn shared_part(text: &str) -> String {
    let mut lines: Vec<_> = text.lines().collect();
    for section in lines.chunk_by_mut(|_, next| !next.starts_with("cluster ")) {
        let is_shared = |line: &&&str| is_comment(line) || is_output(line) || is_shared(line);
        let count = section.iter().take_while(is_shared).count();
        let has_reply = section[..count].iter().any(|line| is_output(line));
        section[if has_reply { count } else { 0 }..].fill("");
    }
    lines.join("\n")
}

fn is_comment(line: &str) -> bool {
    line.is_empty() || line.starts_with('#')
}

fn is_shared(action: &str) -> bool {
    let action = action.split(" | ").next().unwrap();
    let action = action.split(" => ").next().unwrap();
    let (first, rest) = action.split_once(' ').unwrap_or((action, ""));
    match first {
        // The ports have their own texts for an upgrade and for the limits of a node.
        "cluster" => !["features=", "memory=", "connections="]
            .iter()
            .any(|option| rest.contains(option)),
        "open" => rest.split(' ').count() == 2,
        "wait" | "mask" => true,
        _ if first.ends_with('>') && !first.ends_with(">>") && !rest.ends_with(" &") => {
            let mut all = commands(rest).into_iter();
            all.all(|words| {
                let fits_frame = words.iter().map(Bytes::len).sum::<usize>() <= VALUE_BYTES_MAX;
                fits_frame && Command::resolve(&words).is_ok_and(is_data_command)
            })
        }
        _ => false,
    }
}

/// Whether it needs no state of a connection, and no code of the Redis port.
pub(crate) fn is_data_command(command: &Command) -> bool {
    use DirectCommand::{ObjectFrequency, Publish, Scan, Select};
    matches!(command.handler, Handler::Data(_))
        && !command.has(Flag::Blocking)
        && !command.has(Flag::Internal)
        && !matches!(
            command.route,
            Route::Direct(ObjectFrequency | Publish(_) | Scan | Select)
        )
}

#[test]
fn a_cluster_is_kept_up_to_its_first_action_of_one_port() {
    let text = "cluster 1\na> GET k\na< nil\na> MULTI\na< OK\na> GET k\ncluster 3\nkill n2";
    assert_eq!(shared_part(text), "cluster 1\na> GET k\na< nil\n\n\n\n\n");
}
