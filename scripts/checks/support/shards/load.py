"""Writes to the Redis ports, and checks them. A client library would repeat writes whose outcome is unknown."""

import binascii
import hashlib
import itertools
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from support.programs import require
from support.resp import Connection, ErrorReply

SLOT_COUNT = 16384
VALUE_BYTES = 200
PIPELINE_DEPTH = 500
# Short beside the pause that a ledger measures.
WRITE_PAUSE_SECONDS = 0.02
# These errors promise that the command was not executed.
REFUSALS = ("MOVED", "TRYAGAIN", "CLUSTERDOWN", "LOADING")


def slot_of(key: bytes) -> int:
    return binascii.crc_hqx(key, 0) % SLOT_COUNT


def owners(seed: str) -> dict[int, str]:
    """The address for each slot."""
    with Connection(seed) as connection:
        ranges = connection.call(b"CLUSTER", b"SLOTS")
    return {slot: f"{node[0].decode()}:{node[1]}" for first, last, node, *_ in ranges for slot in range(first, last + 1)}


def value_of(key: bytes) -> bytes:
    return hashlib.shake_128(key).digest(VALUE_BYTES)


def write_keys(connection: Connection, keys: list[bytes]) -> None:
    connection.pipeline([[b"SET", key, value_of(key)] for key in keys])


def check_keys(connection: Connection, keys: list[bytes]) -> None:
    for key, value in zip(keys, connection.pipeline([[b"GET", key] for key in keys]), strict=True):
        require(value == value_of(key), f"{key!r} has its value")


def for_keys(seed: str, numbers: range, action: Callable[[Connection, list[bytes]], None]) -> None:
    """Works on all nodes at once, with one connection to each."""
    by_slot = owners(seed)
    by_node: dict[str, list[bytes]] = {}
    for number in numbers:
        key = b"key:%d" % number
        by_node.setdefault(by_slot[slot_of(key)], []).append(key)

    def work(address: str) -> None:
        with Connection(address) as connection:
            for first in range(0, len(by_node[address]), PIPELINE_DEPTH):
                action(connection, by_node[address][first : first + PIPELINE_DEPTH])

    with ThreadPoolExecutor(len(by_node)) as pool:
        list(pool.map(work, by_node))


class Ledger(threading.Thread):
    """Appends numbers to a list in one slot, each once, and records the outcomes."""

    def __init__(self, slot: int, seeds: list[str]) -> None:
        super().__init__(daemon=True)
        self.slot = slot
        self.key = next(key for number in itertools.count() if slot_of(key := b"ledger:%d" % number) == slot)
        self.seeds = itertools.cycle(seeds)
        self.last_number = 0
        # The length of the list after each acknowledged number.
        self.acknowledged: dict[int, int] = {}
        self.unknown: set[int] = set()
        self.errors: list[str] = []
        self.times: list[float] = []
        self.stop = threading.Event()

    def run(self) -> None:
        owner = None
        while not self.stop.wait(WRITE_PAUSE_SECONDS):
            try:
                with Connection(owner or next(self.seeds)) as connection:
                    owner = self.write_until_moved(connection)
            except OSError:
                owner = None

    def write_until_moved(self, connection: Connection) -> str | None:
        while not self.stop.is_set():
            number = self.last_number = self.last_number + 1
            self.unknown.add(number)
            try:
                self.acknowledged[number] = connection.call(b"RPUSH", self.key, b"%d" % number)
                self.unknown.remove(number)
                self.times.append(time.monotonic())
            except ErrorReply as error:
                code, *words = str(error).split()
                if code in REFUSALS:
                    self.unknown.remove(number)
                elif code != "INDOUBT":
                    self.errors.append(str(error))
                if code == "MOVED":
                    return words[-1]
            self.stop.wait(WRITE_PAUSE_SECONDS)
        return None

    def longest_pause(self) -> float:
        return max(later - earlier for earlier, later in itertools.pairwise(self.times))

    def check(self, seed: str) -> None:
        """Stops, and compares the list with the outcomes. `seed` is a cluster-mode port."""
        self.stop.set()
        self.join()
        with Connection(owners(seed)[self.slot]) as connection:
            stored = [int(number) for number in connection.call(b"LRANGE", self.key, b"0", b"-1")]
        lost = [number for number, length in self.acknowledged.items() if stored[length - 1 : length] != [number]]
        refused = set(stored) - self.acknowledged.keys() - self.unknown
        require(not lost, f"slot {self.slot} has each acknowledged write in its place: {lost[:10]}")
        require(len(set(stored)) == len(stored), f"slot {self.slot} has no write twice")
        require(not refused, f"slot {self.slot} has no refused write: {refused}")
        require(not self.errors, f"slot {self.slot} got only documented errors: {self.errors[:3]}")
