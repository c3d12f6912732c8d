//! Every command does the same in two shards, through a node of either, as in one group. A data
//! command also does the same on the client port.
//!
//! A plain run sends an example alone, through the node that lacks its keys. In a varied run, the seed
//! chooses its node, slots, database, protocol and wrapping. The replies, the keys afterwards and the
//! messages on both nodes are compared. Both clusters have the slot rule.

use std::path::Path;

use bytes::Bytes;
use kelp_redis::command::{Command, Property};
use kelp_redis::route::Route;
use kelp_redis::table::Flag;
use kelp_seams::{Rng, SeededRng};
use kelp_server::ports::services::administration::{AccessRequest, ShardRequest};
use kelp_server::testing::local::{CLIENT_PORT, REDIS_PORT};

use crate::both_ports::is_data_command;
use crate::cluster::{Cluster, TICK};
use crate::notation::{commands, text};

type Words = Vec<Bytes>;

/// The tags of slots on node 1 and on node 2.
const TAGS: [&str; 2] = ["{b}", "{a}"];

/// Deletes a key, and returns whether it had a TTL, and its value. Some dumps would have times.
const TAKE: &str = "local call, key = redis.call, KEYS[1] local kind = call('type', key).ok \
    local value = kind == 'hash' and call('hgetall', key) \
    or kind == 'stream' and {call('xrange', key, '-', '+'), call('xinfo', 'groups', key)} \
    or call('dump', key) return {call('persist', key), value, call('del', key)}";

const NOTIFY: &str = "CONFIG SET notify-keyspace-events KA";

/// One run of an example.
struct Case {
    /// The index of the node that gets the request. The other prepares and inspects the keys.
    node: usize,
    prepare: Vec<Words>,
    request: Vec<Words>,
    inspect: Vec<Words>,
}

/// A cluster with a subscriber on each of two nodes, which are the same in one group.
struct Subject {
    cluster: Cluster,
    nodes: [u8; 2],
}

#[test]
fn two_shards_answer_every_command_as_one_group_does() {
    let seed = crate::seed();
    let (rng, mut differences) = (SeededRng::new(seed), Vec::new());
    let mut subjects = [[1, 1], [1, 2]].map(|nodes| Subject::new(nodes, seed));
    let (fixture, rules) = (fixture(), lines("testdata/differential/rules.txt"));
    let is_full = std::env::var_os("KELP_FULL_TESTS").is_some();
    for example in examples() {
        let chosen = rng.next_u64().is_multiple_of(2);
        for is_varied in [false, true]
            .into_iter()
            .filter(|own| is_full || *own == chosen)
        {
            let case = Case::new(&example, &fixture, &rng, is_varied);
            let [one, two] = subjects.each_mut().map(|subject| subject.run(&case));
            if !are_alike(&rules, &example, &one, &two) {
                let request = case.request.iter().map(|words| text(&words.join(&b' ')));
                let (node, request) = (case.node + 1, request.collect::<Vec<_>>().join("; "));
                let [one, two] = [one, two].map(|seen| seen.concat().join("; "));
                differences.push(format!(
                    "n{node}> {request}\n  - {one:.900}\n  + {two:.900}"
                ));
            }
        }
    }
    assert!(
        differences.is_empty(),
        "seed {seed}:\n{}",
        differences.join("\n")
    );
}

#[test]
fn the_client_port_answers_every_data_command_as_the_redis_port_does() {
    let seed = crate::seed();
    let (rng, mut differences) = (SeededRng::new(seed), Vec::new());
    let [mut redis, mut client] = [(); 2].map(|()| Subject::new([1, 1], seed));
    let (fixture, rules) = (fixture(), lines("testdata/differential/rules.txt"));
    let mut examples = examples();
    examples.retain(|words| is_data_command(Command::resolve(words).unwrap()));
    for example in examples {
        let case = Case::new(&example, &fixture, &rng, false);
        let words = case.request.last().unwrap();
        let one = redis.run_with(&case, |own| {
            let mut replies = own.ask(0, std::slice::from_ref(words));
            replies.pop().expect("QUIT has a reply");
            replies
        });
        let two = client.run_with(&case, |own| own.ask_client_port(words));
        if !are_alike(&rules, &example, &one, &two) {
            let [one, two] = [one, two].map(|seen| seen.concat().join("; "));
            differences.push(format!(
                "{}\n  - {one:.900}\n  + {two:.900}",
                text(&words.join(&b' '))
            ));
        }
    }
    assert!(
        differences.is_empty(),
        "seed {seed}:\n{}",
        differences.join("\n")
    );
}

