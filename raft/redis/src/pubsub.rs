//! Pub/sub commands. Only a message from a script or a transaction goes through the log.

use bytes::Bytes;

use crate::event_channels::check_unreserved;
use crate::route::NodeCommand::{AllNodes, Subscribe, Unsubscribe};
use crate::route::{AllNodesCommand, DirectCommand};
use crate::subscribers::Topic;
use crate::table::{commands, help};
use crate::{Context, Event, Reply, Result, Rules, subscribers};

commands! {
    PubSub:
    "kelp.subscribers" -3 [Write Internal] NoKey, Log => subscribers::write, "7.4.0"
        "Writes or removes one node's counts of subscribers.";
    "pubsub|help" 2 [Loading; DescribesTable] NoKey, View => help, "5.0.0"
        "Lists the subcommands.";
    "psubscribe" -2 [PubSub NoScript Loading; AffectsOthers] NoKey, Node(Subscribe(Topic::Pattern)), "2.0.0"
        "Subscribes to channels by pattern.";
    "publish" 3 [PubSub Fast MayWrite; AffectsOthers] NoKey, Direct(DirectCommand::Publish(Topic::Channel)) => publish(Topic::Channel), "2.0.0"
        "Sends a message to the subscribers on all nodes.";
    "pubsub" -2 [] NoKey, Container, "2.8.0"
        "Describes the subscriptions on all nodes.";
    "pubsub|channels" -2 [PubSub Loading; OneOptionalArgument] NoKey, Node(AllNodes(AllNodesCommand::Channels(Topic::Channel))), "2.8.0"
        "Lists the channels with subscribers.";
    "pubsub|numpat" 2 [PubSub Loading] NoKey, Node(AllNodes(AllNodesCommand::PatternCount)), "2.8.0"
        "Counts the distinct patterns.";
    "pubsub|numsub" -2 [PubSub Loading] NoKey, Node(AllNodes(AllNodesCommand::SubscriberCounts(Topic::Channel))), "2.8.0"
        "Counts the subscribers of channels." { in_script: subscribers::numsub, script_rule: Rules::counts_subscribers };
    "pubsub|shardchannels" -2 [PubSub Loading; OneOptionalArgument] NoKey, Node(AllNodes(AllNodesCommand::Channels(Topic::Shard))), "7.0.0"
        "Lists the shard channels with subscribers.";
    "pubsub|shardnumsub" -2 [PubSub Loading] NoKey, Node(AllNodes(AllNodesCommand::SubscriberCounts(Topic::Shard))), "7.0.0"
        "Counts the subscribers of shard channels." { in_script: subscribers::numsub, script_rule: Rules::counts_subscribers };
    "punsubscribe" -1 [PubSub NoScript Loading] NoKey, Node(Unsubscribe(Topic::Pattern)), "2.0.0"
        "Ends pattern subscriptions.";
    "spublish" 3 [PubSub Fast MayWrite; AffectsOthers] OneKey: Channel, Direct(DirectCommand::Publish(Topic::Shard)) => publish(Topic::Shard), "7.0.0"
        "Sends a message to a shard channel.";
    "ssubscribe" -2 [PubSub NoScript Loading; AffectsOthers] Range(1, -1, 1): Channel, Node(Subscribe(Topic::Shard)), "7.0.0"
        "Subscribes to shard channels.";
    "subscribe" -2 [PubSub NoScript Loading; AffectsOthers] NoKey, Node(Subscribe(Topic::Channel)), "2.0.0"
        "Subscribes to channels.";
    "sunsubscribe" -1 [PubSub NoScript Loading] Range(1, -1, 1): Channel, Node(Unsubscribe(Topic::Shard)), "7.0.0"
        "Ends shard channel subscriptions.";
    "unsubscribe" -1 [PubSub NoScript Loading] NoKey, Node(Unsubscribe(Topic::Channel)), "2.0.0"
        "Ends channel subscriptions.";
}

fn publish(context: &mut Context<'_>, arguments: &[Bytes], topic: Topic) -> Result<Reply> {
    if context.rules.reserves_sentinel_channels() {
        check_unreserved(&arguments[1])?;
    }
    // Copies, so that a queued message does not retain the whole request.
    let [channel, payload] = [1, 2].map(|at| Bytes::copy_from_slice(&arguments[at]));
    context.charge(3 * (channel.len() + payload.len()) as u64)?;
    let is_sharded = topic == Topic::Shard;
    let count = if context.rules.counts_subscribers() {
        subscribers::receivers(context, &channel, is_sharded)?
    } else {
        0
    };
    context.emit(Event::Message {
        channel,
        payload,
        is_sharded,
    })?;
    Ok(Reply::count(count))
}
