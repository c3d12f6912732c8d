//! The key paths of the HTTP API on a real node.

use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use kelp_wire::KEY_BYTES_MAX;

use super::*;

/// The keys of the golden file, one of each type.
const SAMPLES: [&str; 5] = [
    "HSET a:hash name Ann",
    "RPUSH a:list first second",
    "SADD a:set member",
    "ZADD a:zset 9007199254740994 high -inf low",
    "XADD a:stream 18446744073709551615-1 f 1 g 2",
];

impl Site {
    /// Sends a request such as `GET key?key=a`.
    fn api(&self, request: &str, body: &Value) -> Response {
        let body = Some(body).filter(|body| !body.is_null());
        let body = body.map_or_default(Value::to_string);
        let http = self.plaintext();
        http.send(&request.replacen(' ', " /api/v1/", 1), PAGE, &body)
    }

    fn done(&self, request: &str, body: &Value) -> Value {
        let answer = self.api(request, body);
        assert_eq!(answer.status, 200, "{answer:?}");
        answer.json()
    }

    fn read(&self, path: &str) -> Value {
        self.done(&format!("GET {path}"), &Value::Null)
    }

    /// The lists in `field` of all pages.
    fn pages(&self, path: &str, field: &str) -> Vec<Vec<Value>> {
        let (mut page, mut pages) = (self.read(path), Vec::new());
        loop {
            pages.push(page[field].as_array().expect("a list").clone());
            let Some(cursor) = page["cursor"].as_str() else {
                return pages;
            };
            page = self.read(&format!("{path}&cursor={cursor}"));
        }
    }

    fn delete(&self, key: &str, need_undo: bool) -> Response {
        let revision = self.read(&format!("key?key={key}"))["revision"].take();
        let body = json!({"revision": revision, "need_undo": need_undo});
        self.api(&format!("DELETE key?key={key}"), &body)
    }

    fn redis(&self, commands: impl IntoIterator<Item: AsRef<str>>) {
        let words = |line: &str| line.split(' ').map(|word| word.to_owned().into()).collect();
        let commands = commands.into_iter().map(|line| words(line.as_ref()));
        let commands: Vec<Vec<Bytes>> = commands.collect();
        let reply = block_on(self.0.client(0).redis(0, &commands)).expect("it is executed");
        let reply = String::from_utf8_lossy(&reply);
        assert!(!reply.lines().any(|line| line.starts_with('-')), "{reply}");
    }
}

/// Replaces the digits of the fields that differ from run to run.
pub(super) fn steady(json: &str, fields: &[&str]) -> String {
    fields.iter().fold(json.to_owned(), |json, field| {
        let mut parts = json.split(field);
        let first = parts.next().unwrap_or_default().to_owned();
        parts.fold(first, |all, part| {
            let rest = part.trim_start_matches(|letter: char| letter.is_ascii_digit());
            [
                all.as_str(),
                *field,
                if rest == part { "" } else { "1" },
                rest,
            ]
            .concat()
        })
    })
}

