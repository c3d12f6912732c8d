"""Random commands on the keys of one type, from the patterns in commands.txt."""

import random
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from support.resp import Word, Words

MAIN_KEY = "k"
OTHER_KEYS = ["other1", "other2"]
# Around the limits of a value in a page, of an inline collection, and of a name or element in a page.
LONG_BYTES = [255, 257, 2_100, 4_090, 4_200]
# Up to this size, a command that visits a whole key is as likely as another.
SMALL_SIZE = 300


class Kind(NamedTuple):
    # The sizes at which the layout or the method of a removal changes.
    limits: list[int]
    size: str
    read_all: str
    scan: str | None = None


KINDS = {
    "string": Kind([8_192, 65_536], "STRLEN", "GET"),
    "hash": Kind([128, 4_096, 65_536], "HLEN", "HGETALL", "HSCAN"),
    "set": Kind([128, 4_096, 65_536, 1_048_576], "SCARD", "SMEMBERS", "SSCAN"),
    "zset": Kind([128, 4_096, 32_768], "ZCARD", "ZRANGE 0 -1 WITHSCORES", "ZSCAN"),
    "list": Kind([128, 4_096, 131_072], "LLEN", "LRANGE 0 -1"),
    "stream": Kind([128, 4_096], "XLEN", "XRANGE - +"),
}


SECTIONS = Path(__file__).with_suffix(".txt").read_text().split("\n[")


def kinds_only_in(server: str) -> list[str]:
    return [section.partition("]")[0] for section in SECTIONS if section.startswith(f"{server} ")]


def patterns_of(kind: str) -> list[list[str]]:
    own = [section for section in SECTIONS if section.startswith(("all]", f"{kind}]"))]
    return [line.split() for section in own for line in section.splitlines()[1:]]


class Commands:
    def __init__(self, kind: str, limit: int, seed: int) -> None:
        self.kind, self.limit, self.patterns = kind, limit, patterns_of(kind)
        self.random = random.Random(f"{kind} {limit} {seed}")
        # One long element would keep a collection from the layouts of short ones.
        self.has_long_texts = False
        choice, below = self.random.choice, self.random.randrange
        self.makers: dict[str, Callable[[], Word]] = {
            "k": lambda: MAIN_KEY if below(4) else choice(OTHER_KEYS),
            "d": lambda: choice(OTHER_KEYS),
            "m": lambda: self.text("m", below(2 * limit)),
            "v": lambda: self.text("", below(100)),
            "i": lambda: below(-limit, limit),
            "u": lambda: below(limit),
            "c": lambda: below(9),
            "s": lambda: str(below(-limit, limit) / 2),
            "e": lambda: f"1-{below(3 * limit)}",
        }

    def text(self, prefix: str, number: int) -> str:
        is_long = self.has_long_texts and number % 41 == 0 and number < 4_000
        return f"{prefix}{number}".ljust(LONG_BYTES[number % len(LONG_BYTES)] if is_long else 0, ".")

    def expand(self, pattern: list[str], repeat_count: int) -> Words:
        if ":" in pattern:
            at = pattern.index(":")
            pattern = pattern[:at] + pattern[at + 1 : -1] * repeat_count
        words = (self.random.choice(word.split("|")) if "|" in word else word for word in pattern)
        return [self.makers[word]() if word in self.makers else word for word in words if word != "-"]

    def some(self, count: int, uses: str) -> list[Words]:
        """`uses` has `r` for reads and `w` for writes."""
        patterns = [pattern for pattern in self.patterns if pattern[0].lower() in uses]
        whole = 1 if self.kind == "string" else min(1, SMALL_SIZE / self.limit)
        chosen = self.random.choices(patterns, [whole if pattern[0].isupper() else 1 for pattern in patterns], k=count)
        return [self.expand(pattern[1:], self.random.randint(1, 8)) for pattern in chosen]

    def resize(self, size: int, change: int) -> list[Words]:
        """Commands that change the size of the main key by up to `change`."""
        match self.kind, change > 0:
            case "string", True:
                return [["APPEND", MAIN_KEY, self.random.randbytes(change)]]
            case "string", False:
                return [["SET", MAIN_KEY, self.random.randbytes(size + change)]]
            case "list", False:
                # The search moves the list into pages.
                return [["LPOP", MAIN_KEY, -change], ["RPUSH", MAIN_KEY, "last"], ["LREM", MAIN_KEY, 1, "last"]]
            case "stream", True:
                return [["XADD", MAIN_KEY, "1-*", "f", "v"]] * change
            case "stream", False:
                return [["XTRIM", MAIN_KEY, "MAXLEN", size + change]]
        adds = {"hash": "HSET : m c ...", "set": "SADD : m ...", "zset": "ZADD : s m ...", "list": "RPUSH : m ..."}
        removes = {"hash": "HDEL : m ...", "set": "SREM : m ...", "zset": "ZREM : m ..."}
        name, *words = self.expand((adds if change > 0 else removes)[self.kind].split(), abs(change))
        return [[name, MAIN_KEY, *words]]
