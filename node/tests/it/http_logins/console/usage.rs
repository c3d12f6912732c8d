//! The usage of keys, and the keys of the busiest slots.

use super::*;

#[test]
fn the_usage_and_the_slots_name_only_the_keys_of_the_caller() {
    let site = Site::local();
    site.add_user("t", &format!("on >{PASSWORD} +@read +@metrics ~app:*"));
    let line = "MSET app:eu:1 1 app:us:1 22 secret 333";
    assert_eq!(redis_line(&site.0.nodes[0].resp, line).unwrap(), "+OK");
    redis_line(&site.0.nodes[0].resp, "EXISTS secret").unwrap();
    site.enable();
    let get = |user, path| {
        site.plaintext()
            .send(&format!("GET /api/v1/{path}"), &basic(user), "")
    };

    let all = get("a", "usage?limit=1").json();
    assert_eq!(all["busiest"][0]["key"], "secret");
    assert_eq!(all["prefixes"][0]["prefix64"], "YXBwOg");
    let below = get("t", "usage?db=0&prefix64=YXBwOg").json();
    assert_eq!(below["prefixes"][0]["prefix"], "app:us:");
    assert_eq!(get("t", "usage?prefix=s").json()["total"]["keys"], 0);
    for (user, path, names) in [
        ("t", "usage", [true, false]),
        ("a", "slots", [true, true]),
        ("t", "slots", [true, false]),
        ("m", "slots", [false, false]),
    ] {
        let body = get(user, path).body;
        let named = ["app:eu:1", "secret"].map(|key| body.contains(key));
        assert_eq!(named, names, "{user} {path}: {body}");
    }
    for (user, path, outcome) in [
        ("m", "usage", "403 denied"),
        ("r", "usage?limit=0", "400 bad_request"),
        ("r", "usage?limit=101", "400 bad_request"),
        ("r", "usage?db=256", "400 bad_request"),
        ("r", "usage?database=1", "400 bad_request"),
    ] {
        assert_eq!(get(user, path).outcome(), outcome, "{user} {path}");
    }
}
