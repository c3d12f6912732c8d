//! The commands for users and logins, and every other command once authentication is on.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use kelp_client::{Client, ClientError, Executed, Login};
use kelp_test_kit::{DevCluster, Kelp, Run};
use serde_json::{Value, json};

use crate::driver::program;

/// No other text has this in it.
const PASSWORD: &str = "unmistakable password";

/// The flags of the built-in administrator.
const ADMIN: &str = "--certs c/certs/n1";

/// Runs commands in a folder that holds the cluster `c` of one node.
struct Operator {
    cluster: DevCluster,
    program: Kelp,
}

impl Operator {
    fn start() -> Self {
        let program = program();
        fs::write(program.path("chosen"), format!("{PASSWORD}\r\n")).expect("it is writable");
        Self {
            cluster: program.start_cluster(1),
            program,
        }
    }

    fn endpoint(&self) -> String {
        self.cluster.node(1).expect("it is listed").client
    }

    fn run_with(&self, line: &str, variables: &[(&str, &str)]) -> Run {
        let kelp = self
            .program
            .with_endpoints(&self.endpoint())
            .with_long_timeout();
        let kelp = kelp.with_variables(&[("KELP_LOGIN_FILE", "home/logins.json")]);
        let run = kelp.with_variables(variables).run(line);
        assert!(!run.text().contains(PASSWORD), "{line}");
        run
    }

    /// The output of a command that must succeed.
    #[track_caller]
    fn succeeds(&self, line: &str) -> String {
        let run = self.run_with(line, &[]);
        assert_eq!(run.code, Some(0), "kelp {line}: {}", run.errors);
        run.output
    }

    #[track_caller]
    fn fails(&self, line: &str, code: i32, message: &str) {
        let run = self.run_with(line, &[]);
        assert_eq!(run.code, Some(code), "kelp {line}: {}", run.errors);
        assert!(run.errors.contains(message), "kelp {line}: {}", run.errors);
    }

    /// Adds a user with a generated password, and returns the flags that log it in.
    fn add(&self, name: &str, rights: &str) -> String {
        let password = self.succeeds(&format!("{ADMIN} user add {name} {rights}"));
        fs::write(self.program.path(name), password).expect("it is writable");
        format!("--user {name} --password-file {name}")
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.succeeds(&format!("{line} -o json"))).expect("it is JSON")
    }
}

#[test]
fn users_are_added_changed_and_removed() {
    let kelp = Operator::start();
    kelp.fails("auth status", 1, "");
    kelp.fails("auth enable", 5, "no user with @admin");
    kelp.succeeds("user add ann --role admin --new-password-file chosen");
    kelp.fails("user add ann", 1, "exists");
    kelp.fails("user add bob --rules +nothing", 2, "rule '+nothing'");
    kelp.succeeds("auth enable");
    kelp.fails("get k", 5, "login refused");

    let app = kelp.add("app", "--role write --prefix a*: --single-key k");
    let expected = json!({"name": "app", "on": true, "nopass": false, "passwords": [1],
        "certificates": [], "keys": [r"~a\*:*", "~k"], "commands": "+@all -@metrics",
        "channels": [r"&a\*:*"]});
    assert_eq!(kelp.json(&format!("{app} user whoami")), expected);
    assert_eq!(kelp.json(&format!("{ADMIN} user list"))[2], expected);
    kelp.succeeds(&format!("{app} put a*:1 v"));
    kelp.fails(&format!("{app} put ab:1 v"), 5, "'ab:1' key");

    let ann = "--user ann --password-file chosen";
    kelp.succeeds(&format!("{ann} user set app --role read"));
    kelp.fails(&format!("{app} put k v"), 5, "'set' command");
    kelp.succeeds(&format!(
        "{ann} user passwd app --keep-old --new-password-file chosen"
    ));
    kelp.succeeds(&format!("{app} get a*:1"));
    kelp.succeeds(&format!("{ann} user passwd app --remove 1"));
    kelp.fails(&format!("{app} get a*:1"), 5, "login refused");
    let variables = [("KELP_USER", "app"), ("KELP_PASSWORD", PASSWORD)];
    assert_eq!(kelp.run_with("get a*:1", &variables).output, "v\n");
    kelp.succeeds(&format!("{ann} user set app --off"));
    assert_eq!(kelp.run_with("get a*:1", &variables).code, Some(5));
    kelp.succeeds(&format!("{ann} user remove app"));
    kelp.fails(&format!("{ann} user remove app"), 1, "no user is named");
    kelp.fails(&format!("{ann} user show app"), 1, "no user is named");

    let last = kelp.json(&format!("{ann} audit --last 1"));
    assert_eq!(last["user"], "ann");
    assert_eq!(last["command"], "delete user app");
    // The reply arrives although the change closes the connection.
    assert_eq!(
        kelp.succeeds(&format!("{ann} user passwd ann -o raw"))
            .len(),
        64
    );
    kelp.succeeds(&format!("{ADMIN} auth disable"));
    kelp.succeeds("put k v");
}

