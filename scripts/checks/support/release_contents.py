"""What scripts/checks/release-data writes with the program of a release, and how it reads that back."""

import hashlib
import time
from collections.abc import Callable
from typing import Any

from support.resp import Connection, ErrorReply, Word, Words

# The feature versions that add something to write. docs/operations/upgrades.md lists all.
COLLECTIONS, USERS, CHANNELS, PAGES, OWN_COMMANDS = 7, 8, 9, 11, 13

DATABASE_COUNT = 16
# No deadline passes before the year 2150.
DATE_MS = 7_258_118_400_000
TTL_SECONDS = 130 * 365 * 86_400
# The old program reports a TTL by its own clock, which may differ from the wall clock by 250 ms.
CLOCK_ERROR_MS = 500
# An inline collection has at most 128 elements. The leader converts 2,048 elements from rows to pages in a step.
ELEMENT_COUNTS = {"inline": 5, "large": 140, "huge": 2_200}
# A string goes into segments from 8 KiB or from 64 KiB on, depending on the feature version.
SEGMENTED_BYTES = [9_000, 70_000]
# The key of a row holds only 4,096 bytes of a name.
LONG_NAME = "n" * 4_100
PASSWORD = "the password of a test user"

ADD_MEMBERS = """
for number = tonumber(ARGV[1]), tonumber(ARGV[2]) do
    redis.call('hset', KEYS[1], 'f' .. number, number)
    redis.call('sadd', KEYS[2], 'm' .. number)
    redis.call('zadd', KEYS[3], number % 50 / 4, 'm' .. number)
end"""

# Each call has another result from the feature version in its comment on. The list keeps the results.
RECORD_RULES = """
for _, call in ipairs({
    {'msetex', 1, KEYS[2], 'from 9'}, -- 9
    {'kelp.get', KEYS[2]}, -- 13
    {'object', 'idletime', KEYS[1]}, -- 22
    {'bitcount', KEYS[2], 0}, -- 23
}) do
    redis.call('rpush', KEYS[1], cjson.encode(redis.pcall(unpack(call))))
end"""

STORED_SCRIPT = "return 'stored'"

# Runs the old `kelp` with these words and this input, and returns its JSON.
Kelp = Callable[[list[str], str], Any]


class Contents:
    """The data of one cluster. Each round adds keys of its own, and changes some of the earlier rounds."""

    def __init__(self, kelp: Kelp) -> None:
        self.kelp = kelp
        self.version = 0
        self.round_count = 0
        self.revisions: dict[str, int] = {}
        # The rounds that have added users and functions.
        self.redis_rounds: list[str] = []

    def write_round(self, connection: Connection, version: int, tag: str) -> None:
        """Writes all that this feature version can store. The keys of database 0 have the hash tag `tag`."""
        self.version = version
        self.round_count += 1
        name = f"r{self.round_count}"
        own, shared = f"{{{tag}}}{name}", f"{{{tag}}}shared"
        self.write_by_client_port(own)
        commands = strings(own, shared)
        if version >= COLLECTIONS:
            commands += other_strings(own, shared) + collections(own, shared, self.round_count) + functions(name, own)
        if version >= OWN_COMMANDS:
            commands += [["KELP.ONCE", name, "INCR", f"{own}:once"]] * 2
        for words in commands:
            connection.call(*words)
        if version >= USERS:
            self.write_users(connection, name, own)
            self.redis_rounds.append(name)

    def write_by_client_port(self, own: str) -> None:
        self.revisions[f"{own}:put"] = self.kelp(["put", f"{own}:put", "value"], "")["revision"]
        self.kelp(["put", f"{own}:put-ttl", "value", "--ttl", f"{TTL_SECONDS}s"], "")
        self.kelp(["cas", f"{own}:cas", "--absent", "value"], "")
        self.kelp(["incr", f"{own}:incr", "7"], "")
        self.kelp(["batch"], f"put {own}:batch value\ndel {own}:incr\n")
        self.kelp(["txn"], f"if {own}:cas = value\nthen put {own}:txn then\nelse put {own}:txn else\n")

    def write_users(self, connection: Connection, name: str, own: str) -> None:
        connection.call("ACL", "SETUSER", name, "on", f">{PASSWORD}", f"~{own}:*", "+@read", "-strlen")
        connection.call("ACL", "SETUSER", f"{name}-off", "off", "~*", "+get")
        connection.call("ACL", "SETUSER", f"{name}-removed", "on")
        connection.call("ACL", "DELUSER", f"{name}-removed")
        limits = ["--channel", "news", "--database", "3"] if self.version >= CHANNELS else []
        self.kelp(["user", "add", f"{name}-app", "--role", "write", "--prefix", own, "--certificate", f"{name}-app", *limits], "")

    def write_huge_collections(self, connection: Connection) -> None:
        for first in range(0, ELEMENT_COUNTS["huge"], 100):
            connection.call("EVAL", ADD_MEMBERS, 3, "huge:hash", "huge:set", "huge:zset", first, first + 99)

    def read(self, connection: Connection) -> dict[str, Any]:
        """Reads everything, and leaves the connection logged in as another user. node/tests/it/releases.rs describes the result."""
        transcript = Transcript(connection)
        for database in range(DATABASE_COUNT):
            transcript.read_database(database)
        transcript.ask("SELECT", 0)
        if self.redis_rounds:
            transcript.ask("CONFIG", "GET", "maxmemory-policy")
            transcript.ask("EVALSHA_RO", hashlib.sha1(STORED_SCRIPT.encode()).hexdigest(), 0)
            transcript.ask("FUNCTION", "LIST", "WITHCODE")
            for name in self.redis_rounds:
                transcript.ask("FCALL_RO", name, 0)
            for user in transcript.ask("ACL", "USERS"):
                transcript.ask("ACL", "GETUSER", user)
            for name in self.redis_rounds:
                transcript.ask("AUTH", name, PASSWORD)
                for key in self.revisions:
                    transcript.ask("GET", key)
                    transcript.ask("STRLEN", key)
        return {"replies": transcript.replies, "deadlines": transcript.deadlines, "revisions": dict(self.revisions)}


