//! The console of a real `kelp dev`, with its nodes as child processes.

use kelp_command::ProcessIdentity;
use kelp_test_kit::{DevCluster, Kelp, Signal};

use super::keys::steady;
use super::*;
use crate::terminal::program;

/// A running `kelp dev`.
struct Dev {
    cluster: DevCluster,
    /// Of the console.
    address: String,
    kelp: Kelp,
}

impl Dev {
    fn start(kelp: Kelp, nodes: u16) -> Self {
        let cluster = kelp.start_cluster(nodes);
        let line = cluster.next_line().expect("it names the console");
        let address = line.strip_prefix("console http://").expect("a URL");
        assert_eq!(
            cluster.file().expect("it exists")["console"],
            format!("http://{address}")
        );
        Self {
            cluster,
            address: address.to_owned(),
            kelp,
        }
    }

    /// Runs a command that must succeed.
    fn run(&self, line: &str) {
        let endpoint = self.cluster.node(1).expect("it is listed").client;
        self.kelp
            .with_endpoints(&endpoint)
            .with_long_timeout()
            .succeeds(line);
    }

    /// Sends a request such as `GET dev`. Repeats one that a loaded machine leaves unexecuted.
    fn send_as(&self, headers: &str, request: &str, body: &str) -> Response {
        eventually(|| {
            let answer = self.send_once(headers, request, body);
            (answer.status != 503).then_some(answer)
        })
    }

    fn send_once(&self, headers: &str, request: &str, body: &str) -> Response {
        let request = if request.contains(" /") {
            request.to_owned()
        } else {
            request.replacen(' ', " /api/v1/", 1)
        };
        let answer = Http::open(&self.address).send(&request, headers, body);
        // A connection that is kept could be cut during a later change.
        assert!(answer.head.contains("connection: close\r\n"), "{request}");
        answer
    }

    fn done(&self, request: &str) -> Value {
        let answer = self.send_as(PAGE, request, "");
        assert_eq!(answer.status, 200, "{request} {answer:?}");
        answer.json()
    }

    /// The cluster, once `holds` is true of it.
    fn shows(&self, holds: impl Fn(&Value) -> bool) -> Value {
        eventually(|| Some(self.done("GET cluster?series=")).filter(&holds))
    }

    /// The leader, once ten more test writes are acknowledged.
    fn writes_continue(&self) -> Value {
        let count = |answer: &Value| answer["dev"]["test_writes"]["acknowledged"].as_u64();
        let before = count(&self.shows(|_| true)).expect("the writes run");
        let has_leader = |answer: &Value| answer["status"]["leader"].is_u64();
        let shown = self.shows(|answer| count(answer) >= Some(before + 10) && has_leader(answer));
        shown["status"]["leader"].clone()
    }

    /// Presses Ctrl-C, and checks that all nodes have ended.
    fn interrupt(mut self) -> Kelp {
        let nodes = self.cluster.nodes().expect("they are listed");
        let status = self.cluster.end(Signal::INT).expect("it is our child");
        assert_eq!(status.code(), Some(130));
        for pid in nodes.iter().filter_map(|node| node.pid) {
            assert_eq!(ProcessIdentity::of(pid).expect("there is /proc"), None);
        }
        assert_eq!(self.cluster.file().expect("it exists").get("console"), None);
        self.kelp
    }
}

#[test]
fn no_write_is_lost_when_leaders_are_killed_and_halted_unless_the_counter_falls() {
    let dev = Dev::start(program(), 3);
    dev.done("POST dev/test-writes/start");
    for (fault, cure) in [("kill", "start"), ("halt", "resume")] {
        let leader = dev.writes_continue();
        dev.done(&format!("POST dev/nodes/{leader}/{fault}"));
        dev.writes_continue();
        dev.shows(|answer| answer["node"] != leader && answer["health"] == "degraded");
        dev.done(&format!("POST dev/nodes/{leader}/{cure}"));
        dev.shows(|answer| answer["health"] == "healthy");
    }
    let writes = dev.done("POST dev/test-writes/stop")["test_writes"].take();
    assert_eq!(writes["verdict"], "none_lost", "{writes}");
    assert!(writes["counter"].as_u64() >= writes["acknowledged"].as_u64());

    dev.done("POST dev/test-writes/start");
    dev.writes_continue();
    dev.run("del kelp-dev/test-writes");
    let writes = dev.done("POST dev/test-writes/stop")["test_writes"].take();
    assert_eq!(writes["verdict"], "lost", "{writes}");

    // The supervisor does not know of this signal.
    let serving = dev.shows(|_| true)["node"].take();
    let id = u16::try_from(serving.as_u64().unwrap()).unwrap();
    dev.cluster.node(id).unwrap().signal(Signal::STOP).unwrap();
    dev.shows(|answer| answer["node"] != serving);
    dev.interrupt();
}

