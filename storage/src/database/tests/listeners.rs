//! Listeners of the embedder that panic.

use std::sync::mpsc;

use super::stage::real_seams;
use super::*;
use crate::base::event::Event;

#[test]
fn a_listener_that_panics_ends_neither_the_process_nor_the_database() {
    let seams = Seams {
        vfs: Arc::new(MemFs::new()),
        ..real_seams()
    };
    let database = Database::open(directory(), DatabaseOptions::for_tests(), seams).unwrap();
    let keyspace = database.keyspace("test").unwrap();
    let (sender, heard) = mpsc::channel();
    let flushed = sender.clone();
    database.on_event(Arc::new(|_| panic!("the first listener")));
    database.on_event(Arc::new(move |event| {
        if let Event::Flushed { .. } = event {
            sender.send("event").unwrap();
        }
    }));
    keyspace.on_flushed(Arc::new(move || {
        flushed.send("flushed").unwrap();
        panic!("the listener of flushes");
    }));
    for round in 0..3 {
        let batch = WriteBatch::of_put("key", round.to_string());
        let written = keyspace.write(batch).unwrap();
        let logged = written.logged().unwrap();
        logged.on_persisted(Box::new(|_| panic!("the callback")));
        logged.persist().unwrap();
        keyspace.flush();
        let mut both = [heard.recv().unwrap(), heard.recv().unwrap()];
        both.sort_unstable();
        assert_eq!(both, ["event", "flushed"], "round {round}");
    }
}
