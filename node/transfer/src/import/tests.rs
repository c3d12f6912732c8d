//! The final messages of an import.

use std::io::Write;

use super::*;

fn options() -> ImportOptions {
    ImportOptions {
        file: "packages.tsv".into(),
        format: None,
        columns: None,
        encoding: None,
        resume_from: 100,
        redis: RedisOptions::default(),
        source_tls: SourceTls::default(),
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

#[test]
fn no_import_is_resumed_after_records_that_may_be_misread() {
    let problem = "quotes".to_owned();
    let message = failure(Stop::Input(ReadError::Format { line: 9, problem })).message;
    assert!(
        message.contains("written 7 records before, which may be wrong"),
        "{message}"
    );
    let error = RecordError::Foreign("a TTL".to_owned());
    let other = failure(Stop::Input(ReadError::Line { line: 9, error })).message;
    assert!(!(message + &other).contains("--resume-from"), "{other}");
}

#[test]
fn a_file_is_checked_for_damage_and_for_its_format_before_its_import() {
    let directory = tempfile::tempdir().unwrap();
    let first_key = |name: &str, bytes: &[u8]| {
        let options = ImportOptions {
            file: directory.path().join(name),
            resume_from: 0,
            ..options()
        };
        files::write_atomically(&options.file, bytes).unwrap();
        let file = Opened::open(&options.file)?.checked(|file| Source::check(&options, file))?;
        let (record, _) = Source::open(&options, file)?
            .reader
            .next()
            .unwrap()
            .unwrap();
        Ok::<_, Failure>(record.key)
    };
    for (name, text) in [
        ("x.tsv.gz", "a\t1\n"),
        ("x.jsonl.gz", "{\"key\":\"a\",\"value\":1}\n"),
    ] {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(text.repeat(40_000).as_bytes()).unwrap();
        let mut packed = encoder.finish().unwrap();
        assert_eq!(first_key(name, &packed), Ok(b"a".to_vec()));
        let checksum_at = packed.len() - 8;
        packed[checksum_at] ^= 1;
        let message = first_key(name, &packed).unwrap_err().message;
        assert!(
            message.ends_with("checksum; nothing was written"),
            "{message}"
        );
    }
    assert_eq!(
        first_key("x.csv", b"key,value\na,1\nb,2,3\n"),
        Ok(b"a".to_vec())
    );
    for (name, text) in [
        ("x.csv", "key,value\na,1\nb,\"\\\"\"\n"),
        ("x", "a\t1\nb\t2\nc\tD:\\new\n"),
    ] {
        let message = first_key(name, text.as_bytes()).unwrap_err().message;
        assert!(
            message.contains("line 3") && message.ends_with("nothing was written"),
            "{message}"
        );
    }
}
