//! Records in the forms that people, spreadsheets and databases write.

use std::io::BufReader;

use proptest::prelude::*;

use super::*;

/// The records as `key=value`, and the final error, if any.
fn read(layout: Layout, text: &str) -> (Vec<String>, Option<String>) {
    // Detecting CR line ends needs the complete first line, which real callers provide.
    let at_once = if text.contains('\n') { 7 } else { 1 << 10 };
    let input = BufReader::with_capacity(at_once, text.as_bytes());
    let mut reader = match RecordReader::new(input, layout) {
        Ok(reader) => reader,
        Err(error) => return (Vec::new(), Some(error.to_string())),
    };
    let mut records = Vec::new();
    loop {
        match reader.next() {
            Ok(Some((record, _))) => {
                let time = record.expires_ms.map(|time| format!("@{time}"));
                let [key, value] =
                    [record.key, record.value].map(|text| String::from_utf8(text).unwrap());
                records.push(format!("{key}={value}{}", time.unwrap_or_default()));
            }
            Ok(None) => return (records, None),
            Err(error) => return (records, Some(error.to_string())),
        }
    }
}

#[track_caller]
fn check(layout: Layout, text: &str, expected: &[&str]) {
    let (records, fault) = read(layout, text);
    assert_eq!(fault, None, "{text:?}");
    assert_eq!(records, expected, "{text:?}");
}

#[track_caller]
fn check_refused(layout: Layout, text: &str, expected: &str) {
    let (_, fault) = read(layout, text);
    let fault = fault.unwrap_or_default();
    assert!(fault.starts_with(expected), "{text:?}: {fault}");
}

fn named(key: &str, value: &str) -> Columns {
    Columns {
        key: key.to_owned(),
        value: value.to_owned(),
        are_named: true,
    }
}

#[test]
fn a_record_like_a_header_is_escaped_only_before_other_records() {
    let written = |keys: &[&str]| {
        let (format, mut text) = (crate::record::Format::Tsv, Vec::new());
        for key in keys {
            crate::record::encode(format, key.as_bytes(), b"value", None, &mut text);
        }
        String::from_utf8(text).unwrap()
    };
    assert_eq!(written(&["key"]), "key\tvalue\n");
    assert_eq!(
        written(&["a", "key", "z"]),
        "a\tvalue\nkey\tvalue\nz\tvalue\n"
    );
    assert_eq!(written(&["key", "z"]), "\\x6bey\tvalue\nz\tvalue\n");
}

#[test]
fn lines_end_in_every_way_and_may_be_blank() {
    let expected = ["a=1", "b=2"];
    for text in [
        "a\t1\nb\t2\n",
        "a\t1\r\nb\t2\r\n",
        "a\t1\r\nb\t2\r",
        "\u{feff}a\t1\n\n  \nb\t2",
        "a\t1\r\n\t\r\n\r\nb\t2",
    ] {
        check(Layout::Lines, text, &expected);
    }
    // CR counts as the line end only if the first buffer has no LF.
    let mut reader = RecordReader::new(&b"a\t1\rb\t2\r"[..], Layout::Lines).unwrap();
    for (key, end) in [(b"a", 4), (b"b", 8)] {
        let (record, offset) = reader.next().unwrap().unwrap();
        assert_eq!((record.key, offset), (key.to_vec(), end));
    }
    assert!(reader.next().unwrap().is_none());
    check_refused(
        Layout::Lines,
        "a\t1\nb\t2\r3\n",
        "line 2: a bare carriage return: write it as an escape",
    );
}

#[test]
fn deadlines_come_back() {
    let text = "a\t1\texpires_ms=5\nb\t2\n";
    check(Layout::Lines, text, &["a=1@5", "b=2"]);
    let text = "{\"key\":\"a\",\"value\":\"1\",\"expires_ms\":5}";
    check(Layout::json(None), text, &["a=1@5"]);
    let text = "key,expires_ms,value\na,5,1\nb,,2\n";
    check(Layout::csv(None), text, &["a=1@5", "b=2"]);
    check_refused(
        Layout::Lines,
        "a\t1\texpires_ms=soon",
        "line 1: 'soon' is no time in milliseconds since 1970",
    );
}

