"""Connections to the clusters that scripts/checks/kelp-commands starts."""

import asyncio
import inspect
import json
import os
import threading

import redis
import redis.asyncio
from redis.backoff import NoBackoff

import kelp_client
import kelp_client.asyncio

HOST = "127.0.0.1"
PORTS = json.loads(os.environ["TEST_PORTS"])
# The limit of each wait for something that must happen.
TIMEOUT = 60

loop = asyncio.new_event_loop()
threading.Thread(target=loop.run_forever, daemon=True).start()


def retry(library, count):
    return library.retry.Retry(NoBackoff(), count)


def plain(library, port=PORTS["plain"][0], **options):
    return library.Redis(host=HOST, port=port, **options)


def sentinel(library, **options):
    nodes = [(HOST, port) for port in PORTS["plain"]]
    sentinels = library.Sentinel(nodes, sentinel_kwargs={"retry": retry(library, 0)})
    return sentinels.master_for("mymaster", **options)


def cluster(library, ports=PORTS["cluster"], **options):
    nodes = [library.cluster.ClusterNode(HOST, port) for port in ports]
    return library.RedisCluster(startup_nodes=nodes, **options)


def wrap(library, client, **options):
    if library is redis:
        return kelp_client.Kelp(client, **options)
    return Blocking(kelp_client.asyncio.Kelp(client, **options))


def resolve(value):
    async def wait():
        return await value

    if inspect.isawaitable(value):
        value = asyncio.run_coroutine_threadsafe(wait(), loop).result(TIMEOUT)
    return Blocking(value) if type(value).__module__ == "kelp_client.asyncio" else value


class Blocking:
    """Gives the asyncio classes the interface of the blocking ones, so each test covers both."""

    def __init__(self, inner):
        self.inner = inner

    def __getattr__(self, name):
        member = getattr(self.inner, name)
        return (lambda *args, **named: resolve(member(*args, **named))) if callable(member) else member

    def __iter__(self):
        return self

    def __next__(self):
        try:
            return resolve(anext(self.inner))
        except StopAsyncIteration:
            raise StopIteration from None

    def __enter__(self):
        return resolve(self.inner.__aenter__())

    def __exit__(self, *raised):
        return resolve(self.inner.__aexit__(*raised))
