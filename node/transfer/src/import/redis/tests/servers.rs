//! Addresses, and imports from a scripted source on a loopback port.
#![expect(
    clippy::disallowed_methods,
    reason = "the source is a real socket with its own threads"
)]

use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};

use super::*;

const START_OFFSET: usize = 1_000;

/// A source with the data of `SNAPSHOT`, which has since executed `stream`.
struct Script {
    data: Memory,
    stream: Bytes,
    /// The reply to the first PSYNC. The connection is closed at the ACK that follows.
    first: Vec<u8>,
    has_backlog: bool,
    /// Starts of commands, each with the reply that replaces that of `data`.
    replies: Vec<(&'static str, Reply)>,
}

impl Script {
    fn new(head: &str, mark: &str) -> Self {
        let stream = log("ping; multi; incr integer; select 1; set k v px 9000; exec");
        let head = format!("\n+FULLRESYNC id {START_OFFSET}\r\n\n\n{head}\r\n");
        Self {
            data: Memory::of(&[SNAPSHOT, &stream].concat()),
            first: [head.as_bytes(), SNAPSHOT, mark.as_bytes(), &stream[..70]].concat(),
            stream,
            has_backlog: true,
            replies: Vec::new(),
        }
    }

    fn serve(&self, mut socket: &TcpStream) -> io::Result<()> {
        socket.set_nodelay(true)?;
        let (mut input, mut data) = (BufReader::new(socket), self.data.clone());
        let (mut database, mut is_first) = (0, false);
        loop {
            while input.fill_buf()?.starts_with(b"\n") {
                input.consume(1);
            }
            let command = resp::read_command(&mut input)?;
            let words: Vec<_> = command
                .iter()
                .map(|word| str::from_utf8(word).unwrap())
                .collect();
            let encoded = |reply: Reply| reply.encode(RespVersion::V2).to_vec();
            let line = words.join(" ");
            if let Some((_, reply)) = self
                .replies
                .iter()
                .find(|(start, _)| line.starts_with(start))
            {
                socket.write_all(&encoded(reply.clone()))?;
                continue;
            }
            socket.write_all(&match words[..] {
                ["REPLCONF", "ACK", _] if is_first => return Ok(()),
                ["REPLCONF", "ACK", _] => continue,
                ["REPLCONF", ..] | ["AUTH", "user", "p@ss"] => encoded(Reply::ok()),
                ["AUTH", ..] => format!("-ERR {words:?}\r\n").into(),
                ["SELECT", number] => {
                    database = number.parse().unwrap();
                    encoded(Reply::ok())
                }
                ["PSYNC", "id", next] if self.has_backlog => [
                    b"+CONTINUE\r\n",
                    &self.stream[next.parse::<usize>().unwrap() - START_OFFSET - 1..],
                ]
                .concat(),
                ["PSYNC", ..] => {
                    is_first = true;
                    self.first.clone()
                }
                ["INFO", "replication"] => encoded(Reply::bulk(format!(
                    "master_repl_offset:{}",
                    START_OFFSET + self.stream.len()
                ))),
                _ => encoded(data.call(database, command.clone()).unwrap()),
            })?;
        }
    }

    fn import(&self, address: &str, options: RedisOptions) -> (Result<Exit>, Memory) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (endpoint, is_done) = (listener.local_addr().unwrap(), AtomicBool::new(false));
        let address = address.replace("HOST", &endpoint.to_string());
        let address = parse(&address).unwrap().unwrap();
        std::thread::scope(|scope| {
            let importing = scope.spawn(|| {
                let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
                    let (mut copy, is_following) = (Memory::default(), AtomicBool::new(false));
                    let (result, _) = copy
                        .with(|importer| live::import(importer, &address, options, &is_following));
                    (result, copy)
                }));
                is_done.store(true, Ordering::SeqCst);
                TcpStream::connect(endpoint).unwrap();
                result.unwrap()
            });
            let sockets = listener.incoming();
            for socket in sockets.take_while(|_| !is_done.load(Ordering::SeqCst)) {
                scope.spawn(|| self.serve(&socket?));
            }
            importing.join().unwrap()
        })
    }

    fn assert_is_copied(&mut self) {
        let (result, mut copy) = self.import("redis://user:p%40ss@HOST", RedisOptions::default());
        assert_eq!(result, Ok(Exit::Done));
        assert_eq!(copy.differences_from(&mut self.data), [""; 0]);
        let (result, mut copy) = self.import("redis://HOST/1", RedisOptions::default());
        assert_eq!(result, Ok(Exit::Done));
        assert_eq!(copy.query(0, "keys *"), "");
        assert_eq!(copy.query(1, "pttl k"), ":9000");
    }
}

fn parse(text: &str) -> Result<Option<Address>> {
    Address::parse(text, &SourceTls::default(), &|_| None)
}

#[test]
fn a_replica_continues_within_a_transaction_after_a_broken_connection() {
    let mark = "m".repeat(40);
    Script::new(&format!("$EOF:{mark}"), &mark).assert_is_copied();
    Script::new(&format!("${}", SNAPSHOT.len()), "").assert_is_copied();
}

