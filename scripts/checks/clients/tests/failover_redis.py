"""Writes without pause, and prints the node of each acknowledged write. Usage: WAY PORT..."""

import socket
import sys
import time

import redis
from redis.backoff import ConstantBackoff
from redis.cluster import ClusterNode, RedisCluster
from redis.retry import Retry
from redis.sentinel import Sentinel

way, *ports = sys.argv[1:]
addresses = [("127.0.0.1", int(port)) for port in ports]
options = {"socket_timeout": 1, "socket_connect_timeout": 1, "retry": Retry(ConstantBackoff(0.05), 0)}


def round_robin(*_):
    """A name with all addresses, as a name server rotates them."""
    addresses.append(addresses.pop(0))
    return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", address) for address in addresses]


if way in ("sentinel", "sentinel-port"):
    client = Sentinel(addresses, sentinel_kwargs=options, **options).master_for("mymaster")
elif way == "cluster":
    client = RedisCluster(startup_nodes=[ClusterNode(*address) for address in addresses], **options)
else:
    if way == "dns":
        socket.getaddrinfo = round_robin
    client = redis.Redis(*addresses[0], **options)

while True:
    try:
        client.incr("counter")
        target = {"target_nodes": client.get_node_from_key("counter")} if way == "cluster" else {}
        print((client.client_id(**target) >> 37) + 1, flush=True)
    except (redis.RedisError, redis.exceptions.RedisClusterException):
        if way == "dns":
            client.connection_pool.disconnect()
    time.sleep(0.02)
