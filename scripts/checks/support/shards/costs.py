"""The costs of the busiest node. The speed of a shared core drifts, so processor time is compared with an undivided twin, in turns."""

import contextlib
from collections.abc import Iterator

from support.cluster import SMALL_NODE, Nodes, address, dev_cluster, metric
from support.programs import wait_for
from support.shards import load

# The twin has the ports of these ids, which no split reaches.
TWIN_NODES = [41, 42, 43]
TWIN_SEED = address(44, "client")
TURN_COUNT = 5


def wait_for_compaction(nodes: list[int]) -> None:
    wait_for("compaction", lambda: not any(metric(address(node, "http"), "kelp_storage_compaction_debt_bytes") for node in nodes))


def table_bytes(nodes: list[int]) -> float:
    """Those of the fullest node, once no compaction is due."""
    wait_for_compaction(nodes)
    return max(metric(address(node, "http"), "kelp_storage_level_bytes") for node in nodes)


@contextlib.contextmanager
def twin_of(cluster: Nodes, keys: range) -> Iterator[None]:
    """Runs three nodes with the options and keys that `cluster` had before its first split."""
    client = address(TWIN_NODES[0], "client")
    ports = ["--resp-port", "0", "--base-port", client.split(":")[1], "--resp-cluster-port", TWIN_SEED.split(":")[1]]
    with dev_cluster(cluster.program, *ports, variables=SMALL_NODE) as twin:
        twin.kelp("shard", "enable")
        wait_for("slots on each node of the twin", lambda: len(set(load.owners(TWIN_SEED).values())) == len(TWIN_NODES))
        load.for_keys(TWIN_SEED, keys, load.write_keys)
        wait_for_compaction(TWIN_NODES)
        yield


def overwrite(nodes: list[int], seed: str, keys: range) -> list[float]:
    """Returns the processor seconds of each node, including the compaction that the writes cause."""
    before = {node: metric(address(node, "http"), "kelp_node_cpu_seconds_total") for node in nodes}
    load.for_keys(seed, keys, load.write_keys)
    wait_for_compaction(nodes)
    return [metric(address(node, "http"), "kelp_node_cpu_seconds_total") - before[node] for node in nodes]


def seconds_per_write(cluster: Nodes, seed: str, keys: range) -> list[float]:
    """Overwrites all keys in the twin and in `cluster`. The turns are summed, because only some have a compaction."""
    sides = [(TWIN_NODES, TWIN_SEED), (cluster.members(), seed)]
    size = len(keys) // TURN_COUNT
    with twin_of(cluster, keys):
        turns = [[overwrite(*side, keys[first : first + size]) for side in sides] for first in range(0, len(keys), size)]
    return [max(sum(node) for node in zip(*side, strict=True)) / len(keys) for side in zip(*turns, strict=True)]
