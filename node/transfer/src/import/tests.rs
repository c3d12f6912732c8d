//! The final messages of an import.

use super::*;

fn options() -> ImportOptions {
    ImportOptions {
        file: "packages.tsv".into(),
        format: None,
        columns: None,
        encoding: None,
        resume_from: 100,
        redis: RedisOptions::default(),
    }
}

const HALF: Outcome = Outcome {
    records: 7,
    offset: 250,
};

fn failure(stop: Stop) -> Failure {
    conclude(&options(), stop, HALF, Duration::from_secs(1), "").unwrap_err()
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
    let signal = Stop::Interrupted(Failure::new(Exit::Terminated, "ended by SIGTERM"));
    let ends = "7 records and 250 bytes are surely written; continue with --resume-from 250";
    for (stop, code, begins) in [
        (unknown, 4, "record 8: outcome unknown: lost"),
        (wrong, 2, "line 9: no tab between key and value"),
        (signal, 143, "ended by SIGTERM"),
    ] {
        let failure = failure(stop);
        assert_eq!(failure.exit.code(), code);
        assert!(failure.message.starts_with(begins), "{failure}");
        assert!(failure.message.ends_with(ends), "{failure}");
    }
}

#[test]
fn an_import_that_came_to_the_end_is_done() {
    let exit = conclude(&options(), Stop::End, HALF, Duration::from_secs(1), "");
    assert_eq!(exit, Ok(Exit::Done));
}

#[test]
fn resuming_beyond_the_file_is_a_usage_error() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("x.tsv");
    files::write_atomically(&file, b"a\t1\n").unwrap();
    let failure = Source::open(&options(), Opened::open(&file).unwrap())
        .err()
        .unwrap();
    assert_eq!(failure.exit, Exit::Usage);
    assert!(failure.message.starts_with("--resume-from"), "{failure}");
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