#[test]
fn objects_come_one_by_one_or_in_an_array() {
    for text in [
        "{\"key\":\"a}\",\"value\":\"1\\\"\"}\n{\"key\":\"b\",\"value\":2}\n",
        "{\"key\":\"a}\",\"value\":\"1\\\"\"}\r\n\r\n{\"key\":\"b\",\"value\":2}",
        "[{\"key\":\"a}\",\"value\":\"1\\\"\"},{\"key\":\"b\",\"value\":2}]",
        "\u{feff}[\n  {\n    \"key\": \"a}\",\n    \"value\": \"1\\\"\"\n  },\n  {\"value\": 2, \"key\": \"b\"}\n]\n",
    ] {
        check(Layout::json(None), text, &["a}=1\"", "b=2"]);
    }
    check(Layout::json(None), " [ ] ", &[]);
    let text = "[{\"id\":7,\"name\":\"ann\",\"age\":{\"years\":3}}]";
    check(Layout::json(Some(named("id", "name"))), text, &["7=ann"]);
}

#[test]
fn a_json_value_that_is_no_string_is_its_own_text() {
    for value in [
        "12.50",
        "1e400",
        "123456789012345678901234567890",
        "false",
        "[1, null]",
        "{}",
        r#"{"z":1,"a":"\u00e9}"}"#,
        r#"{"b64":"YQ==","more":1}"#,
    ] {
        let text = format!(r#"{{"key":"k", "value": {value} }}"#);
        check(Layout::json(None), &text, &[&format!("k={value}")]);
    }
    let text = r#"{"key":"k","value":{"b64":"YQ=="}}"#;
    check(Layout::json(None), text, &["k=a"]);
}

#[test]
fn blanks_after_the_commas_of_a_header_are_skipped_in_all_rows() {
    for header in ["key, value", r#""key",  "value""#] {
        let text = format!("{header}\na, 1\nb, \" 2, 3\"\nc,4\nd, ");
        check(Layout::csv(None), &text, &["a=1", "b= 2, 3", "c=4", "d="]);
    }
    check(Layout::csv(None), "key,value\na, 1\n", &["a= 1"]);
}

#[test]
fn tsv_of_a_spreadsheet_is_refused_and_can_be_read_as_such() {
    for (text, line, sign, second) in [
        ("a\t1\nb\t\"2, \"\"x\"\"\"\n", 2, "quotes", "b=2, \"x\""),
        ("\"a\"\t1\n\"b\"\t2\n", 1, "quotes", "b=2"),
        ("a\t1\r\nb\t\"2, 3\"\r\n", 2, "quotes", "b=2, 3"),
        ("b\t\"1\"\na\t2\n", 1, "quotes", "a=2"),
        (
            "a\t1\nb\tC:\\temp\\new\n",
            2,
            "a Windows path",
            r"b=C:\temp\new",
        ),
        (
            "a\t1\nb\t\\\\nas\\reports\n",
            2,
            "a Windows path",
            r"b=\\nas\reports",
        ),
        ("a\t1\nb\t..\\tools\n", 2, "a Windows path", r"b=..\tools"),
        ("a\t1\r\nb\tSHOP\\tom\r\n", 2, "a backslash", r"b=SHOP\tom"),
        ("Key\tValue\na\t1\n", 1, "a header", "a=1"),
        ("Prices\t\n\t\na\t1\n", 1, "a title", "a=1"),
    ] {
        let expected = format!("line {line}: the format is not clear, because it has {sign}");
        check_refused(Layout::GuessedLines, text, &expected);
        assert_eq!(read(Layout::Lines, text).1, None, "{text}");
        assert_eq!(read(Layout::rows(), text).0[1], second);
    }
    check(
        Layout::csv(None),
        "Prices\t\n\t\nkey\tvalue\na\t1\n",
        &["a=1"],
    );
    let mut reader = RecordReader::new(&b"a\t\xE9\n"[..], Layout::GuessedLines).unwrap();
    assert!(
        reader
            .next()
            .unwrap_err()
            .to_string()
            .contains("--encoding")
    );
}

#[test]
fn ordinary_exports_need_no_mark_to_be_recognized() {
    for text in [
        "a\t\nb\t1\nc\tC:\\\\temp\nd\tsee:\\nbelow\ne\t\"x\" or \"y\"\nf\t\"JSON\"\ng\tQ:\\nWhy\n",
        "key\tvalue\n",
        "b\t1\\n2\na\t3\n",
    ] {
        assert_eq!(read(Layout::GuessedLines, text), read(Layout::Lines, text));
    }
}

#[test]
fn backslashes_before_quotes_are_refused_unless_the_row_is_valid_with_them() {
    for row in [
        r#""{\"a\":1}""#,
        r#""say \"go\"""#,
        r#""x\",y""#,
        "\"x\\\"\"\nb,\"y\"",
        r"\N",
    ] {
        let fault = read(Layout::csv(None), &format!("key,value\na,{row}\n"))
            .1
            .unwrap();
        assert!(
            fault.starts_with("line 2") && fault.contains("a backslash is no escape"),
            "{fault}"
        );
    }
    check_refused(
        Layout::csv(None),
        "key,value\na,\"x\"y\n",
        "line 2: text follows a closing quote",
    );
    let valid = "key,value\na,\"C:\\data\\\"\nb,\"\\N\"\nc,{\"x\":\"y\"}\n";
    check(
        Layout::csv(None),
        valid,
        &[r"a=C:\data\", r"b=\N", r#"c={"x":"y"}"#],
    );
}

#[test]
fn rows_without_a_header_need_one_clear_separator() {
    let read = |text: &str| {
        let mut reader = RecordReader::new(text.as_bytes(), Layout::rows()).ok()?;
        Some(reader.next().unwrap().unwrap().0.value)
    };
    assert_eq!(read("a,x;y\nb,z\n"), Some(b"x;y".to_vec()));
    assert_eq!(read("a;1,5\nb;2,5\n"), None);
    assert_eq!(read("sep=;\na;1,5\nb;2,5\n"), Some(b"1,5".to_vec()));
}

#[test]
fn the_base64_of_consul_and_etcd_is_decoded() {
    let kvs = r#"[{"key":"YQ==","create_revision":2,"mod_revision":2,"version":1,"value":"MQ=="},
        {"key":"Yg==","create_revision":3,"mod_revision":3,"version":1}]"#;
    let etcd =
        |rest: &str| format!(r#"{{"header":{{"revision":3}},"kvs":{kvs}{rest}"#).replace('\n', "");
    for text in [
        r#"[{"key":"a","flags":0,"value":"MQ=="},{"key":"b","flags":0,"value":"","namespace":"default"}]"#,
        r#"{"LockIndex":0,"Key":"a","Flags":0,"Value":"MQ==","ModifyIndex":1} {"LockIndex":0,"Key":"b","Flags":0,"Value":null,"ModifyIndex":1}"#,
        kvs,
        &etcd(r#","count":2}"#),
    ] {
        for columns in [
            None,
            Some(named("key", "value")),
            Some(named("Key", "Value")),
        ] {
            check(Layout::json(columns), text, &["a=1", "b="]);
        }
    }
    check(
        Layout::json(None),
        &kvs.replace("version", "expires_ms"),
        &["a=1@1", "b=@1"],
    );
    let flagged = r#"{"key":"a","flags":7,"value":"MQ=="}"#;
    check(Layout::json(Some(named("key", "value"))), flagged, &["a=1"]);
    for (text, expected) in [
        (
            &flagged.replace('7', r#"0,"other":1"#)[..],
            "line 1: the value may be Consul's base64",
        ),
        (flagged, "line 1: Consul's flags 7 would be lost"),
        (
            r#"{"key":"a","flags":0,"value":"a b"}"#,
            "line 1: not base64",
        ),
        (
            &kvs.replace("\"version\"", "\"lease\""),
            "line 1: 'lease' is 1",
        ),
        (
            &etcd(r#","more":true,"count":9}"#),
            "line 1: not a record: etcd has more keys",
        ),
        (
            &etcd(""),
            "line 1: not a record: etcd's export does not end",
        ),
    ] {
        check_refused(Layout::json(None), text, expected);
    }
}

#[test]
fn naming_columns_drops_no_type_ttl_or_database() {
    let columns = || Some(named("key", "value"));
    for (name, text) in [
        ("type", "hash"),
        ("TTL", "60"),
        ("expire_at", "2030-01-01"),
        ("db", "2"),
        ("encoding", "base64"),
    ] {
        let expected = format!("'{name}' is {text}, but");
        let object = format!(r#"{{"size":1,"key":"a","value":"1","{name}":"{text}"}}"#);
        check_refused(Layout::json(None), &object, &format!("line 1: {expected}"));
        check_refused(
            Layout::json(columns()),
            &object,
            &format!("line 1: {expected}"),
        );
        let table = format!("key,value,{name}\na,1,\nb,2,{text}\n");
        check_refused(
            Layout::csv(columns()),
            &table,
            &format!("line 3: {expected}"),
        );
    }
    let lasting = r#"{"db":0,"key":"a","ttl":-1,"type":"string","value":"1","size":1}"#;
    check(Layout::json(columns()), lasting, &["a=1"]);
    let own = r#"{"id":"a","type":"list","expires":"12/30","ttl":5}"#;
    check(Layout::json(Some(named("id", "ttl"))), own, &["a=5"]);
}

#[test]
fn broken_json_is_named_with_its_line() {
    let good = "{\"key\":\"a\",\"value\":\"1\"}";
    for (text, expected) in [
        (
            format!("{good}\n{{\"key\": x\n"),
            "line 2: not a record: expected value at column 9",
        ),
        (
            format!("[{good}\n{good}]"),
            "line 2: not a record: no comma between two records",
        ),
        (
            format!("[{good},\n"),
            "line 2: not a record: EOF while parsing a value at column 0",
        ),
        (
            format!("[{good}"),
            "line 1: not a record: the array has no end: is the file cut short?",
        ),
        (
            format!("[{good}]\n{good}"),
            "line 2: not a record: something stands behind the end of the array",
        ),
        (
            "{\"key\":\"a\",\"value\":null}".to_owned(),
            "line 1: not a record: the value is null",
        ),
        (
            "{\"key\":1.5,\"value\":1}".to_owned(),
            "line 1: not a record: invalid type: floating point `1.5`",
        ),
        (
            "{\"key\":\"a\",\"value\":\"1\",\"more\":1}".to_owned(),
            "line 1: not a record: unknown field 'more': --key and --value say which fields to take at column 29",
        ),
    ] {
        check_refused(Layout::json(None), &text, expected);
    }
}

#[test]
fn tables_are_read_whatever_separates_their_columns() {
    for text in [
        "key,value\na,\"1,\n\"\"x\"\"\"\n\nb,2\n",
        "key;value\r\na;\"1,\n\"\"x\"\"\"\r\n;\r\nb;2\r\n",
        "Key \t\"VALUE\"\na\t\"1,\n\"\"x\"\"\"\nb\t2",
        "sep=|\nkey|value\na|\"1,\n\"\"x\"\"\"\nb|2",
    ] {
        check(Layout::csv(None), text, &["a=1,\n\"x\"", "b=2"]);
    }
    for text in ["key,value\ra,1\rb,2\r", "key, value ,\na,1,\nb,2,\n"] {
        check(Layout::csv(None), text, &["a=1", "b=2"]);
    }
    let columns = || Some(named("id", "name"));
    check(Layout::csv(columns()), "name,age,id\nann,3,7\n", &["7=ann"]);
    check(Layout::tsv(columns()), "id\tname\n7\tann;x\n", &["7=ann;x"]);
}

#[test]
fn ambiguous_tables_are_refused_with_line_and_cause() {
    for (text, expected) in [
        (
            "id,name\n7,ann\n",
            "line 1: no column 'key' in the header 'id', 'name': name yours with --key and --value",
        ),
        (
            "key,value,age\na,1,3\n",
            "line 1: the column 'age' would be lost: name those to take with --key and --value",
        ),
        (
            "key,Key,KEY,value\na,b,c,1\n",
            "line 1: the column 'Key' would be lost: name those to take with --key and --value",
        ),
        (
            "Key,KEY,value\na,b,1\n",
            "line 1: two columns are named 'key'",
        ),
        (
            "key,value\na,1\nb,2,3\n",
            "line 3: 3 columns, and the header has 2",
        ),
        (
            "key,value\na,1,2,3,4,5\n",
            "line 2: more columns than the 2 of the header",
        ),
        ("key,value\n,1\n", "line 2: the key is empty"),
        (
            "key,value,\na,1,\nb,2,3\n",
            "line 3: column 3 has no name and is not empty",
        ),
        ("Prices\nid,name\n", "line 2: no column 'key'"),
        ("id\n7\n", "line 1: no column 'key' in the header 'id'"),
        (
            "key,value\na,1\nb,\"2\nc,3\n",
            "line 3: a double quote without another: is a value not closed?",
        ),
        (
            "",
            "line 1: no column 'key' in the header '': name yours with --key and --value",
        ),
    ] {
        check_refused(Layout::csv(None), text, expected);
    }
}

#[test]
fn every_layout_resumes_after_any_record() {
    for (layout, text) in [
        (Layout::Lines, "\u{feff}a\t1\r\n\r\nb\t2\r\nc\t3\r\n"),
        (
            Layout::json(None),
            "{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\",\"value\":\"2\"}\n{\"key\":\"c\",\"value\":\"3\"}",
        ),
        (
            Layout::json(None),
            "[{\"key\":\"a\",\"value\":\"1\"},{\"key\":\"b\",\"value\":\"2\"},\n{\"key\":\"c\",\"value\":\"3\"}]",
        ),
        (Layout::csv(None), "key,value\r\na,1\r\nb,2\r\nc,3"),
    ] {
        let open = || RecordReader::new(text.as_bytes(), layout.clone()).unwrap();
        let mut reader = open();
        let mut offsets = Vec::new();
        while let Some((record, offset)) = reader.next().unwrap() {
            offsets.push((record.key, offset));
        }
        assert_eq!(offsets.len(), 3, "{text}");
        for pair in offsets.windows(2) {
            let mut resumed = open();
            resumed.skip(pair[0].1).unwrap();
            let (record, offset) = resumed.next().unwrap().unwrap();
            assert_eq!((record.key, offset), pair[1], "{text}");
        }
    }
}

#[test]
fn a_name_and_the_first_line_say_the_layout() {
    let layout = |name: &str, head: &str| Layout::of_file(name, head.as_bytes(), None);
    for name in [
        "x.jsonl",
        "x.json",
        "X.JSONL",
        "x.NDJSON.gz",
        "dir/x.Json.zst",
    ] {
        let found = layout(name, "\u{feff}{\"key\"");
        assert_eq!(found, Layout::json(None), "{name}");
    }
    assert_eq!(layout("x.csv", "key,value"), Layout::csv(None));
    assert_eq!(layout("x.CSV.gz", "key;value"), Layout::csv(None));
    assert_eq!(
        layout(
            "-", "[
	{"
        ),
        Layout::json(None)
    );
    // An export writes tsv also under the last two names.
    for name in ["x.tsv", "x.txt", "-", "x", "X.JSON", "x.csv"] {
        assert_eq!(layout(name, "a\t1"), Layout::GuessedLines, "{name}");
    }
}

proptest! {
    #[test]
    fn arbitrary_text_never_panics(text in proptest::collection::vec(any::<u8>(), 0..120)) {
        for layout in [Layout::GuessedLines, Layout::json(None), Layout::csv(None), Layout::rows()] {
            for begin in ["", "[", "{\"key\":\"a\"", "key,value\n", "{\"header\":0,\"kvs\":["] {
                let text = [begin.as_bytes(), &text].concat();
                if let Ok(mut reader) = RecordReader::new(&text[..], layout.clone()) {
                    while let Ok(Some(_)) = reader.next() {}
                }
            }
        }
    }

    #[test]
    fn an_export_is_never_taken_for_a_spreadsheet(
        records in proptest::collection::btree_map("key|é?[\"\\\\a]{1,3}", "value|(C:|[\"\\\\\t\n.a ]){0,6}", 0..5),
    ) {
        let mut text = Vec::new();
        for (key, value) in &records {
            crate::record::encode(crate::record::Format::Tsv, key.as_bytes(), value.as_bytes(), None, &mut text);
        }
        let expected = records.iter().map(|(key, value)| format!("{key}={value}")).collect();
        prop_assert_eq!(read(Layout::GuessedLines, str::from_utf8(&text).unwrap()), (expected, None));
    }

    #[test]
    fn any_field_survives_a_table(fields in proptest::collection::vec("[a-z,;\"\r\n\t ]{1,9}", 2)) {
        let quoted = fields.iter().map(|field| format!("\"{}\"", field.replace('"', "\"\"")));
        let text = format!("key,value\n{}\n", quoted.collect::<Vec<_>>().join(","));
        let mut reader = RecordReader::new(text.as_bytes(), Layout::csv(None)).unwrap();
        let (record, _) = reader.next().unwrap().unwrap();
        prop_assert_eq!(record.key, fields[0].as_bytes());
        prop_assert_eq!(record.value, fields[1].as_bytes());
    }
}
