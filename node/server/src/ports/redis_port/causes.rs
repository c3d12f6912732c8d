//! Names the cause of an error reply with a status of the client port, for the metrics.

use kelp_wire::Status;

use super::answer::BROKEN_READ;

/// What precedes the reason when EXEC itself is refused.
const DISCARDED: &[u8] = b"EXECABORT Transaction discarded because of: ";

/// The first text that begins an error decides. Any other error is the client's mistake.
const CAUSES: [(&str, Status); 17] = [
    ("CLUSTERDOWN ", Status::NoLeader),
    ("LOADING no leader:", Status::NoLeader),
    ("LOADING this node has ", Status::Overloaded),
    ("LOADING this node is busy ", Status::Overloaded),
    ("LOADING ", Status::Unavailable),
    ("INDOUBT ", Status::OutcomeUnknown),
    ("TRYAGAIN this node has ", Status::Overloaded),
    ("TRYAGAIN this node is busy ", Status::Overloaded),
    ("TRYAGAIN ", Status::Unavailable),
    ("OOM too many queued commands", Status::BadRequest),
    ("OOM the request needs more memory", Status::BadRequest),
    ("OOM this node closes", Status::Overloaded),
    ("OOM ", Status::Unavailable),
    (BROKEN_READ, Status::Unavailable),
    ("NOAUTH ", Status::Refused),
    ("NOPERM ", Status::Refused),
    ("WRONGPASS ", Status::Refused),
];

/// The cause of an error, with or without the `-` of its encoding.
///
/// A script can return any text, so its errors do not blame the cluster. The exception is OOM,
/// which the commands that it calls raise.
pub(super) fn cause(reply: &[u8], is_of_script: bool) -> Status {
    let text = reply.strip_prefix(b"-").unwrap_or(reply);
    let text = text.strip_prefix(DISCARDED).unwrap_or(text);
    let mut causes = CAUSES.into_iter();
    match causes.find(|(start, _)| text.starts_with(start.as_bytes())) {
        Some((start, status)) if !is_of_script || start == "OOM " || status == Status::Refused => {
            status
        }
        _ => Status::BadRequest,
    }
}

#[cfg(test)]
mod tests {
    use kelp_redis::{Error, Reply};
    use kelp_wire::RespVersion;

    use super::*;
    use crate::observe::RespMetrics;

    #[test]
    fn failures_of_the_cluster_are_told_from_mistakes_of_clients() {
        let check = |error: Error, expected: [&str; 2]| {
            let reply = Reply::from(error).encode(RespVersion::V2);
            let found = [false, true].map(|is_of_script| cause(&reply, is_of_script).name());
            assert_eq!(found, expected, "{reply:?}");
        };
        for (text, expected) in [
            ("CLUSTERDOWN no leader", "no_leader"),
            ("LOADING no leader: 2 of 3 voters", "no_leader"),
            ("LOADING deadline passed", "unavailable"),
            ("INDOUBT deadline passed", "outcome_unknown"),
            ("TRYAGAIN deadline passed", "unavailable"),
            ("TRYAGAIN this node has too many writes", "overloaded"),
            (BROKEN_READ, "unavailable"),
            ("WRONGTYPE Operation against a key", "bad_request"),
            ("ERR unknown command 'CLUSTERDOWN '", "bad_request"),
            ("OOM too many queued commands, watched", "bad_request"),
            ("OOM the request needs more memory than", "bad_request"),
            ("OOM this node closes the connection", "overloaded"),
        ] {
            check(Error::of(text), [expected, "bad_request"]);
        }
        check(Error::of("NOPERM no"), ["refused"; 2]);
        check(Error::out_of_memory(), ["unavailable"; 2]);
        check(Error::out_of_memory().discarding(), ["unavailable"; 2]);
    }

    #[test]
    fn every_cause_has_a_series() {
        for (_, status) in CAUSES {
            assert!(RespMetrics::CAUSES.contains(&status), "{status}");
        }
    }
}
