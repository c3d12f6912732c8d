"""A counter, a queue and a channel of one shard, with clients on one node of another."""

import itertools
import threading
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from support.programs import require, wait_for
from support.resp import Connection, ErrorReply, Word
from support.shards.load import REFUSALS, WRITE_PAUSE_SECONDS

# The counter's value is the message.
SCRIPT = "local n = redis.call('INCR', KEYS[1]) redis.call('PUBLISH', KEYS[1], n) return n"


class RelayedLoad:
    """Runs from its creation until `check` or `close`."""

    def __init__(self, address: str, prefix: str) -> None:
        self.address, self.prefix = address, prefix
        self.counter, self.queue, self.channel = (f"{prefix}:{name}" for name in ["counter", "queue", "channel"])
        self.numbers = itertools.count()
        # By command: how many have an unknown outcome.
        self.unknown: Counter[str] = Counter()
        self.counts: list[int] = []
        self.pushed: list[int] = []
        self.popped: list[int] = []
        self.published: list[int] = []
        # The messages of each connection.
        self.subscriptions: list[list[int]] = []
        self.stop = threading.Event()
        steps = [self.write, self.work, self.listen]
        self.pool = ThreadPoolExecutor(len(steps))
        self.clients = [self.pool.submit(self.repeat, step) for step in steps]

    def repeat(self, step: Callable[[Connection], None]) -> None:
        while not self.stop.wait(WRITE_PAUSE_SECONDS):
            try:
                with Connection(self.address) as connection:
                    while not self.stop.wait(WRITE_PAUSE_SECONDS):
                        step(connection)
            except OSError:
                continue
            except ErrorReply as error:
                if not str(error).startswith((*REFUSALS, "INDOUBT")):
                    raise

    def call(self, connection: Connection, name: str, *words: Word) -> Any:
        try:
            return connection.call(name, *words)
        except (OSError, ErrorReply) as error:
            self.unknown[name] += not str(error).startswith(REFUSALS)
            raise

    def write(self, connection: Connection) -> None:
        self.counts.append(self.call(connection, "INCR", self.counter))
        job = next(self.numbers)
        self.call(connection, "RPUSH", self.queue, job)
        self.pushed.append(job)
        self.published.append(self.call(connection, "EVAL", SCRIPT, 1, self.channel))

    def work(self, connection: Connection) -> None:
        if job := self.call(connection, "LPOP", self.queue):
            self.popped.append(int(job))
        if reply := self.call(connection, "BLPOP", self.queue, 1):
            self.popped.append(int(reply[1]))

    def listen(self, connection: Connection) -> None:
        connection.call("SUBSCRIBE", self.channel)
        self.subscriptions.append([])
        while not self.stop.wait(WRITE_PAUSE_SECONDS):
            connection.send([["PING"]])
            while (message := connection.read())[0] == b"message":
                self.subscriptions[-1].append(int(message[2]))

    def progress(self) -> list[int]:
        for client in self.clients:
            if client.done():
                client.result()
        return [len(self.counts), len(self.popped), sum(map(len, self.subscriptions))]

    def await_progress(self) -> None:
        before = self.progress()
        wait_for(f"counts, jobs and messages of {self.prefix}", lambda: all(map(int.__gt__, self.progress(), before)))

    def close(self) -> None:
        self.stop.set()
        self.pool.shutdown()

    def check(self, is_upgraded: bool) -> None:
        """During an upgrade, a pop of unknown outcome may lose its job, and a subscriber may miss messages."""
        self.close()
        counts, jobs, messages = self.progress()
        with Connection(self.address) as connection:
            for name, key, replies in [("INCR", self.counter, self.counts), ("EVAL", self.channel, self.published)]:
                unacknowledged = int(connection.call("GET", key)) - len(replies)
                is_once = replies == sorted(set(replies)) and 0 <= unacknowledged <= self.unknown[name]
                require(is_once, f"each {name} of {key} has run once")
            found = self.popped + [int(job) for job in connection.call("LRANGE", self.queue, 0, -1)]
        lost = set(self.pushed) - set(found)
        require(len(found) == len(set(found)), f"{self.queue} has no job twice")
        require(len(set(found) - set(self.pushed)) <= self.unknown["RPUSH"], f"{self.queue} has no refused job")
        require(len(lost) <= self.unknown["LPOP"] + self.unknown["BLPOP"], f"{self.queue} has lost no job: {lost}")
        steps = {later - earlier for own in self.subscriptions for earlier, later in itertools.pairwise(own)}
        require(all(step > 0 for step in steps), f"the messages of {self.channel} arrive once and in order")
        if is_upgraded:
            require(steps == {1}, f"the messages of {self.channel} have no gap")
            require(not self.unknown.total(), f"each command of {self.prefix} has a known outcome: {self.unknown}")
        print(f"{self.prefix}: {counts} increments, {jobs} jobs, {messages} messages, {self.unknown.total()} unknown outcomes", flush=True)