#[test]
fn the_answers_are_those_of_the_golden_file() {
    let site = Site::without_users();
    site.redis(SAMPLES);
    let (mut text, mut revision) = (String::new(), Value::Null);
    for line in [
        r#"PUT key?key=a:%FF+ {"value":{"b64":"AP8="},"absent":true,"ttl_ms":3600000}"#,
        "GET keys?prefix=a:",
        "GET keys?prefix=a:&db=1",
        "GET key?key=a:hash",
        "GET key?key=a:list",
        "GET key?key=a:set",
        "GET key?key=a:zset",
        "GET key?key=a:stream",
        r#"DELETE key?key=a:stream {"revision":"1"}"#,
        "GET key?key=a:set",
        r#"DELETE key?key=a:set {"revision":LAST}"#,
        r#"DELETE key?key=a:set {"revision":LAST}"#,
        "GET key?key64=YTr_IA",
        r#"PUT key?key64=YTr_IA {"value":"x","absent":true}"#,
        r#"PUT key?key64=YTr_IA {"value":"x"}"#,
        r#"PUT key?key64=YTr_IA {"value":"<b>kept</b>","revision":LAST}"#,
        "DELETE key?key64=YTr_IA",
        r#"DELETE key?key64=YTr_IA {"revision":LAST}"#,
        r#"PUT key?key=b&db=200 {"value":"","absent":true,"ttl_ms":3600000}"#,
        r#"PUT key?key=b&db=200 {"value":"","revision":LAST,"ttl_ms":null}"#,
        "GET key?key=b&db=200",
        "GET key?key=b",
        "GET key/download?key=a:hash",
        "GET key",
        "GET key?key=",
        "GET key?key=a&key64=YQ",
        "GET key?key64=YQ==",
        "GET key?key=a&db=256",
        "GET key?key=a&revision=1",
        "GET key?key=a:list&cursor=x",
        "GET key?key=a:list&cursor=18446744073709551615",
        r#"PUT key?key=a {"value":"x","revision":1}"#,
        r#"PUT key?key=a {"value":"x","absent":true,"ttl_ms":0}"#,
        r#"PUT key?key=a {"value":"x","absent":true,"ttl_ms":99999999999999}"#,
        r#"PUT key?key=a {"value":"x","absent":true,"revision":"1"}"#,
        r#"PUT key?key=a {"value":{"b64":"!"},"absent":true}"#,
        r#"PUT key?key=a {"dump":"x","revision":"1"}"#,
        r#"PUT key?key=a {"dump":"x","absent":true}"#,
    ] {
        let (request, body) = line.split_at(line.find(" {").unwrap_or(line.len()));
        let body = body.replace("LAST", &revision.to_string());
        let answer = site.api(request, &body.parse().unwrap_or_default());
        revision = answer.json().get("revision").cloned().unwrap_or(revision);
        let body = steady(&answer.body, &["\"revision\":\"", "\"ttl_ms\":"]);
        writeln!(text, "{line}\n{} {body}", answer.status).expect("a string takes it");
    }
    kelp_server::golden::check("http_keys.txt", text.as_bytes());
}

#[test]
fn the_answers_about_items_and_commands_are_those_of_the_golden_file() {
    let site = Site::without_users();
    site.redis(
        SAMPLES
            .into_iter()
            .chain(["SET a:text:1 v EX 3600", "SET b v"]),
    );
    let mut text = String::new();
    let mut send = |request: &str, body: Value| {
        let answer = site.api(request, &body);
        let (status, answer) = (answer.status, answer.body);
        let line = format!("{request} {body}\n{status} {answer}\n");
        text += &steady(&line, &["\"revision\":\""]);
    };
    for path in [
        "databases",
        "keys?separators=:/",
        "keys?prefix=a:&separators=:&type=string",
        "keys?match=*s[e]t",
        "keys?prefix=b&match=a*",
        "keys?type=text",
        "keys?separators=%C3%A9",
    ] {
        send(&format!("GET {path}"), Value::Null);
    }
    for (kind, changes) in [
        (
            "hash",
            "add name X,add age 7,set name Bo,remove age,remove age",
        ),
        ("list", "add first,set 1 two,remove 2,set 9 x,add a b"),
        (
            "set",
            "add other,set other member,set member new,remove other",
        ),
        (
            "zset",
            "add low 1,add mid 1,set mid 2.5,set mid x,remove high",
        ),
        (
            "stream",
            "add 1-1 f v,set 1-1 f v,remove 18446744073709551615-1",
        ),
    ] {
        let path = format!("key?key=a:{kind}");
        for change in changes.split(',') {
            let words: Vec<_> = change.split(' ').collect();
            let revision = site.read(&path)["revision"].take();
            let body =
                json!({"type": kind, "action": words[0], "item": words[1..], "revision": revision});
            send(&format!("PATCH {path}"), body);
        }
        send(&format!("GET {path}"), Value::Null);
    }
    let add = |condition: &str, value: Value| json!({"type": "set", "action": "add", "item": [{"b64": "/w=="}], condition: value});
    send("PATCH key?key=c", add("absent", json!(true)));
    send("PATCH key?key=c", add("absent", json!(true)));
    send("PATCH key?key=c", add("revision", json!("1")));
    send("PATCH key?key=c", add("absent", json!(false)));
    for line in [
        r#"RPUSH "a b" "\xff\n" 7"#,
        "LRANGE 'a b' 0 -1",
        "GET 'a b'",
        "GET absent",
        "SUBSCRIBE news",
        "select 1",
        "GET 'a",
        " ",
    ] {
        send("POST command?db=2", json!({ "line": line }));
    }
    kelp_server::golden::check("http_items.txt", text.as_bytes());
}

