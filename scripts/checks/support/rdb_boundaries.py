"""Values on both sides of each boundary of the RDB encodings, and the way to read them from any server."""

import hashlib
import re
from collections.abc import Iterator
from typing import Any

from support.resp import Connection, Word, Words

MIB = 1 << 20
# A string in a listpack is 1, 2 or 5 bytes longer, and that size follows it in groups of 7 bits.
# Redis 8.8 and Valkey 9.1 write the size of these two strings in one byte less than earlier releases.
VERSION_SPECIFIC_LENGTHS = [(1 << 14) - 6, (1 << 21) - 6]
# Lengths of RDB strings, of listpack strings, and of the sizes that follow them.
LENGTHS = [0, 1, 20, 21, 63, 64, 125, 126, 253, 254, 4095, 4096, 16377, 16379, 16383, 16384, 65535, 65536]
LENGTHS += [(1 << 21) - 7, (1 << 21) - 5]
INTEGERS = [sign * (1 << bits) + step for bits in [7, 12, 15, 23, 31, 32, 63] for sign in [1, -1] for step in [-1, 0]]
NUMBERS: Words = [*INTEGERS, 0, -1, 12, 13, "-0", "+1", "01", " 1", "1.0"]
SCORES = ["inf", "-inf", "0", "5e-324", "2.2250738585072014e-308", "1.7976931348623157e308", "9007199254740993", "0.1"]
# Counts in a length, and those at which a server stops packing a collection.
COUNTS = [63, 64, 128, 129, 512, 513, 16383, 16384]
ID_PARTS = [1, 2, 64, 128, 129, 4096, 4097, 1 << 14, 1 << 32, (1 << 63) - 1, 1 << 63, (1 << 63) + 1, (1 << 64) - 1]
FAR_MILLIS = 4_000_000_000_000


def unparsed(connection: Connection, *words: Word) -> bytes:
    """The bytes of a reply. Parsing a million strings would take most of the check's time."""
    connection.send([words, ["echo", "end of the reply"]])
    received = bytearray()
    while not received.endswith(b"end of the reply\r\n"):
        piece = connection.replies.read1(MIB)
        received += piece
        if not piece or received.startswith(b"-"):
            raise ConnectionError(f"{words}: {received[:200]!r}")
    return bytes(received)


def text(length: int) -> bytes:
    """It does not compress, so a server saves it with its length."""
    return hashlib.shake_128(b"%d" % length).digest(length)


def in_each_type(name: str, value: Word) -> Iterator[Words]:
    yield ["set", f"string:{name}", value]
    yield ["rpush", f"list:{name}", "first", value, "last"]
    yield ["sadd", f"set:{name}", value]
    yield ["zadd", f"zset:{name}", 1, value]
    yield ["hset", f"hash:{name}", value, value]
    # The names of the first entry are those of the node. The third entry has its own.
    for number, fields in enumerate([[value, value], [value, "v"], ["f", value, value, "v"]], 1):
        yield ["xadd", f"stream:{name}", number, *fields]


