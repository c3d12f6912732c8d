"""Counts in many slots with the default options of redis-py, until SIGTERM. Any error ends it. Usage: HOST PORT"""

import itertools
import signal
import sys
import threading
import time

from redis.cluster import RedisCluster

stop = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stop.set())
client = RedisCluster(sys.argv[1], int(sys.argv[2]))
keys = [f"redis-py:{number}" for number in range(8)]
assert {client.keyslot(key) // 8192 for key in keys} == {0, 1}

for count in itertools.count(1):
    is_last = stop.is_set()
    pipeline = client.pipeline()
    for key in keys:
        assert client.incr(key) == count, key
        pipeline.get(key)
    assert pipeline.execute() == [b"%d" % count] * len(keys)
    if count == 1:
        print("ready", flush=True)
    if is_last:
        break
    time.sleep(0.05)
print(f"redis-py: {count * len(keys)} increments, no error")