#[test]
fn an_item_is_changed_while_the_rest_of_its_key_changes() {
    let site = Site::without_users();
    site.redis(["HSET h a 1", "RPUSH l 1", "SADD s 1", "ZADD z 1 a"]);
    let patch = |key: &str, body: Value| site.api(&format!("PATCH key?key={key}"), &body);
    for (key, kind, name, stored) in [
        ("h", "hash", "a", json!("2")),
        ("l", "list", "0", json!("2")),
        ("s", "set", "1", Value::Null),
        ("z", "zset", "a", json!("2")),
    ] {
        let set = |new: &str| json!({"type": kind, "action": "set", "item": [name, new], "revision": "1", "previous": "1"});
        assert_eq!(patch(key, set("2")).outcome(), "200", "{kind}");
        let refused = patch(key, set("3"));
        assert_eq!(refused.outcome(), "409 conflict", "{kind}");
        assert_eq!(refused.json().get("stored"), Some(&stored), "{kind}");
        let other_type = patch(if key == "h" { "l" } else { "h" }, set("3"));
        assert_eq!(other_type.outcome(), "409 conflict", "{kind}");
    }
    for (action, condition, ttl_ms, outcome) in [
        ("add", "present", None, "409 conflict"),
        ("add", "absent", Some(u64::MAX), "400 bad_request"),
        ("add", "absent", Some(7_200_000), "200"),
        ("add", "present", Some(1), "400 bad_request"),
        ("add", "present", None, "200"),
        ("remove", "present", None, "400 bad_request"),
    ] {
        let body = json!({"type": "list", "action": action, "item": ["0"], condition: true, "ttl_ms": ttl_ms});
        assert_eq!(patch("new", body.clone()).outcome(), outcome, "{body}");
    }
    let new = site.read("key?key=new");
    assert!(new["length"] == 2 && new["ttl_ms"].is_u64(), "{new}");
}

#[test]
fn the_next_page_of_a_changed_list_or_sorted_set_is_refused() {
    let site = Site::without_users();
    for (key, add, pop) in [("l", "RPUSH l", "LPOP l"), ("z", "ZADD z 0", "ZPOPMIN z")] {
        site.redis((100..250).map(|number| format!("{add} {number}")));
        let cursor = site.read(&format!("key?key={key}"))["cursor"].take();
        site.redis([pop]);
        let next = format!("GET key?key={key}&cursor={}", cursor.as_str().unwrap());
        assert_eq!(site.api(&next, &Value::Null).outcome(), "409 changed");
        let by_index = site.read(&format!("key?key={key}&cursor=100"));
        assert!(
            by_index["rows"][0]
                .as_array()
                .unwrap()
                .contains(&json!("201"))
        );
    }
}