impl Case {
    fn new(example: &Words, fixture: &[Words], rng: &SeededRng, is_varied: bool) -> Self {
        let below = |end: u64| usize::try_from(rng.next_u64() % end).unwrap();
        let vary = |end| if is_varied { below(end) } else { 0 };
        let (home, is_mixed) = (below(2), vary(4) == 1);
        let select = format!("SELECT {}", u8::from(vary(4) == 1));
        let (mut words, mut keys) = (example.clone(), Vec::new());
        let [mut prepare, mut inspect] = [(); 2].map(|()| commands(&select));
        for at in key_positions(example) {
            let tag = TAGS[if is_mixed { below(2) } else { home }];
            let key = format!("{tag}{}", text(&example[at]));
            words[at] = key.clone().into();
            if keys.contains(&words[at]) {
                continue;
            }
            keys.push(words[at].clone());
            for line in fixture {
                if let [own] = key_positions(line)[..]
                    && line[own] == example[at]
                {
                    prepare.push([&line[..own], &words[at..=at], &line[own + 1..]].concat());
                }
            }
            inspect.extend(commands(&format!("EVAL \"{TAKE}\" 1 {key}")));
        }
        let command = Command::resolve(example).unwrap();
        if command.is(Property::WrapsCommand) {
            // Only the shard that has used an id refuses another command under it.
            words[1] = rng.next_u64().to_string().into();
        }
        if command.may_write() && (keys.is_empty() || ["copy", "move"].contains(&command.name)) {
            // It may have changed more than its keys.
            inspect.extend(lines("testdata/differential/reset.txt"));
        }
        let mut request = commands(&format!(
            "CLIENT REPLY SKIP; HELLO {}; {select}",
            2 + vary(2)
        ));
        request.extend(wrapped(words, keys, vary(5), rng.next_u64()));
        Self {
            node: (home + 1 + vary(2)) % 2,
            prepare,
            request,
            inspect,
        }
    }
}

fn wrapped(words: Words, keys: Words, form: usize, id: u64) -> Vec<Words> {
    let line = |text: &str| commands(text).concat();
    let command = Command::resolve(&words).unwrap();
    match form {
        1 if !keys.is_empty() => vec![
            [line("WATCH"), keys].concat(),
            line("MULTI"),
            words,
            line("EXEC"),
        ],
        1 | 2 => vec![line("MULTI"), words, line("EXEC")],
        3 if !command.has(Flag::NoScript) => {
            vec![[line("EVAL \"return redis.pcall(unpack(ARGV))\" 0"), words].concat()]
        }
        4 if command.may_write() => vec![[line(&format!("KELP.ONCE {id}")), words].concat()],
        _ => vec![words],
    }
}

impl Subject {
    fn new(nodes: [u8; 2], seed: u64) -> Self {
        let mut cluster = Cluster::boot(1, "", seed);
        cluster.ready(1);
        cluster.demand(1, &AccessRequest::Shard(ShardRequest::Enable).encode());
        if nodes[1] == 2 {
            cluster.suspend_split("");
            cluster.commit_split("");
        }
        let mut subject = Self { cluster, nodes };
        subject.ask(0, &lines("testdata/differential/reset.txt"));
        assert_eq!(subject.ask(0, &commands(NOTIFY)), ["OK", "OK"]);
        for node in nodes {
            let mut subscriber = subject.cluster.connect(1, node, REDIS_PORT);
            subscriber.send(commands("PSUBSCRIBE __key*; SUBSCRIBE heard"));
            subject.cluster.clients.push((String::new(), subscriber));
        }
        subject.cluster.settle();
        subject
    }

    /// The replies to the request, and its effects.
    fn run(&mut self, case: &Case) -> [Vec<String>; 2] {
        self.run_with(case, |own| {
            let mut replies = own.ask(case.node, &case.request);
            if case.request.last().unwrap()[0] == "KELP.ONCE" {
                replies.extend(own.ask(1 - case.node, &case.request));
            }
            replies
        })
    }

