//! The final messages of an import.

use clap::FromArgMatches;

use super::*;

fn args() -> ImportArgs {
    ImportArgs {
        file: "packages.tsv".into(),
        format: None,
        value: None,
        key_column: None,
        no_header: false,
        encoding: None,
        resume_from: 100,
        connections: 1,
        redis: RedisArgs::default(),
        client: ClientArgs::default(),
    }
}

const HALF: Outcome = Outcome {
    records: 7,
    offset: 250,
};

fn failure(stop: Stop) -> Failure {
    conclude(&args(), stop, HALF, Duration::from_secs(1), "").unwrap_err()
}

#[test]
fn every_early_end_says_where_to_continue() {
    let unknown = Stop::Refused {
        record: 8,
        error: ClientError::OutcomeUnknown {
            reason: "lost".to_owned(),
        },
    };
    let wrong = Stop::Input(ReadError::Line {
        line: 9,
        error: RecordError::NoTab,
    });
    for (stop, code, begins) in [
        (unknown, 4, "record 8: outcome unknown: lost"),
        (wrong, 2, "line 9: no tab between key and value"),
        (
            Stop::Interrupted(Failure::new(Exit::Terminated, "ended by SIGTERM")),
            143,
            "ended by SIGTERM",
        ),
    ] {
        let failure = failure(stop);
        assert_eq!(failure.exit.code(), code);
        assert!(failure.message.starts_with(begins), "{failure}");
        assert!(
            failure.message.ends_with(
                "7 records and 250 bytes are surely written; continue with --resume-from 250"
            ),
            "{failure}"
        );
    }
}

#[test]
fn an_import_that_came_to_the_end_is_done() {
    let exit = conclude(&args(), Stop::End, HALF, Duration::from_secs(1), "");
    assert_eq!(exit, Ok(Exit::Done));
}

#[test]
fn resuming_beyond_the_file_is_a_usage_error() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("x.tsv");
    files::write_atomically(&file, b"a\t1\n").unwrap();
    let failure = Source::open(&args(), Opened::open(&file).unwrap(), None)
        .err()
        .unwrap();
    assert_eq!(failure.exit, Exit::Usage);
    assert!(failure.message.starts_with("--resume-from"), "{failure}");
}

#[test]
fn key_names_a_column_beside_value_and_a_file_beside_cert() {
    let columns = |line: &str| {
        let line = format!("kelp import x.csv {line}");
        let matches = crate::cli::command().try_get_matches_from(line.split_whitespace());
        let cli = crate::cli::Cli::from_arg_matches(&matches.unwrap()).unwrap();
        let crate::cli::Command::Import(mut args) = cli.command else {
            panic!("{line}");
        };
        let columns = args.columns().unwrap();
        columns.map(|columns| format!("{}={}", columns.key, columns.value))
    };
    assert_eq!(columns("--key id --value name").as_deref(), Some("id=name"));
    let both = "--ca a --cert c --key k --key-column id --value name";
    assert_eq!(columns(both).as_deref(), Some("id=name"));
    assert_eq!(columns("--ca a --cert c --key k"), None);
    assert_eq!(columns("--value name").as_deref(), Some("key=name"));
    assert_eq!(columns(""), None);
}

#[test]
fn a_directory_and_an_address_without_a_scheme_get_advice() {
    let directory = tempfile::tempdir().unwrap();
    let paths = [directory.path(), "cache:6379".as_ref(), "absent".as_ref()];
    let messages = paths.map(|path| with_source_hint(Failure::usage("failed"), path).message);
    assert_eq!(
        messages,
        [
            "failed; name a file such as dump.rdb, or a directory of append-only files",
            "failed; the address of a Redis server starts with redis://",
            "failed"
        ]
    );
}
