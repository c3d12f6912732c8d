//! Key expiry by entry timestamps.

use super::story::{Story, done, nothing, own, read, value, write};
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
fn executed(story: &mut Story, operation: Operation, reply: Reply) {
    let logged = operation.clone();
    let call = story.ask(operation);
    story.log(&logged);
    story.told(call, reply);
}

#[test]
fn a_key_is_there_until_its_time_has_come_and_not_after_it() {
    let mut story = Story::new();
    executed(&mut story, lease("a", "1", 10), done());
    story.exchange(read("a"), value("1"));
    story.log.time = 10;
    executed(&mut story, write("b", "1"), done());
    story.exchange(read("a"), nothing());
    executed(&mut story, expire("a", Some(9)), exists(false));
    story.check().unwrap();
    let late = story.exchange(read("a"), value("1"));
    story.refused(Anomaly::Resurrected, Some(late), "holds nothing");
}

#[test]
fn a_key_that_is_written_as_it_dies_may_be_missed_before() {
    let mut story = Story::new();
    executed(&mut story, lease("a", "1", 10), done());
    story.log.time = 10;
    let write = write("a", "2");
    let call = story.ask(write.clone());
    story.log(&write);
    story.exchange(read("a"), nothing());
    story.told(call, done());
    story.exchange(read("a"), value("2"));
    story.check().unwrap();
}

#[test]
fn a_key_that_was_given_more_time_is_missed() {
    let mut story = Story::new();
    executed(&mut story, lease("a", "1", 10), done());
    executed(&mut story, expire("a", None), exists(true));
    executed(&mut story, expire("a", None), exists(true));
    story.log.time = 1_000;
    executed(&mut story, write("b", "1"), done());
    story.exchange(read("a"), value("1"));
    story.check().unwrap();
    story.exchange(read("a"), nothing());
    assert!(story.check().is_err());
}
