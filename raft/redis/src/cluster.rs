//! The commands and hash slots of Redis Cluster. The node's cluster-mode port executes them.

use std::ops::Range;

use crate::route::ClusterCommand;
use crate::route::NodeCommand::Cluster;
use crate::table::{commands, help};

/// The number of hash slots.
pub const SLOT_COUNT: usize = 16_384;

commands! {
    Cluster:
    "asking" 1 [Loading Fast] NoKey, Node(Cluster(ClusterCommand::NoEffect)), "3.0.0"
        "Has no effect, because any node takes any key.";
    "cluster" -2 [] NoKey, Container, "3.0.0"
        "Describes the nodes and slots of the cluster-mode port.";
    "cluster|countkeysinslot" 3 [] NoKey: All Read, Node(Cluster(ClusterCommand::CountKeysInSlot)), "3.0.0"
        "Counts the keys in a slot.";
    "cluster|getkeysinslot" 4 [] NoKey: All Read, Node(Cluster(ClusterCommand::GetKeysInSlot)), "3.0.0"
        "Returns keys in a slot.";
    "cluster|help" 2 [Loading; DescribesTable] NoKey, View => help, "5.0.0"
        "Lists the subcommands.";
    "cluster|info" 2 [Loading] NoKey, Node(Cluster(ClusterCommand::Info)), "3.0.0"
        "Returns the state of the cluster.";
    "cluster|keyslot" 3 [Loading] NoKey, Node(Cluster(ClusterCommand::KeySlot)), "3.0.0"
        "Returns the slot of a key.";
    "cluster|myid" 2 [Loading] NoKey, Node(Cluster(ClusterCommand::MyId)), "3.0.0"
        "Returns this node's id.";
    "cluster|nodes" 2 [] NoKey, Node(Cluster(ClusterCommand::Nodes)), "3.0.0"
        "Lists the live nodes as text.";
    "cluster|shards" 2 [] NoKey, Node(Cluster(ClusterCommand::Shards)), "7.0.0"
        "Lists the live nodes, each as a shard.";
    "cluster|slot-stats" -4 [] NoKey: All Read, Node(Cluster(ClusterCommand::SlotStatistics)), "8.2.0"
        "Returns the keys, bytes and requests of slots.";
    "cluster|slots" 2 [] NoKey, Node(Cluster(ClusterCommand::Slots)), "3.0.0"
        "Lists the ranges of slots with their nodes.";
    "readonly" 1 [Loading Fast] NoKey, Node(Cluster(ClusterCommand::NoEffect)), "3.0.0"
        "Has no effect, because every node is a master.";
    "readwrite" 1 [Loading Fast] NoKey, Node(Cluster(ClusterCommand::NoEffect)), "3.0.0"
        "Has no effect, because every node is a master.";
}

/// The CRC-16/XMODEM of each byte.
static CRC_OF_BYTE: [u16; 256] = {
    let (mut table, mut byte) = ([0; 256], 0_u16);
    while byte < 256 {
        let (mut crc, mut bit) = (byte << 8, 0);
        while bit < 8 {
            crc = (crc << 1) ^ ((crc >> 15) * 0x1021);
            bit += 1;
        }
        table[byte as usize] = crc;
        byte += 1;
    }
    table
};

/// The slot of a key: the CRC-16/XMODEM of its `{tag}`, or of all of it.
pub fn slot_of(key: &[u8]) -> usize {
    let hashed = tag_of(key).map_or(key, |tag| &key[tag]);
    let crc = hashed.iter().fold(0_u16, |crc, byte| {
        (crc << 8) ^ CRC_OF_BYTE[usize::from((crc >> 8) ^ u16::from(*byte))]
    });
    usize::from(crc) % SLOT_COUNT
}

/// A key up to the end of its `{tag}`. All keys with this prefix are in its slot.
pub(crate) fn tagged_prefix(key: &[u8]) -> Option<&[u8]> {
    Some(&key[..=tag_of(key)?.end])
}

fn tag_of(key: &[u8]) -> Option<Range<usize>> {
    let start = key.iter().position(|byte| *byte == b'{')? + 1;
    let length = key[start..].iter().position(|byte| *byte == b'}')?;
    (length > 0).then_some(start..start + length)
}