#[test]
fn each_command_works_with_its_role_and_names_a_missing_right() {
    let kelp = Operator::start();
    kelp.succeeds(&format!("{ADMIN} auth enable"));
    fs::write(kelp.program.path("in.tsv"), "a:1\tv\n").unwrap();
    let nobody = kelp.add("nobody", "");
    let [write, read, metrics, operate, backup] = [
        ("write", "--role write --prefix a:"),
        ("read", "--role read"),
        ("metrics", "--role metrics"),
        ("operate", "--role operate"),
        ("saver", "--role operate,read"),
    ]
    .map(|(name, rights)| kelp.add(name, rights));
    let bench = "bench --prefix a: --keys 5 --operations 5 --clients 1 --watchers 1 --load";
    for (line, allowed, refused, advice) in [
        ("import in.tsv", &write, &read, "'set' command"),
        (bench, &write, &read, "'set' command"),
        ("export out.jsonl", &read, &write, "all keys"),
        ("scan --prefix a:", &write, &nobody, "'kelp.scan'"),
        (
            "watch --prefix a: --after 0 --count 1",
            &read,
            &nobody,
            "'kelp.watch'",
        ),
        ("status", &metrics, &write, "role metrics or operate"),
        ("member list", &operate, &read, "role metrics or operate"),
        ("leader show", &operate, &read, "role metrics or operate"),
        ("leader move 1", &operate, &metrics, "role operate"),
        (
            "top --every 200ms --times 1",
            &metrics,
            &operate,
            "role metrics",
        ),
        ("slowlog", &metrics, &operate, "role metrics"),
        ("doctor --out report", &metrics, &operate, "role metrics"),
        ("backup saved", &backup, &operate, "roles operate and read"),
        ("audit", &ADMIN.to_owned(), &operate, "role admin"),
        ("user list", &ADMIN.to_owned(), &write, "role admin"),
    ] {
        kelp.fails(&format!("{refused} {line}"), 5, advice);
        kelp.fails(
            &format!("--user read --password-file write {line}"),
            5,
            "login refused",
        );
        kelp.succeeds(&format!("{allowed} {line}"));
    }
    let http = kelp.cluster.node(1).unwrap().http;
    let health = kelp.succeeds(&format!("health --dir c/n1/data {ADMIN} --http {http}"));
    assert!(health.lines().count() > 1, "{health}");
}

#[test]
fn a_saved_login_is_private_and_bound_to_its_endpoints() {
    let kelp = Operator::start();
    let app = kelp.add("app", "--role write");
    kelp.succeeds(&format!("{ADMIN} auth enable"));
    kelp.fails("login --user app", 2, "needs a password");
    kelp.fails(
        "login --user app --password-file chosen",
        5,
        "login refused",
    );
    kelp.succeeds(&format!("login {app} --ca c/certs/ca.crt"));
    assert_eq!(kelp.succeeds("user whoami -o raw"), "app\n");
    assert_eq!(
        kelp.succeeds(&format!("{ADMIN} user whoami -o raw")),
        "admin\n"
    );
    let other_name = kelp.endpoint().replace("127.0.0.1", "localhost");
    kelp.fails(
        &format!("put k v --endpoints {other_name}"),
        5,
        "login refused",
    );
    let more = format!("put k v --endpoints {},{other_name}", kelp.endpoint());
    kelp.fails(&more, 5, "not saved for localhost");

    let file = kelp.program.path("home/logins.json");
    let saved = fs::read_to_string(&file).unwrap();
    let cluster = kelp.json(&format!("{ADMIN} status"))["cluster_id"].clone();
    fs::write(
        &file,
        saved.replace(cluster.as_str().unwrap(), &"1".repeat(32)),
    )
    .unwrap();
    kelp.fails("put k v", 5, "kelp logout");
    fs::write(&file, saved).unwrap();
    assert_eq!(
        fs::metadata(&file).unwrap().permissions().mode() & 0o777,
        0o600
    );
    fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).unwrap();
    kelp.fails("put k v", 2, "chmod 600");
    fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
    kelp.succeeds("logout");
    kelp.fails("logout", 1, "no login is saved");
    kelp.fails("put k v", 5, "login refused");
}

