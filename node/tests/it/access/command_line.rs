//! What `kelp` says about a wrong password, and the users that its flags create.

use super::*;

#[test]
fn a_wrong_password_is_called_wrong_with_its_origin() {
    let cluster = start_with_logins(1);
    let kelp = cluster.kelp();
    add_login(&kelp, "app", "--role write");
    kelp.check("login --user app --password-file app", 0, "logged in");
    kelp.check("user passwd app --user default --password-file app", 0, "");
    let wrong = "login refused: wrong password";
    for command in ["get k", "status", "user whoami", "backup saved"] {
        kelp.check(command, 5, wrong);
    }
    for (flags, variables, origin) in [
        ("--user app", &[][..], "the saved login"),
        (
            "--user app --password-file app",
            &[],
            "the file app (--password-file)",
        ),
        (
            "--user app",
            &[("KELP_PASSWORD_FILE", "app")],
            "the file app (KELP_PASSWORD_FILE)",
        ),
        (
            "--user app",
            &[("KELP_PASSWORD", "guess")],
            "the variable KELP_PASSWORD",
        ),
    ] {
        let kelp = kelp.with_variables(variables);
        let text = kelp.check(&format!("get k {flags}"), 5, wrong).text();
        assert!(text.contains(origin), "{text}");
    }
}

#[test]
fn the_role_backup_takes_backups_and_does_nothing_else() {
    let cluster = start_with_logins(1);
    let kelp = cluster.kelp();
    let saver = add_login(&kelp, "saver", "--role backup");
    kelp.check(&format!("backup saved {saver}"), 0, "");
    kelp.check(&format!("backup saved {saver}"), 0, "");
    for command in ["get k", "put k v", "scan", "status", "leader move 1"] {
        kelp.check(&format!("{command} {saver}"), 5, "no permissions");
    }
    kelp.check("user set saver --database 0", 0, "");
    kelp.check(&format!("backup saved {saver}"), 5, "No permissions");
}

#[test]
fn flags_limit_channels_and_databases_until_a_role_replaces_the_rights() {
    let cluster = start_with_logins(1);
    let kelp = cluster.kelp();
    let rights = "--role write --database 1,2 --channel shop:*";
    add_login(&kelp, "shop", rights);
    let limits = r#""channels":["&shop:*"],"databases":"db=1,2""#;
    kelp.check("user show shop -o json", 0, limits);
    let put = "put k v --user shop --password-file shop";
    kelp.check(put, 5, "no permissions to access database 0");
    kelp.check("user set shop --role write", 0, "");
    kelp.check(put, 0, "");
}

#[test]
fn a_replaced_user_keeps_a_password_that_is_the_same() {
    let cluster = start_with_logins(1);
    let kelp = cluster.kelp();
    let replace = |password: &str, rights: &str| {
        std::fs::write(kelp.path("password"), password).unwrap();
        kelp.succeeds(&format!(
            "user add app --replace --new-password-file password {rights}"
        ));
        kelp.succeeds("user show app -o json")
    };
    let put = "put k v --user app --password-file password";
    assert!(replace("first", "--role read --certificate old").contains(r#""passwords":[1]"#));
    kelp.check(put, 5, "");
    let shown = replace("first", "--role write");
    assert!(
        shown.contains(r#""passwords":[1],"certificates":[]"#),
        "{shown}"
    );
    kelp.check(put, 0, "");
    assert!(replace("second", "--role write").contains(r#""passwords":[2]"#));
    kelp.check("user add app --replace --role read", 2, "needs a password");
}
