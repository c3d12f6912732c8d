"""Counts in many slots with the default options of redis-py, until SIGTERM. Any error ends it. Usage: HOST PORT resp|resp-cluster"""

import itertools
import signal
import sys
import threading
import time

from redis import Redis, RedisCluster
from redis.crc import key_slot

stop = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stop.set())
host, port, kind = sys.argv[1:]
client = (Redis if kind == "resp" else RedisCluster)(host, int(port))
keys = [f"redis-py:{kind}:{number}" for number in range(8)]
assert {key_slot(key.encode()) // 8192 for key in keys} == {0, 1}

for count in itertools.count(1):
    is_last = stop.is_set()
    pipeline = client.pipeline(transaction=False)
    for key in keys:
        assert client.incr(key) == count, key
        pipeline.get(key)
    assert pipeline.execute() == [b"%d" % count] * len(keys)
    if count == 1:
        print("ready", flush=True)
    if is_last:
        break
    time.sleep(0.05)
print(f"redis-py, {kind}: {count * len(keys)} increments, no error")
