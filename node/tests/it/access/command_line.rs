//! What `kelp` says about a wrong password, and the users that its flags create.
#![expect(clippy::disallowed_methods, reason = "what an operator does")]

use std::process::Command;

use tempfile::TempDir;

use super::*;

/// Runs `kelp` in a folder of its own, against one node.
struct Operator {
    cluster: TestCluster,
    folder: TempDir,
}

impl Operator {
    fn start() -> Self {
        Self {
            cluster: start_with_logins(1),
            folder: tempfile::tempdir().unwrap(),
        }
    }

    /// The exit code, and the output followed by the messages.
    fn run(&self, line: &str, variables: &[(&str, &str)]) -> (Option<i32>, String) {
        let output = Command::new(env!("CARGO_BIN_EXE_kelp"))
            .args(line.split(' '))
            .current_dir(&self.folder)
            .env("KELP_ENDPOINTS", &self.cluster.nodes[0].member.client)
            .env("KELP_TIMEOUT", "60s")
            .env("KELP_LOGIN_FILE", "logins.json")
            .envs(variables.iter().copied())
            .output()
            .unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat());
        (output.status.code(), text.unwrap())
    }

    fn check(&self, line: &str, code: i32, part: &str) {
        let (found, text) = self.run(line, &[]);
        assert!(found == Some(code) && text.contains(part), "{line}: {text}");
    }

    /// Adds a user, and saves its password in a file of its name.
    fn add(&self, name: &str, rights: &str) {
        let (code, password) = self.run(&format!("user add {name} {rights} -o raw"), &[]);
        assert_eq!(code, Some(0), "{password}");
        std::fs::write(self.folder.path().join(name), password).unwrap();
    }
}

#[test]
fn a_wrong_password_is_called_wrong_with_its_origin() {
    let kelp = Operator::start();
    kelp.add("app", "--role write");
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
        let (code, text) = kelp.run(&format!("get k {flags}"), variables);
        assert_eq!(code, Some(5), "{text}");
        assert!(text.contains(wrong) && text.contains(origin), "{text}");
    }
}

#[test]
fn the_role_backup_takes_backups_and_does_nothing_else() {
    let kelp = Operator::start();
    kelp.add("saver", "--role backup");
    let saver = "--user saver --password-file saver";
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
    let kelp = Operator::start();
    kelp.add("shop", "--role write --database 1,2 --channel shop:*");
    let limits = r#""channels":["&shop:*"],"databases":"db=1,2""#;
    kelp.check("user show shop -o json", 0, limits);
    let put = "put k v --user shop --password-file shop";
    kelp.check(put, 5, "no permissions to access database 0");
    kelp.check("user set shop --role write", 0, "");
    kelp.check(put, 0, "");
}
