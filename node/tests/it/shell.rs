//! `kelp shell`, on a terminal and with piped input.

use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::ExitStatusExt;

use kelp_test_kit::{Kelp, Run, Signal};

use crate::cluster::{TestCluster, assert_has, block_on, free_address};
use crate::terminal::{Terminal, program};

/// The editor turns bracketed paste on when it starts to read a line, and off when it has one.
const READS: &str = "\x1b[?2004h";
const HAS_READ: &str = "\x1b[?2004l";

const UP: &str = "\x1b[A";

struct User {
    cluster: TestCluster,
    kelp: Kelp,
}

impl User {
    fn of(node_count: u16) -> Self {
        let cluster = TestCluster::start(node_count);
        let kelp = cluster.kelp();
        Self { cluster, kelp }
    }

    fn shell(&self) -> Terminal {
        let mut shell = Terminal::start(self.kelp.command("shell"));
        shell.until(READS);
        shell
    }

    fn put(&self, key: &[u8], value: &[u8]) {
        let written = block_on(self.cluster.client(0).put(key, value));
        written.expect("executed");
    }
}

/// Types keys and Enter, and returns the output before the next prompt.
#[track_caller]
fn enter(shell: &mut Terminal, keys: &str) -> String {
    start(shell, keys);
    shell.until(READS)
}

#[track_caller]
fn start(shell: &mut Terminal, keys: &str) {
    shell.send(&format!("{keys}\r"));
    shell.until(HAS_READ);
    shell.until("\n");
}

/// Types keys and Tab, and waits for `shown`. Completion gives up on a slow machine and says so;
/// the user then presses Tab again.
#[track_caller]
fn complete(shell: &mut Terminal, keys: &str, shown: &str) {
    shell.send(&format!("{keys}\t"));
    while shell.until_any(&[shown, "(no keys: no answer"]).1 == 1 {
        shell.send("\t");
    }
}