def strings(own: str, shared: str) -> list[Words]:
    return [
        ["SET", f"{own}:binary".encode() + b"\x00\xff", bytes(range(256))],
        ["MSET", f"{own}:empty", "", f"{own}:deleted", "value"],
        ["DEL", f"{own}:deleted"],
        ["INCRBY", f"{shared}:counter", 3],
        ["APPEND", f"{shared}:appended", own],
        ["SET", f"{own}:ttl", "value", "EX", TTL_SECONDS],
        ["SET", f"{own}:pxat", "value", "PXAT", DATE_MS],
        ["SET", f"{own}:persisted", "value", "EX", TTL_SECONDS],
        ["PERSIST", f"{own}:persisted"],
        ["SET", f"{own}:expired", "value", "PX", 1],
        ["SELECT", 9],
        ["SET", "flushed", "value"],
        ["FLUSHDB"],
        ["SELECT", DATABASE_COUNT - 1],
        ["SET", own, "value", "EX", TTL_SECONDS],
        ["SELECT", 0],
    ]


def other_strings(own: str, shared: str) -> list[Words]:
    commands: list[Words] = [
        ["SET", f"{own}:date", "value", "PXAT", DATE_MS],
        ["SETBIT", f"{own}:bitmap", 100, 1],
        ["PFADD", f"{shared}:hyperloglog", own, own * 2],
    ]
    for length in SEGMENTED_BYTES:
        commands += [["SET", f"{shared}:{length}", "x" * length, "NX"], ["APPEND", f"{shared}:{length}", own]]
    return commands


