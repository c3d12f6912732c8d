//! A part that is in a helper's step while the owner acts. The step waits for the test.

use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use kelp_seams::{SystemClock, ThreadExecutor};

use super::*;

/// Ample time on any machine for a step that waits for nothing.
const TIMEOUT: Duration = Duration::from_secs(30);

type Stepped = Result<Progress, &'static str>;

/// Reports the start of each step, and takes its result from the test.
struct Scripted {
    name: char,
    begun: Sender<()>,
    results: Receiver<Stepped>,
}

impl Part for Scripted {
    type Error = &'static str;

    fn step(&mut self) -> Stepped {
        self.begun.send(()).unwrap();
        self.results.recv().unwrap_or(Err("the test has ended"))
    }
}

struct Owner(Sender<()>);

impl Job for Owner {
    fn step(&mut self) -> Step {
        // The receiver is gone if the test has ended.
        let _ = self.0.send(());
        Step::then(Next::Idle)
    }
}

/// Two parts, of which a helper is stepping the first.
struct Scene {
    /// Dropped first, which ends the helper's step.
    results: [Sender<Stepped>; 2],
    /// Disconnects when the part is dropped.
    begun: [Receiver<()>; 2],
    notified: Receiver<()>,
    parts: Parts<Scripted>,
    _helpers: Helpers,
}

fn scene() -> Scene {
    let executor = ThreadExecutor::new(Arc::new(SystemClock::new()));
    let helpers = Helpers::spawn(&executor, "helper", 2);
    let (notify, notified) = channel();
    let owner = executor.spawn_idle("owner", Box::new(Owner(notify)));
    helpers.board().attach(owner);
    let [first, second] = ['a', 'b'].map(|name| {
        let ((begun, begins), (result, results)) = (channel(), channel());
        let part = Scripted {
            name,
            begun,
            results,
        };
        (part, result, begins)
    });
    let parts = Parts::new(vec![first.0, second.0]);
    helpers.work_on(&parts);
    first.2.recv_timeout(TIMEOUT).unwrap();
    Scene {
        results: [first.1, second.1],
        begun: [first.2, second.2],
        notified,
        parts,
        _helpers: helpers,
    }
}

#[test]
fn the_owner_waits_for_the_last_part_and_gets_all_in_order() {
    let scene = scene();
    scene.results[1].send(Ok(Progress::Done)).unwrap();
    assert!(matches!(scene.parts.step(), Ok(Outcome::More)));
    assert!(matches!(scene.parts.step(), Ok(Outcome::Waiting)));
    scene.results[0].send(Ok(Progress::Done)).unwrap();
    scene.notified.recv_timeout(TIMEOUT).unwrap();
    let Ok(Outcome::Done(parts)) = scene.parts.step() else {
        panic!("both parts are done");
    };
    assert_eq!([parts[0].name, parts[1].name], ['a', 'b']);
}

#[test]
fn a_failure_in_a_helper_ends_the_task() {
    let scene = scene();
    scene.results[0].send(Err("no space")).unwrap();
    scene.notified.recv_timeout(TIMEOUT).unwrap();
    assert!(matches!(scene.parts.step(), Err("no space")));
    assert!(scene.begun[1].try_recv().is_err(), "it never began");
}

#[test]
fn a_part_of_a_dropped_task_is_dropped_after_its_step() {
    let scene = scene();
    drop(scene.parts);
    assert!(scene.results[1].send(Ok(Progress::More)).is_err());
    scene.results[0].send(Ok(Progress::More)).unwrap();
    scene.notified.recv_timeout(TIMEOUT).unwrap();
    assert!(scene.results[0].send(Ok(Progress::More)).is_err());
}
