"""Measures what a job costs whose worker waits on the pusher's node. docs/benchmarks/redis.md has the method."""

import argparse
import contextlib
import selectors
import statistics
import time

from support.cluster import dev_cluster
from support.programs import allow_many_files, require, wait_for
from support.resp import Connection, Words

JOB = b"j" * 100
JOB_COUNT = 500
ROUND_COUNT = 5
CONSUMER_COUNTS = (10, 1_000)
DELIVERY_SECONDS_MAX = 10
# Before each measured push, so that the nodes are idle and the worker waits.
PAUSE_SECONDS = 0.003


def latencies(address: str) -> list[float]:
    """The median seconds from an LPUSH to its reply, and to the reply of a waiting BRPOP."""
    plain: list[float] = []
    delivered: list[float] = []
    with Connection(address) as pusher, Connection(address) as worker:
        for _ in range(JOB_COUNT):
            worker.send([["BRPOP", "jobs", 0]])
            for key, reader, times in (("plain", pusher, plain), ("jobs", worker, delivered)):
                time.sleep(PAUSE_SECONDS)
                started = time.perf_counter()
                pusher.send([["LPUSH", key, JOB]])
                reader.read()
                times.append(time.perf_counter() - started)
            require(pusher.read() == 1, "the worker has taken each earlier job")
    return [statistics.median(plain), statistics.median(delivered)]


class Group(contextlib.ExitStack):
    """A stream with waiting consumers."""

    def __init__(self, address: str, count: int) -> None:
        super().__init__()
        self.key, self.selector = f"stream{count}", self.enter_context(selectors.DefaultSelector())
        self.pusher = self.enter_context(Connection(address))
        self.pusher.call("XGROUP", "CREATE", self.key, "group", "$", "MKSTREAM")
        self.consumers = [self.enter_context(Connection(address)) for _ in range(count)]
        expected = self.blocked_count() + count
        for number, consumer in enumerate(self.consumers):
            self.selector.register(consumer.socket, selectors.EVENT_READ, number)
            consumer.send([self.read_of(number)])
        wait_for("the consumers", lambda: self.blocked_count() == expected)

    def read_of(self, number: int) -> Words:
        return ["XREADGROUP", "GROUP", "group", number, "BLOCK", 0, "STREAMS", self.key, ">"]

    def blocked_count(self) -> int:
        return int(self.pusher.call("INFO", "clients").split(b"blocked_clients:")[1].split()[0])

    def processor_seconds(self) -> float:
        lines = self.pusher.call("INFO", "cpu").split()
        return sum(float(line.split(b":")[1]) for line in lines if line.startswith((b"used_cpu_sys:", b"used_cpu_user:")))

    def seconds_of_a_job(self) -> float:
        started, count = self.processor_seconds(), JOB_COUNT // ROUND_COUNT
        for _ in range(count):
            self.pusher.call("XADD", self.key, "*", "job", JOB)
            served = [key.data for key, _ in self.selector.select(DELIVERY_SECONDS_MAX)]
            require(len(served) == 1, "one consumer gets the entry")
            self.consumers[served[0]].read()
            self.consumers[served[0]].send([self.read_of(served[0])])
        return (self.processor_seconds() - started) / count


def stream_costs(address: str) -> list[float]:
    """The median processor seconds of the node for an entry, with few and with many consumers."""
    with contextlib.ExitStack() as stack:
        groups = [stack.enter_context(Group(address, count)) for count in CONSUMER_COUNTS]
        rounds = [[group.seconds_of_a_job() for group in groups] for _ in range(ROUND_COUNT)]
    return [statistics.median(seconds) for seconds in zip(*rounds, strict=True)]


def main(arguments: argparse.Namespace) -> None:
    allow_many_files()
    print("| Nodes | LPUSH | LPUSH to delivery | Ratio | XADD, 10 consumers | XADD, 1,000 consumers | Ratio |")
    print("|---:" * 7 + "|")
    for nodes in ("1", "3"):
        with dev_cluster(arguments.program, "--nodes", nodes) as cluster:
            address = f"127.0.0.1:{cluster.ports[0]}"
            pairs = (latencies(address), stream_costs(address))
        print(f"| {nodes} |", *(f"{base * 1e6:,.0f} | {own * 1e6:,.0f} | {own / base:.2f} |" for base, own in pairs))
