"""Works until its input closes, while scripts/checks/kelp-commands kills and cuts off leaders.

The counters below py/ show its progress. It shares one lock with the JavaScript program.
"""

import logging
import os
import sys
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import islice

import redis
from clients import cluster, plain, sentinel, wrap

from kelp_client import LockLostError

logging.getLogger("kelp_client").addHandler(logging.NullHandler())
stop = threading.Event()
# Three threads for each of six clients.
pool = ThreadPoolExecutor(18)


def count(kelp, key):
    """Adds 1 in both ways in turn, while a watch waits and a lock is held. Returns the sum."""
    total = 0
    with kelp.watch(key) as watch, kelp.lock(f"held/{key}", ttl=60) as lock:
        while not stop.is_set():
            changes = start(list, islice(watch, 2))
            lock.renew()
            assert kelp.once("INCR", key) == total + 1
            [entry] = kelp.range(prefix=key)
            total += 2
            assert kelp.set(key, total, if_revision=entry.revision)
            assert changes.result() == [entry, kelp.get(key)]
    return total


def add_under_lock(kelp):
    while not stop.is_set():
        with suppress(LockLostError), kelp.lock("shared/lock", ttl=2) as lock:
            total = int(kelp.get("shared/total").value or 0)
            lock.renew()
            assert lock.once("INCR", "shared/total") == total + 1
            lock.once("RPUSH", "shared/tokens", lock.token)
        # Waiters have no order, so the others need a chance.
        stop.wait(0.1)


def work(library, way):
    key = f"py/{library.__name__}/{way.__name__}"
    kelp = wrap(library, way(library), retry_for=60)
    holder = start(add_under_lock, kelp)
    total = count(kelp, key)
    holder.result()
    return f"{key}: {total} writes were executed once and watched once"


def exit_on_failure(job):
    """The other threads would keep the process alive."""
    if error := job.exception():
        traceback.print_exception(error)
        os._exit(1)


def start(function, *arguments):
    job = pool.submit(function, *arguments)
    job.add_done_callback(exit_on_failure)
    return job


def main():
    ways = (plain, sentinel, cluster)
    jobs = [start(work, library, way) for library in (redis, redis.asyncio) for way in ways]
    sys.stdin.read()
    stop.set()
    for job in jobs:
        print(job.result())


main()
