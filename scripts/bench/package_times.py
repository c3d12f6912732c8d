"""Times the Python package beside redis-py alone, for scripts/bench/interfaces. The argument is a Redis port.

Each line of the output is JSON: the call, the plain command, and for each the seconds of all rounds.
"""

import json
import random
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

from kelp_client import Kelp
from redis import Redis

ROUNDS, ROUND_SECONDS = 3, 0.3
KEY_COUNT, PAGE_COUNT = 20_000, 1000

redis: Any = Redis(port=int(sys.argv[1]), decode_responses=True)
kelp: Kelp[str] = Kelp(redis)


def report(call: str, plain: str, own: Callable[[], float], other: Callable[[], float], rounds: int = ROUNDS) -> None:
    times = [(own(), other()) for _ in range(rounds)]
    print(json.dumps([call, plain, *zip(*times)]))


def repeated(call: Callable[[], object], count: int = 1) -> Callable[[], float]:
    """Times a call that handles `count` items."""

    def seconds_each() -> float:
        began, done = time.perf_counter(), 0
        while (took := time.perf_counter() - began) < ROUND_SECONDS:
            call()
            done += count
        return took / done

    return seconds_each


def delay(wait: Callable[[], object], end_wait: Callable[[], object], seconds: float) -> float:
    """The time from `end_wait` until `wait` returns, which has waited for about `seconds`."""

    def later() -> float:
        time.sleep(seconds * random.uniform(1, 2))
        began = time.perf_counter()
        end_wait()
        return began

    with ThreadPoolExecutor(1) as pool:
        began = pool.submit(later)
        wait()
        return time.perf_counter() - began.result()


def hand_over() -> float:
    locks = [kelp.lock("lock")]
    seconds = delay(lambda: locks.append(kelp.lock("lock")), locks[0].release, 0.2)
    locks[1].release()
    return seconds


def plain_lock() -> None:
    redis.set("lock", "owner", nx=True, px=30_000)
    redis.execute_command("DELEX", "lock", "IFEQ", "owner")


def read_changes(after: int) -> None:
    with kelp.watch("key/", after=after) as watch:
        for _ in range(KEY_COUNT):
            next(watch)


def read_stream() -> None:
    last = "0"
    for _ in range(0, KEY_COUNT, PAGE_COUNT):
        last = redis.xrange("stream", f"({last}", count=PAGE_COUNT)[-1][0]


def main() -> None:
    for name, value in (("100 B", "x" * 100), ("100 kB", "x" * 100_000)):
        report(f"set, {name}", "SET", repeated(partial(kelp.set, "key", value)), repeated(partial(redis.set, "key", value)))
        report(f"get, {name}", "GET", repeated(lambda: kelp.get("key")), repeated(lambda: redis.get("key")))

    keys, after = [f"key/{number:05}" for number in range(KEY_COUNT)], kelp.watch("key/").revision
    pipeline = redis.pipeline(transaction=False)
    for key in keys:
        pipeline.set(key, "x" * 100).xadd("stream", {key: "x" * 100})
    pipeline.execute()
    pages = [keys[at : at + PAGE_COUNT] for at in range(0, KEY_COUNT, PAGE_COUNT)]
    report("range of 10 keys", "MGET", repeated(lambda: list(kelp.range(prefix="key/", limit=10))), repeated(lambda: redis.mget(keys[:10])))
    whole_range, all_pages = lambda: list(kelp.range(prefix="key/")), lambda: [redis.mget(page) for page in pages]
    report("a key of a range of 20,000", "MGET", repeated(whole_range, KEY_COUNT), repeated(all_pages, KEY_COUNT))
    report("a change of a watch, 20,000 behind", "XRANGE", repeated(partial(read_changes, after), KEY_COUNT), repeated(read_stream, KEY_COUNT))

    pop = partial(delay, lambda: redis.blpop("list"), lambda: redis.lpush("list", "x"), 0.005)
    with kelp.watch("watched") as watch:
        report("from a write to its watch", "LPUSH to BLPOP", partial(delay, lambda: next(watch), lambda: redis.set("watched", "x"), 0.005), pop, 31)
    report("lock and release", "SET NX and DELEX", repeated(lambda: kelp.lock("lock").release()), repeated(plain_lock))
    report("from a release to the next holder", "LPUSH to BLPOP", hand_over, pop, 11)


main()
