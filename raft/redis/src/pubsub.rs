//! Pub/sub commands. Only a message from a script or a transaction goes through the log.

use bytes::Bytes;

use crate::arguments::is;
use crate::table::{commands, help};
use crate::{Context, Event, RELEASE_0_3_FEATURES, Reply, Result, subscribers};

commands! {
    "pubsub":
    "kelp.subscribers" -3 [Write Internal] NoKey, Data(subscribers::write), "7.4.0"
        "Writes or removes one node's counts of subscribers.";
    "pubsub|help" 2 [Loading] NoKey, Data(help), "5.0.0"
        "Lists the subcommands.";
    "psubscribe" -2 [PubSub NoScript Loading] NoKey, Node, "2.0.0"
        "Subscribes to channels by pattern.";
    "publish" 3 [PubSub Fast MayWrite] NoKey, Data(publish), "2.0.0"
        "Sends a message to the subscribers on all nodes.";
    "pubsub" -2 [] NoKey, Container, "2.8.0"
        "Describes the subscriptions on all nodes.";
    "pubsub|channels" -2 [PubSub Loading] NoKey, Node, "2.8.0"
        "Lists the channels with subscribers.";
    "pubsub|numpat" 2 [PubSub Loading] NoKey, Node, "2.8.0"
        "Counts the distinct patterns.";
    "pubsub|numsub" -2 [PubSub Loading] NoKey, Node, "2.8.0"
        "Counts the subscribers of channels.";
    "pubsub|shardchannels" -2 [PubSub Loading] NoKey, Node, "7.0.0"
        "Lists the shard channels with subscribers.";
    "pubsub|shardnumsub" -2 [PubSub Loading] NoKey, Node, "7.0.0"
        "Counts the subscribers of shard channels.";
    "punsubscribe" -1 [PubSub NoScript Loading] NoKey, Node, "2.0.0"
        "Ends pattern subscriptions.";
    "spublish" 3 [PubSub Fast MayWrite] OneKey, Data(publish), "7.0.0"
        "Sends a message to a shard channel.";
    "ssubscribe" -2 [PubSub NoScript Loading] Range(1, -1, 1), Node, "7.0.0"
        "Subscribes to shard channels.";
    "subscribe" -2 [PubSub NoScript Loading] NoKey, Node, "2.0.0"
        "Subscribes to channels.";
    "sunsubscribe" -1 [PubSub NoScript Loading] Range(1, -1, 1), Node, "7.0.0"
        "Ends shard channel subscriptions.";
    "unsubscribe" -1 [PubSub NoScript Loading] NoKey, Node, "2.0.0"
        "Ends channel subscriptions.";
}

fn publish(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    // Copies, so that a queued message does not retain the whole request.
    let [channel, payload] = [1, 2].map(|at| Bytes::copy_from_slice(&arguments[at]));
    context.charge(3 * (channel.len() + payload.len()) as u64)?;
    let is_sharded = is(&arguments[0], "spublish");
    let count = if context.has_features(RELEASE_0_3_FEATURES) {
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