#[test]
fn the_buttons_work_without_a_node_and_a_taken_port_stops_nothing() {
    let dev = Dev::start(program(), 1);
    let foreign = format!("{PAGE}\nOrigin: http://other.example");
    for (request, headers, outcome) in [
        ("GET /", PAGE, "200"),
        ("GET /", "Host: other.example", "403 foreign_host"),
        ("POST dev/nodes/1/kill", &foreign, "403 foreign_origin"),
        (
            "POST dev/nodes/1/kill",
            "Host: localhost",
            "403 missing_header",
        ),
        ("GET dev/nodes/1/kill", PAGE, "405 wrong_method"),
        ("POST dev/nodes/1/adopt", PAGE, "404 not_found"),
        ("POST dev/nodes/7/kill", PAGE, "409 conflict"),
        ("POST dev/nodes/1/start", PAGE, "409 conflict"),
        ("POST dev/test-writes/stop", PAGE, "409 conflict"),
        ("GET cluster?since=1", PAGE, "400 bad_request"),
        ("GET key?key=a", PAGE, "404 no_such_key"),
        ("GET /metrics", PAGE, "404 not_found"),
    ] {
        let answer = dev.send_as(headers, request, "");
        assert_eq!(answer.outcome(), outcome, "{request} {answer:?}");
        assert!(answer.header("content-security-policy").is_some());
    }
    for (request, allowed) in [("GET dev/nodes", "POST"), ("POST keys", "GET, HEAD")] {
        let answer = dev.send_as(PAGE, request, "");
        assert_eq!(
            (answer.status, answer.header("allow")),
            (405, Some(allowed))
        );
    }
    dev.send_as(PAGE, "PUT key?key=a", r#"{"value":"v","absent":true}"#);
    dev.done("POST dev/test-writes/start");
    dev.done("POST dev/test-writes/stop");
    let mut text = String::new();
    for action in ["halt", "resume", "restart", "stop"] {
        let state = dev.done(&format!("POST dev/nodes/1/{action}"));
        writeln!(text, "{action} {}", state["nodes"]).expect("a string takes it");
    }
    let down = dev.send_once(PAGE, "GET cluster", "");
    write!(text, "{} {}", down.status, down.body).expect("a string takes it");
    let numbers = [
        "pid",
        "at_ms",
        "acknowledged",
        "unknown",
        "refused",
        "counter",
        "pause_ms",
    ];
    let numbers = numbers.map(|field| format!("{field}\":"));
    let text = steady(&text, &numbers.each_ref().map(String::as_str));
    let text = steady(&text, &["\"dev-"]);
    kelp_server::golden::check("http_dev.txt", text.as_bytes());

    dev.done("POST dev/nodes/1/start");
    let file = dev.send_as(PAGE, "GET key/download?key=a", "");
    assert_eq!(
        file.header("content-disposition"),
        Some("attachment; filename=\"a.bin\"")
    );
    for action in ["halt", "resume", "halt"] {
        dev.run(&format!("dev node {action} 1 --dir c"));
    }
    assert_eq!(dev.done("GET dev")["nodes"][0]["state"], "halted");

    let address = dev.address.clone();
    let kelp = dev.interrupt();
    let _taken = std::net::TcpListener::bind(&address);
    let dev = Dev::start(kelp, 1);
    assert_ne!(dev.address, address);
    assert_eq!(dev.done("POST dev/nodes")["nodes"][1]["state"], "running");
    dev.shows(|answer| answer["status"]["nodes"][1]["state"] == "up");
    dev.interrupt();
}

#[test]
fn with_authentication_the_buttons_and_test_writes_need_their_rights() {
    let dev = Dev::start(program(), 1);
    std::fs::write(dev.kelp.path("password"), PASSWORD).expect("it is writable");
    let admin = |line: &str| dev.run(&format!("--certs c/certs/n1 {line}"));
    for (user, rights) in [
        ("o", "operate"),
        ("w", "write"),
        ("p", "write --prefix other/"),
    ] {
        admin(&format!(
            "user add {user} --role {rights} --new-password-file password"
        ));
    }
    let log_in = |user, password| {
        let body = json!({"user": user, "password": password});
        dev.send_as(PAGE, "POST login", &body.to_string())
    };
    assert_eq!(log_in("nobody", PASSWORD).outcome(), "401 wrong_login");
    admin("auth enable");
    assert_eq!(log_in("o", "wrong").outcome(), "401 wrong_login");
    let (operator, writer) = (log_in("o", PASSWORD).session(), basic("w"));
    for (headers, request, outcome) in [
        (PAGE, "GET cluster", "401 login_required"),
        (PAGE, "GET dev", "401 login_required"),
        (PAGE, "POST dev/nodes", "401 login_required"),
        (PAGE, "POST dev/nodes/1/kill", "401 login_required"),
        (PAGE, "POST dev/test-writes/start", "401 login_required"),
        (&writer, "POST dev/nodes", "403 denied"),
        (&writer, "POST dev/nodes/1/kill", "403 denied"),
        (&operator, "GET keys", "403 denied"),
        (&operator, "POST dev/test-writes/start", "403 denied"),
        (&basic("p"), "POST dev/test-writes/start", "403 denied"),
        (&writer, "POST dev/test-writes/start", "200"),
        (&operator, "POST dev/test-writes/stop", "403 denied"),
        (&writer, "POST dev/test-writes/stop", "200"),
        (&operator, "POST dev/nodes/1/kill", "200"),
    ] {
        let answer = dev.send_as(headers, request, "");
        assert_eq!(answer.outcome(), outcome, "{request} {answer:?}");
    }
    for headers in [PAGE, &writer] {
        let answer = dev.send_once(headers, "POST dev/nodes/1/start", "");
        assert_eq!(answer.outcome(), "503 unavailable");
    }
    assert_eq!(
        dev.send_once(PAGE, "GET cluster", "").json().get("dev"),
        None
    );
    let send = |request| dev.send_as(&operator, request, "");
    assert_eq!(send("POST dev/nodes/1/start").status, 200);
    assert_eq!(send("GET cluster").json()["caller"]["session"], true);
    assert_eq!(send("POST logout").status, 200);
    assert_eq!(send("GET cluster").outcome(), "401 login_required");
    dev.interrupt();
}