#[test]
fn folders_and_searches_go_on_over_pages() {
    let site = Site::without_users();
    for folder in 100..220 {
        let pairs: Vec<_> = (0..450).map(|key| format!("t/{folder}/{key} v")).collect();
        site.redis([format!("MSET {}", pairs.join(" "))]);
    }
    site.redis(["SADD t/last member"]);
    let names = |path: &str, list: &str, field: &str| -> Vec<Vec<Value>> {
        let of_page = |page: &Vec<Value>| page.iter().map(|it| it[field].clone()).collect();
        site.pages(path, list).iter().map(of_page).collect()
    };
    let folders = names("keys?prefix=t/&separators=/", "folders", "prefix");
    assert_eq!(folders.iter().map(Vec::len).collect::<Vec<_>>(), [100, 20]);
    let expected: Vec<_> = (100..220).map(|at| json!(format!("t/{at}/"))).collect();
    assert_eq!(folders.concat(), expected);
    // The first page ends at the limit of keys that do not match.
    for search in ["keys?type=set", "keys?match=*last"] {
        assert_eq!(
            names(search, "keys", "key"),
            [vec![], vec![json!("t/last")]]
        );
    }
    assert_eq!(names("keys?match=t/l*", "keys", "key"), [["t/last"]]);
}

#[test]
fn pages_have_each_key_of_the_prefix_once_also_the_longest() {
    let site = Site::without_users();
    let names = (0..200).map(|number| format!("p/{number:03}"));
    let all = names.clone().chain(["p".to_owned(), "p0".to_owned()]);
    site.redis(all.map(|key| format!("SET {key} v")));
    let pages = site.pages("keys?prefix=p/", "keys");
    assert_eq!(pages.iter().map(Vec::len).collect::<Vec<_>>(), [100, 100]);
    assert!(
        pages
            .iter()
            .flatten()
            .zip(names)
            .all(|(own, name)| own["key"] == name)
    );

    let prefix = vec![0xFF; KEY_BYTES_MAX - 1];
    let key64 = |last: &[u8]| URL_SAFE_NO_PAD.encode([prefix.as_slice(), last].concat());
    let new = json!({"value": "v", "absent": true});
    for last in 0..10 {
        site.done(&format!("PUT key?key64={}", key64(&[last])), &new);
    }
    for path in [
        "keys?prefix=%FF".to_owned(),
        format!("keys?prefix64={}", key64(&[])),
    ] {
        let pages = site.pages(&path, "keys");
        assert_eq!(pages.iter().map(Vec::len).collect::<Vec<_>>(), [8, 2]);
        assert_eq!(pages[1][1]["key64"], key64(&[9]));
    }
    let refused = site.api(&format!("PUT key?key64={}", key64(&[0, 0])), &new);
    assert_eq!(refused.outcome(), "413 too_large");
}

#[test]
fn a_collection_of_each_type_is_paged_deleted_and_written_back() {
    let site = Site::without_users();
    let each = |form: &str| -> Vec<String> {
        (1..=250)
            .map(|number| form.replace('#', &number.to_string()))
            .collect()
    };
    let wide = format!("XADD stream 300-1{}", each(" f# v").concat());
    for (key, commands, count) in [
        ("hash", each("HSET hash f# v"), 250),
        ("list", each("RPUSH list v#"), 250),
        ("set", each("SADD set m#"), 250),
        ("zset", each("ZADD zset # m#"), 250),
        (
            "stream",
            [each("XADD stream #-1 f v"), vec![wide]].concat(),
            500,
        ),
    ] {
        site.redis([commands, vec![format!("EXPIRE {key} 3600")]].concat());
        let path = format!("key?key={key}");
        let pages = site.pages(&path, "rows");
        assert!(pages.iter().all(|page| page.len() <= 100), "{key}");
        let mut rows: Vec<_> = pages.iter().flatten().map(Value::to_string).collect();
        assert_eq!(rows.len(), count, "{key}");
        rows.sort();
        rows.dedup();
        assert_eq!(rows.len(), count, "{key}");

        let undo = site.delete(key, true).json()["undo"].take();
        let gone = site.api(&format!("GET {path}"), &Value::Null);
        assert_eq!(gone.outcome(), "404 no_such_key");
        site.done(&format!("PUT {path}"), &undo);
        assert_eq!(site.pages(&path, "rows"), pages, "{key}");
        let again = site.api(&format!("PUT {path}"), &undo);
        assert_eq!(again.outcome(), "409 conflict");
        assert!(again.json()["current"]["ttl_ms"].is_u64(), "{key}");
    }
}

