//! A client that pipelines writes and reads over the shards, and an observer of its order.
//!
//! Each write adds its number to a string or a list. So a read shows which writes came before it.

use std::time::Duration;

use kelp_server::node::RespOrder;
use tokio::time::sleep;

use super::router::{Answer, Router, Unserved};
use super::traffic::strings;

/// Few, so that a pipeline often returns to a key.
const TAG_COUNT: usize = 3;
const DEPTH_MAX: u64 = 6;
const PAUSE_MAX: Duration = Duration::from_millis(1_500);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The observer begins within about one relayed commit.
const OFFSET_MAX: Duration = Duration::from_millis(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Key {
    tag: usize,
    is_list: bool,
}

/// A command. Its number is its place among all.
#[derive(Clone, Copy, Debug)]
struct Step {
    key: Key,
    is_write: bool,
    /// `None` if that is unknown.
    is_executed: Option<bool>,
}

struct Pipelines {
    order: RespOrder,
    names: Vec<String>,
    steps: Vec<Step>,
}

/// Runs until the clients are stopped, and then reads all its keys.
pub(super) async fn run(
    mut writer: Router,
    mut observer: Router,
    order: RespOrder,
) -> Result<(), String> {
    let (board, rng) = (writer.board.clone(), writer.rng.clone());
    let parts = board.tags.chunks(board.tags.len().div_ceil(TAG_COUNT));
    let names = parts
        .map(|tags| board.new_key("order", rng.pick::<String>(tags)))
        .collect();
    let mut all = Pipelines {
        order,
        names,
        steps: Vec::new(),
    };
    while !board.is_stopped() {
        all.send(&mut writer, &mut observer).await?;
        board.count("pipelines over shards");
        sleep(rng.duration(Duration::ZERO, PAUSE_MAX)).await;
    }
    for tag in 0..TAG_COUNT {
        for key in [false, true].map(|is_list| Key { tag, is_list }) {
            while !all.check_read(key, all.steps.len(), &all.read(&mut observer, key).await)? {
                sleep(RETRY_PAUSE).await;
            }
        }
    }
    Ok(())
}

impl Pipelines {
    async fn send(&mut self, writer: &mut Router, observer: &mut Router) -> Result<(), String> {
        let (rng, first) = (writer.rng.clone(), self.steps.len());
        self.steps
            .extend((0..rng.within(2, DEPTH_MAX)).map(|_| Step {
                key: Key {
                    tag: rng.index(TAG_COUNT),
                    is_list: rng.chance(400),
                },
                is_write: rng.chance(750),
                is_executed: None,
            }));
        let numbers = first..self.steps.len();
        let lines: Vec<_> = numbers.clone().map(|number| self.line(number)).collect();
        let later = first + 1 + rng.index(numbers.len() - 1);
        let earlier = first + rng.index(later - first);
        let observe = async {
            sleep(rng.duration(Duration::ZERO, OFFSET_MAX)).await;
            let of_later = self.read(observer, self.steps[later].key).await;
            (of_later, self.read(observer, self.steps[earlier].key).await)
        };
        let node = writer.any_node();
        let (answers, (of_later, of_earlier)) =
            tokio::join!(writer.pipeline(node, &lines), observe);
        let failed = |problem| format!("{problem}: node {node} answers {lines:?} with {answers:?}");
        for (number, answer) in numbers.zip(&answers) {
            self.steps[number].is_executed = match answer {
                Ok(_) => Some(true),
                Err(Unserved::Refused(_)) => Some(false),
                Err(Unserved::Unknown(_)) => None,
            };
            if !self.steps[number].is_write {
                self.check_read(self.steps[number].key, number, answer)
                    .map_err(failed)?;
            }
        }
        if self.must_precede(earlier, later)
            && numbers_in(&of_later)?.is_some_and(|seen| seen.contains(&later))
            && numbers_in(&of_earlier)?.is_some_and(|seen| !seen.contains(&earlier))
        {
            return Err(failed(format!(
                "an observer sees write {later} before {earlier}"
            )));
        }
        Ok(())
    }

    /// For two commands of one pipeline.
    fn must_precede(&self, earlier: usize, later: usize) -> bool {
        let (step, next) = (self.steps[earlier], self.steps[later].key);
        let is_ordered = self.order == RespOrder::Connection
            || step.key.tag == next.tag
            || next.is_list && !step.key.is_list;
        is_ordered && step.is_write && step.is_executed == Some(true)
    }

    /// A read behind `count` commands has their acknowledged writes in order, and otherwise only those
    /// of unknown outcome, each once. Returns whether it was served.
    fn check_read(&self, key: Key, count: usize, answer: &Answer) -> Result<bool, String> {
        let Some(seen) = numbers_in(answer)? else {
            return Ok(false);
        };
        let (mut rest, mut expected) = (seen.clone(), Vec::new());
        for (number, step) in self.steps[..count].iter().enumerate() {
            match (step.is_executed, rest.iter().position(|own| *own == number)) {
                _ if !step.is_write || step.key != key => {}
                (Some(true), _) => expected.push(number),
                (None, Some(place)) => _ = rest.remove(place),
                _ => {}
            }
        }
        if rest == expected {
            return Ok(true);
        }
        Err(format!(
            "{} has the writes {seen:?}, but those acknowledged before are {expected:?}",
            self.read_line(key)
        ))
    }

    async fn read(&self, router: &mut Router, key: Key) -> Answer {
        router
            .pipeline(router.any_node(), &[self.read_line(key)])
            .await
            .remove(0)
    }

    fn line(&self, number: usize) -> String {
        let Step { key, is_write, .. } = self.steps[number];
        match (is_write, key.is_list) {
            (false, _) => self.read_line(key),
            (true, false) => format!("APPEND {}string {number};", self.names[key.tag]),
            (true, true) => format!("RPUSH {}list {number};", self.names[key.tag]),
        }
    }

    fn read_line(&self, key: Key) -> String {
        if key.is_list {
            format!("LRANGE {}list 0 -1", self.names[key.tag])
        } else {
            format!("GET {}string", self.names[key.tag])
        }
    }
}

/// The writes that a read has seen; `None` if it was not served.
fn numbers_in(answer: &Answer) -> Result<Option<Vec<usize>>, String> {
    let Ok(reply) = answer else {
        return Ok(None);
    };
    let parse = |parts: Vec<String>| {
        parts
            .concat()
            .split_terminator(';')
            .map(|own| own.parse().ok())
            .collect()
    };
    strings(reply)
        .and_then(parse)
        .map(Some)
        .ok_or_else(|| format!("a read gets {reply:?}"))
}
