"""Runs the Python example of docs/redis/kelp-commands.md until its input closes.

The arguments are the Redis ports. scripts/checks/kelp-commands kills nodes meanwhile.
"""

import sys
import threading
from concurrent.futures import ThreadPoolExecutor

from example import Kelp

PORTS = [int(port) for port in sys.argv[1:]]
stop = threading.Event()


def connect(number):
    return Kelp(PORTS[number:] + PORTS[:number])


def count(number):
    kelp, replies = connect(number), []
    while not stop.is_set():
        replies.append(kelp.increment("py/count"))
    return replies


def add_under_lock(number):
    """Returns the token of each addition. The lock is short, so that holders lose it in a failover."""
    kelp, tokens = connect(number), []
    while not stop.is_set():
        if token := kelp.try_lock("py/lock", 200):
            total = int(kelp.call("GET", "py/total") or 0)
            if kelp.set_if_held("py/lock", token, "py/total", total + 1):
                tokens.append((total, token))
            kelp.unlock("py/lock", token)
            assert not kelp.set_if_held("py/lock", token, "py/total", -1)
    return tokens


def mirror():
    seen = 0
    for keys in connect(0).follow("py/"):
        now = int(keys.get("py/count", 0))
        assert now >= seen, f"the copy went back from {seen} to {now}"
        seen = now
        if "py/end" in keys:
            return keys


def main():
    kelp = connect(0)
    # More than a page.
    kelp.call("MSET", *(word for number in range(1500) for word in (f"py/{number}", number)))
    with ThreadPoolExecutor(7) as pool:
        copy = pool.submit(mirror)
        counters, holders = pool.map(count, range(3)), pool.map(add_under_lock, range(3))
        sys.stdin.read()
        stop.set()
        try:
            replies = sorted(reply for replies in counters for reply in replies)
            tokens = sorted(token for tokens in holders for token in tokens)
            kelp.call("DEL", "py/lock", "py/0")
        finally:
            kelp.call("SET", "py/end", 1)
        keys, _ = kelp.read("py/")
        assert copy.result() == keys
    assert len(keys) == 1502
    assert replies == list(range(1, int(keys["py/count"]) + 1))
    assert [total for total, _ in tokens] == list(range(int(keys["py/total"])))
    assert [token for _, token in tokens] == sorted({token for _, token in tokens})
    print(f"redis-py: {len(replies)} increments and {len(tokens)} additions under the lock are exact")


main()
