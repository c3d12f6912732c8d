"""Holds locks while scripts/checks/kelp-commands freezes the first node of TEST_PORTS.

It releases half of them at its first line of input, and the others at the second.
"""

from concurrent.futures import ThreadPoolExecutor

import redis
from clients import HOST, PORTS, cluster, retry, wrap

# The settings of the manual's example.
TTL = 10
TIMEOUTS = {"socket_timeout": 5, "socket_connect_timeout": 5}


def sentinel(library, **timeouts):
    options = {**timeouts, "retry": retry(library, 0)}
    nodes = [(HOST, port) for port in PORTS["plain"]]
    return library.Sentinel(nodes, sentinel_kwargs=options, **options).master_for("mymaster")


def take(name):
    """The tags are in different thirds of the slots, so each node has a lock of a cluster client."""
    return [
        wrap(library, way(library, **TIMEOUTS)).lock(key, ttl=TTL, wait=0)
        for library in (redis, redis.asyncio)
        for way, tag in ((sentinel, "a"), (cluster, "a"), (cluster, "b"), (cluster, "c"))
        for key in [f"frozen/{name}/{library.__name__}/{way.__name__}{{{tag}}}"]
    ]


early, late = take("early"), take("late")
print("held", flush=True)
with ThreadPoolExecutor(len(early + late)) as pool:
    releases = []
    for locks in (early, late):
        input()
        releases += [pool.submit(lock.release) for lock in locks]
    for release in releases:
        release.result()
