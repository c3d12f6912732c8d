//! Key expiry by entry timestamps.

use super::scenario::{Scenario, done, nothing, own, read, value, write};
use crate::{Anomaly, Operation, Reply, Seen};

fn lease(key: &str, to: &str, millis: u64) -> Operation {
    Operation::Lease {
        key: own(key),
        value: own(to),
        millis,
    }
}

fn expire(key: &str, millis: Option<u64>) -> Operation {
    Operation::Expire {
        key: own(key),
        millis,
    }
}

fn exists(exists: bool) -> Reply {
    Reply::new(Seen::Applied(exists))
}

/// Invokes, logs and acknowledges an operation.
fn executed(scenario: &mut Scenario, operation: Operation, reply: Reply) {
    let logged = operation.clone();
    let call = scenario.ask(operation);
    scenario.log(&logged);
    scenario.reported(call, reply);
}

#[test]
fn a_key_exists_exactly_until_its_deadline() {
    let mut scenario = Scenario::new();
    executed(&mut scenario, lease("a", "1", 10), done());
    scenario.exchange(read("a"), value("1"));
    scenario.log.time = 10;
    executed(&mut scenario, write("b", "1"), done());
    scenario.exchange(read("a"), nothing());
    executed(&mut scenario, expire("a", Some(9)), exists(false));
    scenario.check().unwrap();
    let late = scenario.exchange(read("a"), value("1"));
    scenario.refused(Anomaly::Resurrected, Some(late), "holds nothing");
}

#[test]
fn a_key_rewritten_as_it_expires_may_be_read_as_absent() {
    let mut scenario = Scenario::new();
    executed(&mut scenario, lease("a", "1", 10), done());
    scenario.log.time = 10;
    let write = write("a", "2");
    let call = scenario.ask(write.clone());
    scenario.log(&write);
    scenario.exchange(read("a"), nothing());
    scenario.reported(call, done());
    scenario.exchange(read("a"), value("2"));
    scenario.check().unwrap();
}

#[test]
fn a_key_that_was_given_more_time_is_missed() {
    let mut scenario = Scenario::new();
    executed(&mut scenario, lease("a", "1", 10), done());
    executed(&mut scenario, expire("a", None), exists(true));
    executed(&mut scenario, expire("a", None), exists(true));
    scenario.log.time = 1_000;
    executed(&mut scenario, write("b", "1"), done());
    scenario.exchange(read("a"), value("1"));
    scenario.check().unwrap();
    scenario.exchange(read("a"), nothing());
    assert!(scenario.check().is_err());
}
