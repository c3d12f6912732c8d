//! Glob patterns and selectors on the client port, and in `kelp user`.

use super::*;

#[test]
fn the_command_line_gets_no_key_beyond_the_globs_and_selectors_of_its_user() {
    let cluster = start_with_logins(1);
    let kelp = cluster.kelp();
    for key in ["t:1:job:1", "t:1:secret", "report"] {
        cluster.put(0, key);
    }
    let rules = "--rules +@all --rules ~t:*:job:* --rules (+get --rules %R~rep*)";
    let app = add_login(&kelp, "app", rules);
    let selector = "(%R~rep* resetchannels -@all +get)";
    kelp.check("user show app", 0, selector);
    kelp.check("user list -o json", 0, selector);
    for (command, exit, part) in [
        ("put t:2:job:1 v", 0, ""),
        ("get report", 0, ""),
        ("scan --prefix t:1:job:", 0, "t:1:job:1"),
        ("get t:1:secret", 5, "no permissions"),
        ("put report v", 5, "no permissions"),
        ("scan --prefix t:1:", 5, "No permissions"),
        ("scan --prefix rep", 5, "No permissions"),
        ("watch --prefix t:", 5, "No permissions"),
        ("del --prefix t:", 5, "No permissions"),
        ("export all.jsonl", 5, "ermissions"),
        ("user list", 5, "it needs the rule +acl|list"),
    ] {
        let text = kelp.check(&format!("{command} {app}"), exit, part).text();
        assert!(
            command.contains("secret") || !text.contains("secret"),
            "{text}"
        );
    }
    kelp.check("user set app --role read", 0, "");
    assert!(!kelp.succeeds("user show app").contains(selector));
}
