//! What scripts read of the commands: their standard output and their exit code.

use crate::driver::program;

/// Commands in their order, each with its input, its exit code and its output. `#` is a long number.
#[rustfmt::skip]
const DATA_COMMANDS: &[(&str, &str, i32, &str)] = &[
    ("put session ann --ttl 30m", "", 0, ""),
    ("ttl session -o json", "", 0, r#"{"key":"session","ttl_ms":#}"#),
    ("persist session", "", 0, ""),
    ("ttl session -o json", "", 0, r#"{"key":"session","ttl_ms":null}"#),
    ("get session -o json", "", 0, r#"{"key":"session","revision":#,"ttl_ms":null,"value":"ann"}"#),
    ("expire session 30m", "", 0, ""),
    ("del session -o json", "", 0, r#"{"existed":true,"revision":#}"#),
    ("get session -o json", "", 1, ""),
    ("ttl session", "", 1, ""),
    ("expire session 1m", "", 1, ""),

    ("cas colour --absent green", "", 0, ""),
    ("cas colour --absent red", "", 1, ""),
    ("cas colour blue red -o json", "", 1, r#"{"done":false,"revision":#}"#),
    ("cas colour green red -o json", "", 0, r#"{"done":true,"revision":#}"#),
    ("cas colour --exists blue", "", 0, ""),
    ("cas colour blue --delete", "", 0, ""),
    ("cas colour --revision 0 green", "", 0, ""),

    ("incr visitors 5", "", 0, "5"),
    ("incr visitors -3 -o json", "", 0, r#"{"revision":#,"value":2}"#),
    ("incr colour", "", 2, ""),

    ("put -o json -- -k -", "v", 0, r#"{"revision":#}"#),
    ("batch -o json", "put b 2\ndel visitors\n", 0, r#"{"revision":#}"#),
    ("batch", "nonsense\n", 2, ""),
    ("txn", "if b = 3\nthen put d 4\nelse get b\n", 1, "b\t2"),
    ("txn -o json", "if b = 2\nthen get b\nthen put d 5\n", 0,
        r#"{"results":[{"get":"b","revision":#,"value":"2"},{"put":"d"}],"revision":#,"succeeded":true}"#),
    ("txn -o json", r#"{"if":[{"key":"b","value":"3"}],"else":[{"get":"b"}]}"#, 1,
        r#"{"results":[{"get":"b","revision":#,"value":"2"}],"revision":null,"succeeded":false}"#),

    ("get b --consistency stale", "", 0, "2"),
    ("scan --keys-only --consistency stale", "", 0, "-k\nb\ncolour\nd"),
    ("scan --reverse --limit 2", "", 0, "d\t5\ncolour\tgreen"),
    ("scan --snapshot --limit 1", "", 0, "-k\tv"),
    ("watch --prefix b --after 1 --count 1 -o json", "", 0, r#"{"key":"b","revision":#,"value":"2"}"#),
];

/// Replaces revisions and times, which differ from run to run.
fn without_long_numbers(text: &str) -> String {
    let is_alike = |left: &u8, right: &u8| left.is_ascii_digit() == right.is_ascii_digit();
    let parts = text.as_bytes().chunk_by(is_alike).map(|part| {
        if part.len() > 4 && part[0].is_ascii_digit() {
            "#".into()
        } else {
            String::from_utf8_lossy(part)
        }
    });
    parts.collect()
}

#[test]
fn commands_print_what_scripts_read() {
    let kelp = program();
    let cluster = kelp.start_cluster(1);
    let node = cluster.node(1).expect("the first node");
    let kelp = kelp.with_endpoints(&node.client).with_long_timeout();
    for &(line, input, code, expected) in DATA_COMMANDS {
        let run = kelp.run_with_input(line, input.as_bytes());
        assert_eq!(run.code, Some(code), "kelp {line}: {run:?}");
        let output = without_long_numbers(&run.output);
        assert!(output.lines().eq(expected.lines()), "kelp {line}: {run:?}");
    }

    let member = r#"{"members":[{"id":1,"name":"n1","role":"voter","state":"up","peer":"#;
    kelp.check("member list -o json", 0, member);
    let backup = kelp.succeeds("backup copy -o json");
    for field in ["cluster_id", "taken_ms", "revision", "files", "bytes"] {
        assert!(backup.contains(&format!("\"{field}\":")), "{backup}");
    }
}
