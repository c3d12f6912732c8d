//! Counts from the tallies of nodes to the replies in scripts.

use proptest::prelude::*;

use super::*;
use crate::Rules;
use crate::testing::{Server, last_without};

/// A node that sends its updates to a server.
#[derive(Default)]
struct Node {
    id: u16,
    tally: Tally,
    is_listed: bool,
}

impl Node {
    fn with(id: u16, subscriptions: &[(Topic, &str)]) -> Self {
        let mut tally = Tally::default();
        for (topic, name) in subscriptions {
            tally.add(*topic, &Bytes::copy_from_slice(name.as_bytes()));
        }
        Self {
            id,
            tally,
            is_listed: false,
        }
    }

    fn report(&mut self, server: &mut Server) {
        let updates = std::iter::repeat_with(|| self.tally.take_update());
        let updates: Vec<_> = updates.take_while(|update| !update.is_empty()).collect();
        for update in &updates {
            let reply = server.call(update.command(self.id, self.is_listed)).reply;
            assert_eq!(reply, Reply::Integer(1));
            self.is_listed = true;
        }
    }
}

fn in_script(server: &mut Server, call: &str) -> String {
    server.run(&format!("eval \"return redis.pcall({call})\" 0"))
}

fn two_nodes(server: &mut Server) -> [Node; 2] {
    use Topic::{Channel, Pattern, Shard};
    let mut nodes = [
        Node::with(1, &[(Channel, "news"), (Channel, "news"), (Pattern, "n*")]),
        Node::with(2, &[(Channel, "news"), (Shard, "news"), (Pattern, "*s")]),
    ];
    for node in &mut nodes {
        node.report(server);
    }
    nodes
}

#[test]
fn a_script_counts_the_subscribers_of_all_nodes() {
    let mut server = Server::new();
    two_nodes(&mut server);
    for (call, expected) in [
        ("'publish', 'news', 'm'", ":5"),
        ("'publish', 'no', 'm'", ":1"),
        ("'publish', 'other', 'm'", ":0"),
        ("'spublish', 'news', 'm'", ":1"),
        ("'pubsub', 'NUMSUB', 'news', 'no'", "*4 $4 news :3 $2 no :0"),
        ("'pubsub', 'shardnumsub', 'news'", "*2 $4 news :1"),
        ("'pubsub', 'numsub'", "*0"),
    ] {
        assert_eq!(in_script(&mut server, call), expected, "{call}");
    }
}

#[test]
fn below_their_feature_version_the_counts_are_not_read() {
    let mut server = Server::new();
    two_nodes(&mut server);
    server.features = last_without(Rules::counts_subscribers);
    let published = server.outcome("publish news m");
    // The work that release 0.2.0 charges.
    assert_eq!((published.reply, published.work), (Reply::Integer(0), 475));
    let refusal = "ERR This Redis command is not allowed from script";
    let counted = server.outcome("eval \"return redis.pcall('pubsub', 'numsub', 'news')\" 0");
    assert_eq!(counted.reply, Reply::Error(refusal.into()));
}

#[test]
fn the_rows_are_as_specified() {
    let mut server = Server::new();
    Node::with(3, &[(Topic::Shard, "c"), (Topic::Pattern, "ab?")]).report(&mut server);
    let directory = b"\x01\0\x03\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x04";
    let shard = [&b"\x07\x20\0\x03\x02"[..], &xxh3_128(b"c").to_be_bytes()].concat();
    let expected: [(&[u8], &[u8]); 3] = [
        (b"\x07\x20", directory),
        (b"\x07\x20\0\x03\x01ab", b"\x01\x03ab?"),
        (&shard, b"\x01"),
    ];
    let rows = server.store.rows.iter();
    let rows: Vec<_> = rows.map(|(key, value)| (&key[..], &value[..])).collect();
    assert_eq!(rows, expected);
}