def common_values() -> Iterator[Words]:
    for length in LENGTHS:
        yield from in_each_type(f"length:{length}", text(length))
    for length in [63, 64, 16383, 16384]:
        yield ["set", text(length), b"x" * length]
        yield ["xgroup", "create", "names", text(length), 0, "mkstream"]
        yield ["xgroup", "createconsumer", "names", text(length), text(length)]
    for number in NUMBERS:
        yield from in_each_type(f"number:{number!r}", number)
        yield ["set", number, "key"]
    for score in SCORES:
        yield ["zadd", "scores", score, score]
    for count in COUNTS:
        yield ["rpush", f"list:count:{count}", *range(count)]
        yield ["sadd", f"set:count:{count}", *range(count)]
        pairs = [number // 2 for number in range(2 * count)]
        yield ["zadd", f"zset:count:{count}", *pairs]
        yield ["hset", f"hash:count:{count}", *pairs]
    for time in [FAR_MILLIS, (1 << 46) - 1, 1 << 48, (1 << 63) - 1]:
        yield ["set", f"expiry:{time}", "v", "pxat", time]
    yield from streams()


def streams() -> Iterator[Words]:
    # A node with one entry of n fields has 2n + 8 items, and the entry ends with the number n + 3.
    for count in [124, 125, 127, 128, 4092, 4093, 4095, 4096, 32763, 32764]:
        yield ["xadd", f"stream:fields:{count}", 1, *range(2 * count)]
    for count in [99, 100, 101, 201]:
        for number in range(count):
            yield ["xadd", f"stream:entries:{count}", number + 1, "f", number]
    # An id is stored as its signed distance from the first of its node.
    for first in [1, (1 << 64) - 1]:
        key = f"stream:ids:{first}"
        ids = [f"0-{first}", *(f"{millis}-{sequence}" for millis in ID_PARTS for sequence in ID_PARTS[::3])]
        yield from (["xadd", key, entry, "f", "v"] for entry in ids)
        yield ["xgroup", "create", key, "g", ids[-1]]
        for entry, count in zip(ids, [0, 63, 64, 16383, 16384, (1 << 32) - 1, 1 << 32, (1 << 63) - 1], strict=False):
            yield ["xclaim", key, "g", "c", 0, entry, "retrycount", count, "force", "justid"]
        yield ["xdel", key, ids[1]]
        yield ["xsetid", key, ids[-1], "entriesadded", (1 << 63) - 1]


def version_specific_values() -> Iterator[Words]:
    for length in VERSION_SPECIFIC_LENGTHS:
        yield from in_each_type(f"length:{length}", text(length))


def field_ttls() -> Iterator[Words]:
    """Redis stores the distance from the earliest time, plus 1, as a length."""
    for distance in [0, 62, 63, 16382, 16383, (1 << 32) - 2, (1 << 32) - 1, (1 << 46) - 1 - FAR_MILLIS]:
        yield ["hset", "ttls", distance, "v", "lasting", "v"]
        yield ["hpexpireat", "ttls", FAR_MILLIS + distance, "fields", 1, distance]


def large_values() -> Iterator[Words]:
    """Each is over the limit of a value, or of one piece of an import."""
    yield ["setbit", "large:bitmap", 200_000_000, 1]
    yield ["setrange", "large:bitmap", MIB - 5, text(2 * MIB)]
    yield ["pexpireat", "large:bitmap", FAR_MILLIS]
    yield ["setbit", "large:zeros", 8 * 17 * MIB - 1, 0]
    yield ["xadd", "large:fields", 1, *["f", ""] * 300_000]
    yield ["xadd", "large:entry", 1, "a", text(8 * MIB), "b", text(8 * MIB + MIB // 2)]
    yield ["hset", "large:field", text(MIB // 2), text(16 * MIB)]
    yield ["rpush", "large:item", text(16 * MIB + 1)]
    for number in range(1, 13):
        yield ["xadd", "large:stream", number, "f", text(MIB)]
    yield ["xgroup", "create", "large:stream", "g", 0]
    yield ["xclaim", "large:stream", "g", "c", 0, *range(1, 13), "force", "justid"]
    yield ["xtrim", "large:stream", "maxlen", 11]
    yield ["xdel", "large:stream", 5]


def write(port: int, commands: Iterator[Words]) -> None:
    connection = Connection(f"127.0.0.1:{port}")
    for words in commands:
        connection.call(*words)


def contents(port: int) -> dict[bytes, str]:
    """A digest for each key of database 0."""
    connection = Connection(f"127.0.0.1:{port}")
    keys = connection.call("keys", "*")
    return {key: digest([value_of(connection, key), connection.call("pexpiretime", key)]) for key in keys}


def digest(value: Any) -> str:
    if isinstance(value, list):
        value = repr([item if isinstance(item, bytes) and len(item) < 64 else digest(item) for item in value]).encode()
    return hashlib.sha256(value if isinstance(value, bytes) else repr(value).encode()).hexdigest()


def value_of(connection: Connection, key: bytes) -> Any:
    call = connection.call
    match call("type", key):
        case b"string":
            return [call("getrange", key, start, start + MIB - 1) for start in range(0, call("strlen", key), MIB)]
        case b"list":
            return unparsed(connection, "lrange", key, 0, -1)
        case b"set":
            return sorted(call("smembers", key))
        case b"zset":
            items = call("zrange", key, 0, -1, "withscores")
            return [items[::2], [float(score).hex().encode() for score in items[1::2]]]
        case b"hash":
            items = call("hgetall", key)
            times = call("hpexpiretime", key, "fields", len(items) // 2, *items[::2]) if key == b"ttls" else items[::2]
            return sorted(b"%d %s %r %s" % (len(name), name, time, value) for name, value, time in zip(items[::2], items[1::2], times, strict=True))
    # Only a read from the end follows the sizes behind the items.
    parts: list[Any] = [unparsed(connection, "xrange", key, "-", "+"), unparsed(connection, "xrevrange", key, "+", "-")]
    counters = rb"(?:last-generated-id|max-deleted-entry-id|entries-added)\r\n(?:\$\d+\r\n|:)[\d-]+"
    parts += re.findall(counters, unparsed(connection, "xinfo", "stream", key))
    for group in call("xinfo", "groups", key):
        pending = [[entry, owner, count] for entry, owner, _, count in call("xpending", key, group[1], "-", "+", 100)]
        parts.append([group[1], group[3], group[group.index(b"last-delivered-id") + 1], pending])
    return parts