def collections(own: str, shared: str, round_number: int) -> list[Words]:
    commands: list[Words] = []
    # The shared collections grow in each round, so a later feature version changes what an earlier one has written.
    for prefix, count, first in [
        (f"{own}:inline", ELEMENT_COUNTS["inline"], 1),
        (f"{own}:large", ELEMENT_COUNTS["large"], 1),
        (shared, ELEMENT_COUNTS["large"] // 2, round_number * 1_000),
    ]:
        hash_key, set_key, zset, list_key, stream = (f"{prefix}:{kind}" for kind in ["hash", "set", "zset", "list", "stream"])
        numbers = range(first, first + count)
        entries: list[Words] = [["XADD", stream, number, "field", number] for number in numbers[:40]]
        commands += [
            ["EVAL", ADD_MEMBERS, 3, hash_key, set_key, zset, numbers[0], numbers[-1]],
            ["HPEXPIREAT", hash_key, DATE_MS, "FIELDS", 1, f"f{first}"],
            ["HEXPIRE", hash_key, TTL_SECONDS, "FIELDS", 1, f"f{first + 1}"],
            ["HDEL", hash_key, f"f{first + 2}"],
            ["SPOP", set_key],
            ["ZPOPMIN", zset],
            ["RPUSH", list_key, *numbers],
            ["LREM", list_key, 1, first + 2],
            ["LINSERT", list_key, "BEFORE", numbers[-1], "inserted"],
            ["BLPOP", list_key, 0],
            ["MULTI"],
            *entries,
            ["EXEC"],
            ["XGROUP", "CREATE", stream, own, first],
            ["XREADGROUP", "GROUP", own, "consumer", "COUNT", 3, "STREAMS", stream, ">"],
            ["XACK", stream, own, first + 1],
            ["XDEL", stream, first],
        ]
    return [
        *commands,
        ["HSET", f"{own}:large:hash", LONG_NAME, "value", "long", "v" * 300],
        ["ZADD", f"{own}:large:zset", "-inf", LONG_NAME],
        ["SADD", f"{own}:integers", 3, -1, 2],
        ["GEOADD", f"{own}:places", "13.361389", "38.115556", "Palermo"],
        ["PEXPIREAT", f"{own}:large:set", DATE_MS],
        ["EXPIRE", f"{own}:inline:list", TTL_SECONDS],
        # The rows of a large collection stay until the leader reclaims them.
        ["COPY", f"{own}:large:hash", f"{own}:replaced"],
        ["SET", f"{own}:replaced", "value"],
        ["SELECT", 3],
        ["HSET", own, "field", "value"],
        ["SWAPDB", 3, 4],
        ["SELECT", 0],
    ]


def functions(name: str, own: str) -> list[Words]:
    function = f"function_name='{name}', callback=function() return '{name}' end, flags={{'no-writes'}}"
    return [
        ["FUNCTION", "LOAD", f"#!lua name={name}\nredis.register_function{{{function}}}"],
        ["SCRIPT", "LOAD", STORED_SCRIPT],
        ["CONFIG", "SET", "maxmemory-policy", "volatile-ttl"],
        ["EVAL", RECORD_RULES, 2, f"{own}:rules", f"{own}:rules-string"],
    ]


class Transcript:
    """Reads, and the replies of the old program."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.replies: list[Any] = []
        self.deadlines: list[dict[str, Any]] = []

    def ask(self, *words: Word) -> Any:
        try:
            reply = self.connection.call(*words)
        except ErrorReply as error:
            reply = {"error": str(error).split()[0]}
            if reply["error"] != "NOPERM":
                raise
        self.note(words, reply)
        return reply

    def note(self, words: Words, reply: Any) -> None:
        self.replies.append([as_json([word if isinstance(word, bytes) else str(word) for word in words]), as_json(reply)])

    def read_database(self, database: int) -> None:
        self.ask("SELECT", database)
        # Not every release has KEYS.
        cursor, keys = self.connection.call("SCAN", 0, "COUNT", 1_000)
        while cursor != b"0":
            cursor, page = self.connection.call("SCAN", cursor, "COUNT", 1_000)
            keys += page
        self.note(["KEYS", "*"], keys)
        for key in keys:
            self.read_value(key)
            self.read_deadline(database, key)

    def read_value(self, key: bytes) -> None:
        match self.connection.call("TYPE", key):
            case b"string":
                self.ask("GET", key)
            case b"hash":
                fields = self.ask("HKEYS", key)
                self.ask("HMGET", key, *fields)
                self.ask("HPEXPIRETIME", key, "FIELDS", len(fields), *fields)
            case b"list":
                self.ask("LRANGE", key, 0, -1)
            case b"set":
                self.ask("SMEMBERS", key)
            case b"zset":
                self.ask("ZRANK", key, self.ask("ZRANGE", key, 0, -1, "WITHSCORES")[-2])
            case b"stream":
                self.ask("XRANGE", key, "-", "+")
                for group in self.ask("XINFO", "GROUPS", key):
                    self.ask("XPENDING", key, group[1])
            case other:
                raise ValueError(f"{key!r} has the type {other!r}")

    def read_deadline(self, database: int, key: bytes) -> None:
        before_ms = time.time_ns() // 1_000_000
        left_ms = self.connection.call("PTTL", key)
        after_ms = time.time_ns() // 1_000_000
        if left_ms < 0:
            self.note(["PTTL", key], left_ms)
            return
        bounds = {"start": before_ms + left_ms - CLOCK_ERROR_MS, "end": after_ms + left_ms + CLOCK_ERROR_MS}
        self.deadlines.append({"database": database, "key": as_json(key), "millis": bounds})
        # Only a date is the same on a machine whose wall clock is behind the last entry.
        if key.endswith(b":date"):
            self.ask("PEXPIRETIME", key)


def as_json(value: Any) -> Any:
    """Each byte becomes the character with its number."""
    if isinstance(value, list):
        return [as_json(item) for item in value]
    return value.decode("latin-1") if isinstance(value, bytes) else value
