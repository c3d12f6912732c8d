"""Fixed pipelines with very long members or very many keys, which random commands do not reach."""

from collections.abc import Iterator

from support.resp import Words

# A position in a sorted set has this many bytes of its member.
START = "n" * 4_096
SOURCE_COUNT = 5_000
MEMBERS_PER_SOURCE = 60
DELETED_COUNT = 100_000
SHARED_TABLES = "local t = {1, 'a'} for i = 1, 10 do t = {t, t} end return {t, cjson.encode(t), cmsgpack.pack(t)}"


def long_bounds() -> list[Words]:
    commands: list[Words] = [["ZADD", "long", 0, "a", 0, START, 0, f"{START}m", 0, "o"]]
    bounds = [f"{side}{START}{end}" for side in "[(" for end in ("", "a", "l", "m", "ma", "z")]
    for bound in bounds:
        commands += [["ZRANGEBYLEX", "long", "-", bound], ["ZREVRANGEBYLEX", "long", "+", bound], ["ZLEXCOUNT", "long", bound, "+"]]
    return [*commands, ["ZREMRANGEBYLEX", "long", f"({START}l", f"({START}n"], ["ZRANGE", "long", 0, -1]]


def many_sources() -> Iterator[list[Words]]:
    sources = [f"source{at}" for at in range(SOURCE_COUNT)]
    yield [["SADD", source, *range(at, SOURCE_COUNT * MEMBERS_PER_SOURCE, SOURCE_COUNT)] for at, source in enumerate(sources)]
    yield [["SUNIONSTORE", "all", *sources], ["ZUNIONSTORE", "sorted", SOURCE_COUNT, *sources]]
    yield [["SDIFF", "all", *sources[1:]], ["ZDIFF", SOURCE_COUNT, "sorted", *sources[1:], "WITHSCORES"]]
    yield [["MSET", "long", "x" * 1_000_000, "short", "y"]]
    for operation in ("AND", "OR", "XOR"):
        yield [["BITOP", operation, "bits", "long", *["short"] * SOURCE_COUNT], ["GET", "bits"]]


def large_pipelines() -> Iterator[list[Words]]:
    yield [["FLUSHALL"], *long_bounds(), ["EVAL", SHARED_TABLES, 0], ["FLUSHALL"]]
    yield from many_sources()
    keys = [f"key{at}" for at in range(DELETED_COUNT)]
    yield [["MSET", *(word for key in keys[::2] for word in (key, "v"))], ["DEL", *keys], ["DBSIZE"]]