#[test]
fn commands_run_in_the_chosen_database_and_mistakes_do_not_end_the_shell() {
    let user = User::of(1);
    let shell = &mut user.shell();
    assert_eq!(enter(shell, "put 'a b' zero"), "");
    for (line, message) in [
        ("pot a 1", "a similar subcommand exists: 'put'"),
        ("put 'a", "a quote is not closed"),
        ("get absent", "no key 'absent'"),
        (
            "restore",
            "`restore` does not run in the shell: it works on",
        ),
        ("-o json dev", "`dev` does not run in the shell"),
        (
            "put a -",
            "standard input, which holds the shell's commands",
        ),
        ("get a --user ann", "start another `kelp shell`"),
        ("use 256", "0 to 255"),
        ("help", "  scan      List keys and values in order\n"),
        ("help put", "kelp put greeting"),
        ("kelp get 'a b' -o json", r#""value":"zero""#),
    ] {
        assert_has(&enter(shell, line), message);
    }
    enter(shell, "use 200");
    shell.until("kelp[200]> ");
    assert_eq!(enter(shell, "scan"), "(0 keys)\n");
    assert_has(&enter(shell, "export"), "type `use 0` first");
    // Several lines at once, as a terminal without bracketed paste sends them.
    shell.send("batch\rput \"a b\" 1\rput c 2\rend\rincr c\r");
    shell.until("\n3\r\n");
    shell.until(READS);
    let pasted = "\x1b[200~txn\rif c = 3\rthen get \"a b\"\rend\rdel 'a b'\rscan\x1b[201~";
    assert_eq!(
        enter(shell, pasted),
        "a b\t1\nKEY  VALUE\nc    3\n(1 key)\n"
    );
    enter(shell, "use 0");
    assert_eq!(
        enter(shell, "scan"),
        "KEY    VALUE\n\"a b\"  zero\n(1 key)\n"
    );
}

#[test]
fn stored_control_sequences_never_reach_the_terminal() {
    let user = User::of(1);
    let hostile = "\x1b]0;title\x07\u{9b}2J\u{202e}";
    user.put(hostile.as_bytes(), hostile.as_bytes());
    user.put(b"k", hostile.as_bytes());
    let shell = &mut user.shell();
    for line in [
        "get k",
        "get k -o raw",
        "get k -o json",
        "scan",
        "scan -o raw",
        "export",
        "watch k --after 0 --count 1",
        r"get \x1b]0;title\xc2\x9b",
    ] {
        let shown = enter(shell, line);
        assert_has(&shown, "]0;title");
        assert!(
            !shown.contains(['\x1b', '\x07', '\u{9b}', '\u{202e}']),
            "{shown:?}"
        );
    }
    // A script gets the bytes.
    assert_eq!(
        user.kelp.run_with_input("shell", b"get k -o raw").output,
        hostile
    );
}

#[test]
fn tab_completes_commands_flags_and_keys_that_read_back_the_same() {
    let user = User::of(1);
    user.put(b"odd \"key\"\x1b\0\xff one", b"first");
    user.put(b"odd \"key\"\x1b\0\xff two", b"second");
    user.put(b"-x", b"dashed");
    let lines = (0..150).map(|number| format!("put user:{number:03} v\n"));
    let batch = format!("batch\n{}end\n", lines.collect::<String>());
    assert_eq!(
        user.kelp.run_with_input("shell", batch.as_bytes()).code,
        Some(0)
    );
    let shell = &mut user.shell();

    shell.send("ge\t");
    complete(shell, "o", r#"get "odd \"key\"\x1b\x00\xff "#);
    complete(shell, "t", r#"\xff two" "#);
    assert_eq!(enter(shell, ""), "second\n");
    complete(shell, "get \"-", "get -- -x ");
    assert_eq!(enter(shell, ""), "dashed\n");
    complete(shell, "scan --pre\t", "user:");
    complete(shell, "u", "--prefix user:");
    complete(shell, "", "(more)");
    assert_has(&enter(shell, ""), "user:099  v\n(the first 100 keys;");

    enter(shell, "use 1");
    enter(shell, "put other here");
    complete(shell, "get o", "get other ");
}

#[test]
fn without_a_cluster_completion_says_why_and_ctrl_c_cancels_a_command() {
    let (kelp, address) = (program(), free_address());
    let line = format!("shell --timeout 100ms --endpoints {address}");
    assert_eq!(kelp.run_with_input(&line, b"get a\n").code, Some(3));
    let mut shell = Terminal::start(kelp.command(&line));
    assert_has(&shell.until(READS), "is a node running");
    shell.send("get a\t");
    shell.until("(no keys: ");
    shell.press_ctrl_c();
    shell.until(READS);

    // A node that accepts connections and never answers.
    let hung = std::net::TcpListener::bind(address).unwrap();
    start(&mut shell, "put a 1 --timeout 1h");
    let _connection = hung.accept().unwrap();
    shell.press_ctrl_c();
    assert_has(
        &shell.until(READS),
        "interrupted; a change that was already",
    );
    shell.send("get a\t");
    shell.until("(no keys: ");
}

#[test]
fn ctrl_c_cancels_a_line_a_block_and_a_watch_and_only_ctrl_d_or_sigterm_ends_the_shell() {
    let user = User::of(1);
    user.put(b"k", b"1");
    let mut shell = user.shell();
    shell.send("del k");
    shell.press_ctrl_c();
    shell.until(READS);
    enter(&mut shell, "batch");
    enter(&mut shell, "del k");
    shell.press_ctrl_c();
    assert_has(&shell.until(READS), "cancelled; nothing was executed");
    for (line, running, message) in [
        ("watch k --after 0", "put\tk\t1", "interrupted"),
        ("top --every 200ms", "NODE", "interrupted"),
        ("user add ann --ask-password", "new password: ", "cancelled"),
    ] {
        start(&mut shell, line);
        shell.until(running);
        shell.press_ctrl_c();
        assert_has(&shell.until(READS), message);
        assert_eq!(enter(&mut shell, "get k"), "1\n");
    }
    shell.signal(Signal::TERM);
    assert_eq!(shell.end().0.signal(), Some(Signal::TERM.as_raw()));

    let mut shell = user.shell();
    enter(&mut shell, "get absent");
    shell.send("\x04");
    assert_eq!(shell.end().0.code(), Some(0));
}

#[test]
fn the_password_is_asked_once_and_the_history_outlives_the_shell_without_one() {
    let user = User::of(1);
    let add = "user add ann --role write --new-password-file -";
    assert_eq!(user.kelp.run_with_input(add, b"hunter2").code, Some(0));
    let log_in = |password: &str| {
        let mut shell = Terminal::start(user.kelp.command("shell --user ann"));
        shell.until("password of ann: ");
        shell.send(&format!("{password}\r"));
        shell
    };
    assert_eq!(log_in("wrong").end().0.code(), Some(5));
    let mut shell = log_in("hunter2");
    assert!(!shell.until(READS).contains("hunter2"));
    assert_eq!(enter(&mut shell, "user whoami -o raw"), "ann\n");
    assert_eq!(enter(&mut shell, "incr n"), "1\n");
    for line in ["auth hunter2", "put password hunter2", " put a hunter2"] {
        enter(&mut shell, line);
    }
    assert_eq!(enter(&mut shell, UP), "2\n");
    enter(&mut shell, "hunter2");
    drop(shell);

    let path = user.kelp.path(".local/state/kelp/history");
    let saved = "# kelp shell history 1\nuser whoami -o raw\nincr n\n";
    assert_eq!(std::fs::read_to_string(&path).unwrap(), saved);
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(enter(&mut user.shell(), UP), "3\n");
    let mut unsaved = Terminal::start(user.kelp.command("shell --no-history"));
    unsaved.until(READS);
    assert_eq!(enter(&mut unsaved, &format!("{UP}get n")), "3\n");
    assert_eq!(std::fs::read_to_string(&path).unwrap(), saved);
}

#[test]
fn the_shell_continues_when_the_leader_that_it_was_given_is_killed() {
    let mut user = User::of(3);
    let leader = user.cluster.wait_for_leader();
    let endpoint = &user.cluster.nodes[leader].member.client;
    let mut shell = Terminal::start(user.kelp.command(&format!("shell --endpoints {endpoint}")));
    shell.until(READS);
    assert_eq!(enter(&mut shell, "incr counter"), "1\n");
    user.cluster.kill(leader);
    assert_eq!(enter(&mut shell, "get counter"), "1\n");
    assert_eq!(enter(&mut shell, "incr counter"), "2\n");
    complete(&mut shell, "get c", "get counter ");
}

#[test]
fn piped_lines_print_what_the_commands_print_and_return_the_highest_exit_code() {
    let user = User::of(1);
    let run = |line: &str, input: &str| user.kelp.run_with_input(line, input.as_bytes());
    let printed = |code, output: &str, messages: &str| Run {
        code: Some(code),
        output: output.into(),
        errors: messages.into(),
    };
    let script = "\u{feff}put a 1\r\n\r\n# note\r\nbatch\r\nput b 2\r\nend\r\nscan";
    assert_eq!(run("shell", script), printed(0, "a\t1\nb\t2\n", ""));
    let utf16 = "\u{feff}get a\r\n"
        .encode_utf16()
        .flat_map(u16::to_le_bytes);
    let utf16: Vec<_> = utf16.collect();
    assert_eq!(
        user.kelp.run_with_input("shell", &utf16),
        printed(0, "1\n", "")
    );

    let messages = "kelp: line 1: a quote is not closed\nkelp: line 2: no key 'x'\n";
    let script = "get 'a\nget x\nget a\nexit\nget b\n";
    assert_eq!(run("shell", script), printed(2, "1\n", messages));
    let Run { code, output, .. } = run("shell --stop-on-error", "get a\nget x\nget b\n");
    assert_eq!((code, &*output), (Some(1), "1\n"));
    assert_eq!(run("shell --database 1", "get a\n").code, Some(1));

    assert_eq!(run("shell", "SELECT 1\nget a\n").code, Some(1));
    let info = run("shell", "INFO keyspace\n");
    assert!(info.output.contains("leader"), "{info:?}");

    // Neither a block without its end nor a mistyped one writes anything.
    assert_eq!(run("shell", "batch\nput c 3\n").code, Some(2));
    assert_eq!(run("shell", "batch --wrong\nput c 3\nend\n").code, Some(2));
    // Nor do the lines after a mistyped choice of the database.
    for wrong in [
        "use 1 # test",
        "USE 1",
        "use 256",
        "select one",
        "exit 1",
        "usee 1",
        "bacth",
    ] {
        assert_eq!(run("shell", &format!("{wrong}\nput c 3\n")).code, Some(2));
    }
    assert_eq!(run("get c", "").code, Some(1));
    assert!(!user.kelp.path(".local").exists());
}

#[test]
fn a_line_in_the_form_of_a_redis_command_acts_as_on_the_redis_port() {
    let user = User::of(3);
    let run = |script: &str| user.kelp.run_with_input("shell", script.as_bytes());
    let keys = Vec::from_iter((10..35).map(|number| format!("key{number}")));
    user.kelp
        .succeeds(&format!("redis MSET {} v", keys.join(" v ")));

    let (mut cursor, mut pages) = ("0".to_owned(), Vec::new());
    while pages.is_empty() || cursor != "0" {
        let page = user
            .kelp
            .succeeds(&format!("redis SCAN {cursor} COUNT 10 -o json"));
        let found: Vec<String>;
        (cursor, found) = serde_json::from_str(&page).unwrap();
        pages.push(found);
    }
    assert_eq!(pages, Vec::from_iter(keys.chunks(10)));
    for (line, count) in [
        ("SCAN 0 COUNT 3", 3),
        ("scan 0 count 3", 3),
        ("scan 0", 10),
        ("scan -- 0", 25),
        ("scan key10 key12", 2),
    ] {
        assert_eq!(run(line).output.matches("key").count(), count, "{line}");
    }

    let script = "del key10 key11 none\nexpire key12 100\nexpire key12 50 GT\n";
    assert_eq!(run(script).output, "2\n1\n0\n");
}