#[test]
fn no_password_is_in_a_log_a_report_or_a_backup() {
    let kelp = Operator::start();
    let ann = "--user ann --password-file chosen";
    kelp.succeeds("user add ann --role admin --new-password-file chosen");
    let generated = kelp.succeeds("user add app --role write -o raw");
    kelp.succeeds("auth enable");
    kelp.fails("--user app --password-file chosen get k", 5, "refused");
    let swapped = [("KELP_USER", PASSWORD), ("KELP_PASSWORD", "ann")];
    assert_eq!(kelp.run_with("get k", &swapped).code, Some(5));
    kelp.fails(
        &format!("{ann} user add ann --new-password-file chosen"),
        1,
        "exists",
    );
    kelp.succeeds(&format!("{ann} doctor --out c/report"));
    kelp.succeeds(&format!("{ann} backup c/saved"));
    let audit = kelp.succeeds(&format!("{ann} audit")) + &kelp.succeeds(&format!("{ann} slowlog"));
    assert!(audit.contains("set user app") && !audit.contains(&generated));
    let mut paths = vec![kelp.program.path("c")];
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(
                fs::read_dir(&path)
                    .unwrap()
                    .map(|entry| entry.unwrap().path()),
            );
        } else if !path.ends_with("RESERVE")
            && let Ok(bytes) = fs::read(&path)
        {
            let text = String::from_utf8_lossy(&bytes);
            assert!(
                !text.contains(PASSWORD) && !text.contains(&generated),
                "{}",
                path.display()
            );
        }
    }
}

#[test]
fn a_development_cluster_resumes_and_grows_with_authentication_on() {
    let kelp = Operator::start();
    kelp.succeeds(&format!("{ADMIN} auth enable"));
    let Operator { cluster, program } = kelp;
    cluster.stop().unwrap();
    let cluster = program.start_cluster(1);
    let kelp = Operator { cluster, program };
    kelp.fails("status", 5, "login refused");
    kelp.succeeds("dev node add --dir c");
    assert_eq!(kelp.cluster.nodes().unwrap().len(), 2);
}

#[test]
fn a_restore_keeps_the_users_unless_it_is_asked_not_to() {
    let old = Operator::start();
    old.succeeds("user add ann --role admin --new-password-file chosen");
    old.succeeds("put k v");
    old.succeeds("auth enable");
    old.succeeds(&format!("{ADMIN} backup saved"));
    let saved = old.program.path("saved");
    let mut new = Operator::start();
    for (flag, codes) in [("", [0, 5]), ("--without-users", [5, 0])] {
        let line = format!("restore {} --dir restored {ADMIN} {flag}", saved.display());
        new.succeeds(&line);
        let Operator { cluster, program } = new;
        let data = cluster.node(1).unwrap().data_dir;
        cluster.stop().unwrap();
        fs::remove_dir_all(&data).unwrap();
        fs::rename(program.path("restored"), data).unwrap();
        let cluster = program.start_cluster(1);
        new = Operator { cluster, program };
        let lines = ["--user ann --password-file chosen get k", "get k"];
        assert_eq!(
            lines.map(|line| new.run_with(line, &[]).code),
            codes.map(Some)
        );
    }
}

#[tokio::test]
async fn a_client_follows_the_changes_of_its_user() {
    let kelp = Operator::start();
    let add = format!("{ADMIN} user add app --role write --new-password-file chosen");
    kelp.succeeds(&add);
    let login = Login {
        user: "app".to_owned(),
        password: PASSWORD.to_owned(),
    };
    let client = Client::builder().endpoints([kelp.endpoint()]).login(login);
    let client = client
        .timeout(std::time::Duration::from_mins(1))
        .build()
        .unwrap();
    client.put("k", "1").await.unwrap();
    kelp.succeeds("user remove app");
    let error = client.get("k").await.unwrap_err();
    assert!(matches!(error, ClientError::Refused { .. }), "{error}");
    assert_eq!(
        client.put("k", "2").await.unwrap_err().executed(),
        Executed::No
    );
    // The new user of that name cannot use the session of the old one.
    kelp.succeeds(&add);
    client.put("k", "3").await.unwrap();
    assert_eq!(kelp.succeeds("get k"), "3\n");
}