#[test]
fn a_lost_stream_is_a_failure_that_leaves_true_ttls() {
    let script = Script {
        has_backlog: false,
        ..Script::new("$EOF:m", "m")
    };
    let (result, mut copy) = script.import("redis://HOST", RedisOptions::default());
    assert_eq!(result.unwrap_err().exit, Exit::Unavailable);
    let found = copy.query(0, "pexpiretime compressed; get integer");
    assert_eq!(found, ":4000000000000 -70000");
}

#[test]
fn a_refused_psync_leads_to_a_scan_unless_the_import_must_follow() {
    let mut script = Script {
        first: b"-NOPERM\r\n".into(),
        ..Script::new("", "")
    };
    script.assert_is_copied();
    let follow = RedisOptions {
        follow: true,
        ..RedisOptions::default()
    };
    let (result, _) = script.import("redis://HOST", follow);
    assert_eq!(result.unwrap_err().exit, Exit::Refused);
}

#[test]
fn a_scan_copies_what_the_source_can_dump() {
    let scan = |replies: &[(&'static str, Reply)]| {
        let script = Script {
            replies: replies.to_vec(),
            ..Script::new("", "")
        };
        let options = RedisOptions {
            scan: true,
            ..RedisOptions::default()
        };
        let (result, mut copy) = script.import("redis://HOST", options);
        (
            result.unwrap_or_else(|failure| failure.exit),
            copy.query(0, "exists stream; exists text"),
        )
    };
    let error = |text: &'static str| Reply::Error(text.into());
    let no_dump = ("FUNCTION DUMP", error("ERR no such subcommand"));
    let keydb = kelp_redis::rdb::seal(b"\x02\x03\x01a\x01b\x013\xFA\x0Bmvcc-tstamp\x010".to_vec());
    // The string "a\0\xFF" as a compressed bitmap.
    let bitmap = recent::payload(
        b"\x21\x03\x23\x01\0\0\0\0\0\0\0\0\0\0\0\x3B\x30\0\0\x01\0\0\x0A\0\x03\0\x01\0\x01\0\x07\0\0\0\x10\0\x07\0",
    );
    let as_bitmap = [
        ("TYPE text", Reply::Simple("bitmap".into())),
        ("GETRANGE text", error("WRONGTYPE")),
        ("DUMP text", Reply::Bulk(bitmap)),
    ];
    for (replies, exit, found) in [
        (&[no_dump.clone()][..], Exit::Done, ":1 :1"),
        (
            &[no_dump, ("FUNCTION LIST", Reply::bulks(["l".into()]))],
            Exit::Negative,
            ":1 :1",
        ),
        (
            &[("DUMP stream", error("ERR not supported"))],
            Exit::Negative,
            ":0 :1",
        ),
        (
            &[("DUMP stream", Reply::bulk("damaged payload"))],
            Exit::Negative,
            ":0 :1",
        ),
        (
            &[("DUMP", error("NOPERM to run the 'dump' command"))],
            Exit::Refused,
            ":0 :0",
        ),
        (
            &[("DUMP small-set", Reply::Bulk(keydb))],
            Exit::Negative,
            ":1 :1",
        ),
        (
            &[("HPEXPIRETIME", error("ERR unknown command"))],
            Exit::Done,
            ":1 :1",
        ),
        (&as_bitmap, Exit::Done, ":1 :1"),
    ] {
        assert_eq!(scan(replies), (exit, found.to_owned()), "{replies:?}");
    }
}

#[test]
fn no_message_has_the_password() {
    let (refused, _) = Script::new("", "").import("redis://:secret@HOST", RedisOptions::default());
    let invalid = [
        "redis://u:secret",
        "redis://u:secret:1",
        "redis://:secret@h/16",
        "redis://:secret@h#0",
        "redis://:secret@",
        "rediss://:secret@h/x",
        "rdis://:secret@h",
        "redis://h?password=secret",
    ];
    let invalid = invalid.map(|text| parse(text).err().unwrap());
    for failure in invalid.into_iter().chain([refused.unwrap_err()]) {
        assert!(!failure.message.contains("secret"), "{failure}");
    }
}

#[test]
fn addresses_have_defaults_and_take_the_password_from_the_environment() {
    for (text, expected) in [
        ("redis://h", r#"h:6379 [b"variable"] None"#),
        (
            "valkey://u:@[::1]/",
            r#"[::1]:6379 [b"u", b"variable"] None"#,
        ),
        ("redis://a/b@c@[::1]:7/15", r#"[::1]:7 [b"a/b@c"] Some(15)"#),
        (
            "redis://u%40:#?%25%@h/0",
            r##"h:6379 [b"u@", b"#?%%"] Some(0)"##,
        ),
    ] {
        let address = Address::parse(text, &SourceTls::default(), &|_| Some("variable".into()));
        let address = address.unwrap().unwrap();
        let (endpoint, login, database) = (address.endpoint, address.login, address.database);
        assert_eq!(format!("{endpoint} {login:?} {database:?}"), expected);
    }
    assert!(parse("redis/dump.rdb").unwrap().is_none());
}
