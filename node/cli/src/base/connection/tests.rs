//! Options are layered, checked, and failed calls get their documented exit codes.

use clap::FromArgMatches;
use kelp_client::Status;

use super::*;

/// Resolves the options after and before a command's name, with a value for `KELP_ENDPOINTS`.
/// A bar separates their words.
fn resolve(below: &str, above: &str, variable: Option<&str>) -> Result<Target, Failure> {
    let parse = |line: &str| {
        let grammar = ClientArgs::augment_args(clap::Command::new("kelp").no_binary_name(true));
        let matches = grammar.try_get_matches_from(line.split_terminator('|'));
        ClientArgs::from_arg_matches(&matches.unwrap()).unwrap()
    };
    parse(below).resolve(Context {
        above: parse(above),
        environment: &|name| {
            variable
                .filter(|_| name == "KELP_ENDPOINTS")
                .map(str::to_owned)
        },
    })
}

#[test]
fn most_specific_option_wins() {
    for (below, above, variable, expected) in [
        (
            "--endpoints|a:1, b:2",
            "--endpoints|c:1",
            Some("e:1"),
            &["a:1", "b:2"][..],
        ),
        ("", "--endpoints|c:1", Some("e:1"), &["c:1"]),
        ("", "", Some("e:1"), &["e:1"]),
        ("", "", None, &["127.0.0.1:4800"]),
    ] {
        assert_eq!(resolve(below, above, variable).unwrap().endpoints, expected);
    }
}

#[test]
fn wrong_options_are_usage_errors() {
    for (options, expected) in [
        ("--timeout|5", "--timeout: '5' needs a unit"),
        ("--timeout|0s", "--timeout: 0 leaves no time"),
        ("--endpoints|, ", "at least one HOST:PORT"),
        ("--cert|c", "--cert and --key together"),
        ("--ca|/nonexistent/ca", "/nonexistent/ca: no such file"),
    ] {
        let failure = resolve(options, "", None).unwrap_err();
        assert_eq!(failure.exit, Exit::Usage);
        assert!(failure.message.contains(expected), "{failure}");
    }
}

#[test]
fn consistency_levels_are_parsed() {
    let stale = |milliseconds| Consistency::Stale {
        max_age: Duration::from_millis(milliseconds),
    };
    assert_eq!(
        parse_consistency("linearizable").unwrap(),
        Consistency::Linearizable
    );
    assert_eq!(parse_consistency("stale").unwrap(), stale(1000));
    assert_eq!(parse_consistency("stale:50").unwrap(), stale(50));
    for text in ["stale:", "stale:x", "eventual", "linearizable:1"] {
        assert_eq!(
            parse_consistency(text).unwrap_err().exit,
            Exit::Usage,
            "{text}"
        );
    }
}

#[test]
fn failed_calls_have_their_documented_exit_codes() {
    let refused = |status| ClientError::Refused {
        status,
        message: "no".to_owned(),
    };
    let unavailable = ClientError::Unavailable {
        attempts: 3,
        reached: true,
        reason: "no leader".to_owned(),
    };
    let unknown = ClientError::OutcomeUnknown {
        reason: "connection lost".to_owned(),
    };
    let wrong = ClientError::Configuration {
        problem: "no endpoints".to_owned(),
    };
    for (error, code) in [
        (wrong, 2),
        (unavailable, 3),
        (unknown, 4),
        (refused(Status::TooLarge), 5),
        (refused(Status::WrongCluster), 5),
        (refused(Status::Refused), 5),
        (refused(Status::Unsupported), 2),
        (refused(Status::BadRequest), 2),
    ] {
        assert_eq!(Failure::from(&error).exit.code(), code, "{error}");
    }
}

#[test]
fn unavailable_and_unreachable_clusters_get_different_hints() {
    let message = |reached| {
        let error = ClientError::Unavailable {
            attempts: 3,
            reached,
            reason: "no".to_owned(),
        };
        Failure::from(&error).message
    };
    assert!(message(true).contains("kelp status"));
    assert!(message(false).contains("is a node running there?"));
}
