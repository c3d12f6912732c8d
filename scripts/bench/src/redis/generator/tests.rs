//! The requests of a run, and its checks of replies.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;

use clap::Parser as _;

use super::*;
use crate::redis::loads::Work;

fn plan(name: &str, pipeline: u32, commands_max: u32, pace: Pace) -> Plan<'static> {
    let Work::Commands(load) = Work::named(name).unwrap() else {
        panic!("{name} has no commands");
    };
    Plan {
        load,
        targets: Vec::new(),
        pipeline,
        waits_for_aof: true,
        reads_stale: false,
        time: Duration::from_mins(1),
        commands_max,
        pace,
        seed: 1,
    }
}

fn requests(plan: &Plan<'_>) -> Vec<(Request, String)> {
    let (run, mut output) = (Run::new(plan, &Options::parse_from(["redis"])), Vec::new());
    let next = || {
        Some((
            run.next_request(&mut output)?,
            String::from_utf8_lossy(&output).into_owned(),
        ))
    };
    std::iter::from_fn(next).collect()
}

#[test]
fn one_waitaof_follows_each_request_that_writes() {
    for (request, text) in requests(&plan("mix", 4, 400, Pace::FullSpeed)) {
        let has_write = text.contains("\r\nSET\r\n");
        assert_eq!(text.as_bytes().ends_with(WAITAOF), has_write);
        assert_eq!(request.reply_count, 4 + u32::from(has_write));
    }
}

#[test]
fn a_tenth_of_the_mix_writes() {
    let all = requests(&plan("mix", 1, 10_000, Pace::FullSpeed));
    let writes = all.iter().filter(|(_, text)| text.contains("\r\nSET\r\n"));
    assert!((900..1_100).contains(&writes.count()));
}

#[test]
fn a_filling_has_each_number_once() {
    let all = requests(&plan("incr", 2, 3, Pace::Filling));
    let lines = all.iter().flat_map(|(_, text)| text.lines());
    let numbers = lines.filter_map(|line| line.strip_prefix("counter:00000000000"));
    assert_eq!(Vec::from_iter(numbers), ["0", "1", "2"]);
}

#[test]
fn random_arrivals_have_the_rate_and_exponential_gaps() {
    // 100 requests a second, for a minute.
    let all = requests(&plan("incr", 2, u32::MAX, Pace::Random(200.0)));
    assert!((5_700..6_300).contains(&all.len()), "{}", all.len());
    let gaps = all.windows(2).map(|pair| pair[1].0.due - pair[0].0.due);
    // The median is ln 2 times the mean.
    assert!((6.4..7.4).contains(&Samples::in_milliseconds(gaps).median()));
    assert!(requests(&plan("incr", 1, u32::MAX, Pace::Random(0.0))).is_empty());
}

#[test]
fn an_error_or_missing_data_fails_the_run() {
    for (reply, cause) in [("-ERR no\r\n", "ERR no"), ("$-1\r\n", "missing")] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut plan = plan("get", 1, 1, Pace::FullSpeed);
        plan.targets.push(listener.local_addr().unwrap());
        let server = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            for reply in ["+PONG\r\n", reply] {
                assert!(stream.read(&mut [0; 100]).unwrap() > 0);
                stream.write_all(reply.as_bytes()).unwrap();
            }
        });
        let error = run(&plan, &Options::parse_from(["redis"])).err().unwrap();
        assert!(error.to_string().contains(cause), "{error}");
        server.join().unwrap();
    }
}