    fn run_with(
        &mut self,
        case: &Case,
        request: impl FnOnce(&mut Self) -> Vec<String>,
    ) -> [Vec<String>; 2] {
        let prepared = self.ask(1 - case.node, &case.prepare);
        assert!(
            !prepared.iter().any(|reply| reply.starts_with('-')),
            "{prepared:?}"
        );
        let replies = request(self);
        let mut effects = self.ask(1 - case.node, &case.inspect);
        // Messages leave their node before the reply, and need one tick.
        self.cluster.wait(TICK);
        for (_, subscriber) in &mut self.cluster.clients {
            subscriber.transfer();
            assert!(!subscriber.is_closed, "{:?}", case.request);
            // Shards have no common order.
            let mut messages = subscriber.replies();
            messages.sort();
            effects.extend(messages);
        }
        [replies, effects]
    }

    fn ask(&mut self, node: usize, pipeline: &[Words]) -> Vec<String> {
        let mut connection = self.cluster.connect(2, self.nodes[node], REDIS_PORT);
        connection.send([pipeline, &commands("QUIT")].concat());
        self.cluster
            .until(&format!("{:?}", pipeline.last()), &mut |_| {
                !connection.transfer() && connection.is_closed
            });
        connection.replies()
    }

    fn ask_client_port(&mut self, words: &Words) -> Vec<String> {
        let mut connection = self.cluster.connect(2, 1, CLIENT_PORT);
        connection.greet("", "");
        connection.imitates_redis_port = true;
        connection.send(vec![words.clone()]);
        let mut replies = Vec::new();
        self.cluster.until(&format!("{words:?}"), &mut |_| {
            connection.transfer();
            replies = connection.replies();
            !replies.is_empty()
        });
        replies
    }
}

/// The file of the rules explains them.
fn are_alike(
    rules: &[Words],
    example: &Words,
    one: &[Vec<String>; 2],
    two: &[Vec<String>; 2],
) -> bool {
    let (name, line) = (Command::resolve(example).unwrap().name, example.join(&b' '));
    let names_it = |own: &Bytes| own == name || (own.contains(&b' ') && line.starts_with(own));
    let has = |kind: &str| {
        rules
            .iter()
            .any(|rule| rule[0] == kind && rule[1..].iter().any(names_it))
    };
    let blurred = |replies: &[String]| -> Vec<String> {
        let blur = |reply: &String| {
            if has("numbers") {
                let parts = reply.split(|letter: char| letter.is_ascii_digit());
                parts
                    .filter(|part| !part.is_empty())
                    .collect::<Vec<_>>()
                    .join("#")
            } else if has("type") && !reply.trim_start_matches('[').starts_with('-') {
                reply[..1].to_owned()
            } else {
                reply.clone()
            }
        };
        replies.iter().map(blur).collect()
    };
    let is_refused = has("refused") && two[0].concat().contains("several shards");
    let has_same_effects =
        one[1] == two[1] || (has("effects") && blurred(&one[1]) == blurred(&two[1]));
    is_refused || (blurred(&one[0]) == blurred(&two[0]) && has_same_effects)
}

/// A command without an example runs without arguments, which its arity must allow.
fn examples() -> Vec<Words> {
    let mut all = lines("testdata/differential/examples.txt");
    for file in [
        "examples",
        "examples_0_3",
        "examples_own",
        "examples_commands_23",
    ] {
        all.extend(lines(&format!("../../raft/redis/testdata/{file}.txt")));
    }
    all.retain(|words| Command::resolve(words).is_ok());
    let named: Vec<_> = all
        .iter()
        .map(|words| Command::resolve(words).unwrap().name)
        .collect();
    let mut missing = Vec::new();
    for command in Command::all() {
        let words = commands(&command.name.replace('|', " ")).concat();
        if command.has(Flag::Internal) || named.contains(&command.name) {
            continue;
        }
        if Command::resolve(&words).is_ok() {
            all.push(words);
        } else if command.route != Route::Container {
            missing.push(command.name);
        }
    }
    assert!(missing.is_empty(), "add examples of {missing:?}");
    all
}

/// The commands that make the keys of the examples. `#` stands for any number there.
fn fixture() -> Vec<Words> {
    let mut all = lines("../../raft/redis/testdata/fixture.txt");
    all.retain(|words| Command::resolve(words).is_ok());
    for word in all.iter_mut().flatten() {
        *word = text(word).replace('#', "1").into();
    }
    all
}

fn key_positions(words: &[Bytes]) -> Vec<usize> {
    let keys = Command::resolve(words).unwrap().keys_of(words).into_iter();
    keys.map(|key| words.element_offset(key).unwrap()).collect()
}

fn lines(file: &str) -> Vec<Words> {
    let all = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(file)).unwrap();
    all.lines()
        .filter(|line| !line.starts_with('#'))
        .flat_map(commands)
        .collect()
}