#[test]
fn a_new_boot_and_a_removal_take_only_the_counts_of_their_node() {
    let mut server = Server::new();
    let [_, mut second] = two_nodes(&mut server);
    Node::with(1, &[(Topic::Channel, "other")]).report(&mut server);
    server.check("publish news m", ":2");

    let outdated = Listed::load(&server.store).unwrap()[1].removal();
    second.tally.add(Topic::Channel, &"news".into());
    second.report(&mut server);
    assert_eq!(server.call(outdated).reply, Reply::Integer(0));
    server.check("publish news m", ":3");

    for listed in Listed::load(&server.store).unwrap() {
        assert_eq!(server.call(listed.removal()).reply, Reply::Integer(1));
    }
    second.tally.add(Topic::Channel, &"news".into());
    let late = second.tally.take_update().command(2, true);
    assert_eq!(server.call(late).reply, Reply::Integer(0));
    assert!(server.store.rows.is_empty());
}

#[test]
fn clients_that_come_and_go_between_two_updates_leave_nothing() {
    let mut tally = Tally::default();
    for number in 0..1_000 {
        let name = Bytes::from(format!("reply:{number}"));
        tally.add(Topic::Channel, &name);
        tally.remove(Topic::Channel, &name);
    }
    let update = tally.take_update();
    assert!(update.is_empty());
    assert_eq!(update.through(), tally.change_count());
}

#[test]
fn an_update_is_bounded_and_confirms_only_the_changes_that_it_has() {
    let mut tally = Tally::default();
    for number in 0..5_000 {
        tally.add(Topic::Channel, &number.to_string().into());
    }
    let first = tally.take_update();
    let row_count = (first.command(1, true).len() - 3) / 2;
    assert!(row_count < 5_000);
    assert_eq!(first.through(), row_count as u64);
    assert_eq!(tally.take_update().through(), 5_000);
}

#[test]
fn patterns_over_the_limits_give_an_error_in_place_of_a_wrong_count() {
    let mut server = Server::new();
    let (long, slow) = ("?".repeat(200_000), format!("*{}b", "a".repeat(2_000)));
    let patterns = [format!("long{long}"), format!("slow{slow}")];
    let patterns = patterns.each_ref().map(|own| (Topic::Pattern, &own[..]));
    Node::with(1, &patterns).report(&mut server);
    let slowest = format!("slow{}", "a".repeat(20_000));
    let publish = |server: &mut Server, channel: &str| {
        let outcome = server.call(vec![
            "publish".into(),
            channel.to_owned().into(),
            "m".into(),
        ]);
        (outcome.reply, outcome.events.len())
    };
    let error = (Reply::from(Error::of(UNCOUNTED)), 0);
    assert_eq!(publish(&mut server, "longer"), error);
    assert_eq!(publish(&mut server, &slowest), error);
    assert_eq!(publish(&mut server, "slower"), (Reply::Integer(0), 1));

    server.features = last_without(Rules::counts_receivers_exactly);
    assert_eq!(publish(&mut server, "longer"), (Reply::Integer(1), 1));
    assert_eq!(publish(&mut server, &slowest), (Reply::Integer(1), 1));
}

proptest! {
    #[test]
    fn at_rest_the_count_is_that_of_the_matching_subscriptions(
        steps in prop::collection::vec(
            (0..2_usize, any::<bool>(), r"[ab*?\\]{0,3}", any::<prop::sample::Index>(), 0..6_u8),
            0..40,
        ),
        channel in "[ab]{0,3}",
    ) {
        let mut server = Server::new();
        let mut nodes = [1, 2].map(|id| Node { id, ..Node::default() });
        let mut open: Vec<(usize, Topic, Bytes)> = Vec::new();
        for (at, is_pattern, name, index, action) in steps {
            let topic = if is_pattern { Topic::Pattern } else { Topic::Channel };
            match action {
                0 => nodes[at].report(&mut server),
                1 | 2 if !open.is_empty() => {
                    let (at, topic, name) = open.remove(index.index(open.len()));
                    nodes[at].tally.remove(topic, &name);
                }
                _ => {
                    nodes[at].tally.add(topic, &name.clone().into());
                    open.push((at, topic, name.into()));
                }
            }
        }
        for node in &mut nodes {
            node.report(&mut server);
        }
        open.retain(|(_, topic, name)| match topic {
            Topic::Pattern => Glob::new(name).matches(channel.as_bytes()),
            _ => *name == channel,
        });
        let reply = server.call(vec!["publish".into(), channel.into(), "m".into()]).reply;
        prop_assert_eq!(reply, Reply::count(open.len()));
    }
}