#[test]
fn the_undo_of_a_stream_has_each_change_of_a_group_before_the_deletion() {
    let site = Site::without_users();
    site.redis(["XADD s 1-1 f v", "XGROUP CREATE s g 0"]);
    let client = site.0.client(0);
    let run = |line: &str| {
        let words: Vec<Bytes> = line.split(' ').map(|word| word.to_owned().into()).collect();
        let reply = block_on(client.redis(0, &[words])).expect("it is executed");
        String::from_utf8_lossy(&reply).into_owned()
    };
    let join = |number: &u64| run(&format!("XGROUP CREATECONSUMER s g c{number}")).contains(":1");
    let (deleted, count) = std::thread::scope(|scope| {
        assert!(join(&1));
        let worker = scope.spawn(|| (2..1_000).take_while(join).last().unwrap_or(1));
        (site.delete("s", true), worker.join().unwrap())
    });
    site.done("PUT key?key=s", &deleted.json()["undo"]);
    let groups = run("XINFO GROUPS s");
    assert!(
        groups.contains(&format!("consumers\r\n:{count}\r")),
        "{count}: {groups}"
    );
}

#[test]
fn a_changed_collection_is_not_deleted() {
    let site = Site::without_users();
    // Large enough for its fields to be rows apart from the key's record.
    site.redis((0..200).map(|number| format!("HSET h f{number} old")));
    let revision = site.read("key?key=h")["revision"].take();
    site.redis(["HSET h f0 new"]);
    let refused = site.api("DELETE key?key=h", &json!({"revision": revision}));
    assert_eq!(refused.outcome(), "409 conflict");
    assert_eq!(refused.json()["current"]["length"], 200);
}

#[test]
fn large_values_are_downloaded_and_say_whether_they_have_an_undo() {
    let site = Site::without_users();
    let (shown, large) = ("x".repeat(64 << 10), "\u{20ac}".repeat(400_000));
    site.redis([
        format!("SET shown {shown}"),
        format!("SET page\"\r\n.html {shown}x"),
        format!("SET escaped {}", "\u{1}".repeat(300_000)),
        format!("SET string {large}"),
        format!("RPUSH list {large}"),
    ]);
    assert_eq!(site.read("key?key=shown")["value"], shown);
    let hidden = site.read("key?key=page%22%0D%0A.html");
    assert_eq!(
        (&hidden["value"], &hidden["bytes"]),
        (&Value::Null, &json!(65_537))
    );
    let file = site.api("GET key/download?key=page%22%0D%0A.html", &Value::Null);
    assert_eq!(
        file.header("content-type"),
        Some("application/octet-stream")
    );
    let disposition = "attachment; filename=\"page____html.bin\"";
    assert_eq!(file.header("content-disposition"), Some(disposition));
    assert_eq!(file.body, shown + "x");
    let cut = json!([["0", {"start": large[..4_095], "bytes": large.len()}]]);
    assert_eq!(site.read("key?key=list")["rows"], cut);

    let undo = site.delete("escaped", true).json()["undo"].take();
    site.done("PUT key?key=escaped", &undo);
    assert_eq!(site.read("key?key=escaped")["bytes"], 300_000);
    for key in ["string", "list"] {
        assert_eq!(site.delete(key, true).outcome(), "422 no_undo");
        let deleted = site.delete(key, false).json();
        assert!(
            deleted["undo"].is_null() && deleted["no_undo"].is_string(),
            "{deleted}"
        );
        assert_eq!(site.read(&format!("keys?prefix={key}"))["keys"], json!([]));
    }
}

