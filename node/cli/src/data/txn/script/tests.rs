use super::*;

fn parsed(text: &str) -> Script {
    parse(text.as_bytes(), Kind::Transaction).unwrap()
}

#[track_caller]
fn check_refused(kind: Kind, text: &str, expected: &str) {
    let error = parse(text.as_bytes(), kind).unwrap_err();
    assert!(error.contains(expected), "{error}");
}

#[test]
fn lines_and_json_say_the_same() {
    let lines = r#"
        if a = 1
        if "b c" revision 65536
        if d exists
        if e absent

        then put a "two words"
        then get \x00
        else del a
        else del-range a ""
        else expire a 1500ms
        else persist a"#;
    let json = r#"{
        "if": [
            {"key": "a", "value": "1"}, {"key": "b c", "revision": 65536},
            {"key": "d", "exists": true}, {"key": "e", "exists": false}
        ],
        "then": [{"put": ["a", "two words"]}, {"get": {"b64": "AA=="}}],
        "else": [{"del": "a"}, {"del_range": ["a", ""]}, {"expire": ["a", "1500ms"]},
            {"persist": "a"}]
    }"#;
    let script = parsed(lines);
    assert_eq!((script.tests.len(), script.then.len()), (4, 2));
    let key = vec![0];
    assert_eq!(script.then[1], Step::Get { key });
    assert_eq!(parsed(json), script);
}

#[test]
fn a_line_that_means_nothing_is_named() {
    let of_transaction = "line 2: not one of: if KEY = VALUE";
    for line in [
        "put a 1",
        "if a",
        "if a = 1 2",
        "then",
        "then get",
        "then get a b",
        "else put a",
    ] {
        let text = format!("if a exists\n{line}");
        check_refused(Kind::Transaction, &text, of_transaction);
    }
    check_refused(Kind::Transaction, "if a revision -1", "'-1' is no revision");
    check_refused(Kind::Transaction, "then expire a -5s", "never negative");
    check_refused(Kind::Transaction, "then expire a 5", "needs a unit");
    check_refused(Kind::Transaction, "then get \"a", "double quote");
    check_refused(Kind::Transaction, "then get \"a\"b", "double quote");
    check_refused(Kind::Transaction, r"then get \q", "unknown escape");
    check_refused(
        Kind::Batch,
        "get a",
        "line 1: not one of: put KEY VALUE, del KEY",
    );
}

#[test]
fn json_that_says_too_much_or_too_little_is_refused() {
    for (text, expected) in [
        (r#"{"when": []}"#, "unknown field `when`"),
        (
            r#"{"if": [{"key": "a"}]}"#,
            "one of value, revision and exists",
        ),
        (
            r#"{"if": [{"key": "a", "value": "", "exists": true}]}"#,
            "one of value",
        ),
        (r#"{"then": [{"get": {"b64": "?"}}]}"#, "not base64"),
    ] {
        check_refused(Kind::Transaction, text, expected);
    }
}
