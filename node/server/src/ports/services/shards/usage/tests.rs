//! The rights that travel to other nodes, and the sums of their answers.

use serde_json::{Value, from_value, json};

use super::*;

fn selection(rules: &str, query: &UsageQuery) -> Selection {
    let mut rights = Rights::none("ann");
    for rule in rules.split(' ') {
        rights.apply(rule.replace('_', " ").as_bytes()).unwrap();
    }
    let sent = serde_json::to_string(&Selection::of(&rights, query)).unwrap();
    serde_json::from_str(&sent).unwrap()
}

#[test]
fn another_node_selects_exactly_the_keys_that_the_user_may_list() {
    let keys: [(u8, &[u8]); 5] = [
        (0, b"a:1"),
        (0, b"b:1"),
        (1, b"a:1"),
        (1, b"b:2"),
        (99, b"\xff "),
    ];
    for (rules, expected) in [
        ("+@read ~*", "xxxxx"),
        ("+@metrics ~*", "-----"),
        ("+@read", "-----"),
        ("+@all %W~*", "-----"),
        ("+@read -kelp.scan ~*", "-----"),
        ("+@read ~a:*", "x-x--"),
        ("+@read ~?:1", "xxx--"),
        (r"+@read ~\xff\x20", "----x"),
        ("+@read ~* db=1", "--xx-"),
        ("+@read -select ~*", "xx---"),
        (
            "+@read ~a:* db=0 (+@read_+select_~b:*_db=1) (+set_~*)",
            "x--x-",
        ),
    ] {
        let scope = selection(rules, &UsageQuery::default())
            .scope(None)
            .unwrap();
        let seen = keys.map(|(db, key)| if scope.has(db, key) { 'x' } else { '-' });
        assert_eq!(String::from_iter(seen), expected, "{rules}");
    }
}

#[test]
fn the_questions_are_golden() {
    let query = from_value(json!({"prefix": {"b64": "/w=="}, "db": 1})).unwrap();
    let selection = selection("+@read ~a:* ~k %R~*x", &query);
    let questions = [
        Question::KeySizes {
            selection: selection.clone(),
            limit: 10,
        },
        Question::BusiestKeys {
            selection,
            slots: Some(vec![7]),
            recent: true,
        },
    ];
    let text = serde_json::to_string(&questions).unwrap() + "\n";
    crate::golden::check("usage_questions.json", text.as_bytes());
}

fn shard(requests: &[(u16, Value)], sizes: Value) -> ShardUsage {
    let answer = |(node, keys): &(u16, Value)| {
        let answer = json!({
            "applied": 9, "leads": false, "is_complete": true, "millis": 50_000, "keys": keys,
        });
        (NodeId::new(*node), from_value(answer).ok())
    };
    ShardUsage {
        requests: requests.iter().map(answer).collect(),
        sizes: from_value(sizes).ok(),
    }
}

fn sizes(key: &Value, bytes: u64, resolution: u64) -> Value {
    let exact = resolution == 1;
    json!({
        "largest": [{"db": 0, "key": key, "type": "list", "items": 7, "bytes": bytes, "exact": exact}],
        "prefixes": [[0, "a:", 2, bytes + 30], [0, "", 1, 20]],
        "total": {"keys": 3, "bytes": bytes + 50, "exact": exact},
        "is_complete": true, "is_late": false, "resolution": resolution, "floor": resolution - 1,
    })
}

/// An older node refuses both questions, so its answers are absent like those of a dead one.
#[test]
fn the_report_adds_up_nodes_and_shards_and_names_those_without_an_answer() {
    let first = [
        (1, json!([[0, "a:one", 70], [0, "a:all", 50]])),
        (2, json!([[0, "a:all", 55], [3, "a:all", 1]])),
        (3, Value::Null),
    ];
    let binary = json!({"b64": "YTr/"});
    let shards = vec![
        (0, shard(&first, sizes(&json!("a:\n"), 900, 1))),
        (
            1,
            shard(&[(4, json!([[0, binary, 60]]))], sizes(&binary, 8_000, 256)),
        ),
        (2, shard(&[(5, Value::Null)], Value::Null)),
    ];
    let usage = Usage::of(shards, 3);
    let text = serde_json::to_string_pretty(&usage).unwrap() + "\n";
    crate::golden::check("usage.json", text.as_bytes());
    assert_eq!(serde_json::from_str::<Usage>(&text).unwrap(), usage);
}

#[test]
fn a_prefix_is_not_exact_if_a_shard_may_have_left_out_its_part() {
    let mut cut = sizes(&json!("a:2"), 100, 1);
    cut["prefixes"] = json!([[0, "a:", 2, 130]]);
    let shards = [sizes(&json!("a:1"), 100, 1), cut].map(|sizes| (0, shard(&[], sizes)));
    let usage = Usage::of(shards.into(), 10);
    let exact: Vec<_> = usage.prefixes.iter().map(|own| own.total.exact).collect();
    assert_eq!((exact, usage.total.exact), (vec![true, false], true));
}