#[test]
fn each_user_gets_its_keys_by_password_session_and_certificate() {
    let site = Site::public();
    site.redis(["MSET a:s v b:s secret", "SADD a:c v", "SADD b:c secret"]);
    site.enable();
    let (write, delete) = (r#"{"value":"v","revision":"1"}"#, r#"{"revision":"1"}"#);
    let restore = r#"{"dump":"x","absent":true}"#;
    let add = r#"{"type":"set","action":"add","item":["x"],"absent":true}"#;
    // The users that have the right, and their status. No change meets its condition.
    let matrix = [
        ("GET caller", "", "rwmoa", 200),
        ("GET keys?prefix=a:", "", "rwa", 200),
        ("GET keys?prefix=a", "", "a", 200),
        ("GET keys?cursor=YTo", "", "a", 200),
        ("GET key?key=a:s", "", "rwa", 200),
        ("GET key?key=a:c", "", "rwa", 200),
        ("GET key?key=a:s&db=1", "", "rwa", 404),
        ("GET key?key=b:s", "", "a", 200),
        ("GET key?key=b:c", "", "a", 200),
        ("GET key/download?key=a:s", "", "rwa", 200),
        ("GET key/download?key=b:s", "", "a", 200),
        ("PUT key?key=a:s", write, "wa", 409),
        ("PUT key?key=a:c", restore, "wa", 409),
        ("PUT key?key=b:s", write, "a", 409),
        ("PUT key?key=b:c", restore, "a", 409),
        ("PUT key?key=b:s", r#"{"value":"v"}"#, "a", 409),
        ("DELETE key?key=b:c", delete, "a", 409),
        ("PATCH key?key=a:c", add, "wa", 409),
        ("PATCH key?key=b:c", add, "a", 409),
        ("GET keys?match=a:*", "", "rwa", 200),
        ("GET keys?match=*", "", "a", 200),
        ("GET databases", "", "rwa", 200),
    ];
    let matrix = matrix.map(|(request, body, users, status)| {
        (request.replacen(' ', " /api/v1/", 1), body, users, status)
    });
    for (turn, (user, ..)) in USERS.into_iter().enumerate() {
        let session = site.tls(None).log_in(user, PASSWORD).session();
        for (row, (request, body, users, status)) in matrix.iter().enumerate() {
            let answer = match (turn + row) % 3 {
                0 => site.tls(None).send(request, &basic(user), body),
                1 => site.tls(None).send(request, &session, body),
                _ => site.certified(user).send(request, PAGE, body),
            };
            let status = if users.contains(user) { *status } else { 403 };
            assert_eq!(answer.status, status, "{user} {request} {answer:?}");
            assert!(user == "a" || !answer.body.contains("secret"), "{answer:?}");
        }
    }
    for (request, body, ..) in &matrix {
        let answer = site.tls(None).send(request, PAGE, body);
        assert_eq!(answer.outcome(), "401 login_required", "{request}");
    }
    for (user, is_allowed) in [("r", false), ("w", false), ("m", false), ("a", true)] {
        let send = |request, body| site.tls(None).send(request, &basic(user), body).body;
        let reply = send("POST /api/v1/command", r#"{"line":"GET b:s"}"#);
        assert_eq!(reply.contains("secret"), is_allowed, "{user} {reply}");
        let counts = send("GET /api/v1/databases", "");
        assert_eq!(counts.contains("\"keys\":4"), is_allowed, "{user} {counts}");
    }
    let send = |method, user, body: &str| {
        let request = format!("{method} /api/v1/key?key=a:c");
        site.tls(None).send(&request, &basic(user), body)
    };
    let body = json!({"revision": send("GET", "r", "").json()["revision"]}).to_string();
    assert_eq!(send("DELETE", "r", &body).outcome(), "403 denied");
    site.change(&set_user("w", "-dump"));
    let deleted = send("DELETE", "w", &body).json();
    assert!(
        deleted["no_undo"]
            .as_str()
            .is_some_and(|why| why.contains("'dump'")),
        "{deleted}"
    );
}
