"""Sends tasks through Sentinel to a worker in this process, which prints a line for each. Usage: PORT..."""

import os
import sys
import threading
import time

from celery import Celery
from kombu.exceptions import OperationalError
from redis.backoff import NoBackoff
from redis.retry import Retry

timeouts = {"socket_timeout": 1, "socket_connect_timeout": 1}
app = Celery(broker=";".join(f"sentinel://127.0.0.1:{port}" for port in sys.argv[1:]))
# By default redis-py asks a sentinel that is down ten times, before it asks the next one. A worker asks for each of its
# connections, so this timeout counts several times.
sentinels = {"retry": Retry(NoBackoff(), 0), "socket_timeout": 0.1, "socket_connect_timeout": 0.1}
# A worker that waits for tasks has no timeout, only this check.
checks = {"health_check_interval": 1}
app.conf.broker_transport_options = {"master_name": "mymaster", "sentinel_kwargs": sentinels, **checks, **timeouts}


@app.task(name="report")
def report():
    os.write(1, b"done\n")


def send():
    while True:
        try:
            report.delay()
        except OperationalError as error:
            print(error, file=sys.stderr)
        time.sleep(0.05)


threading.Thread(target=send, daemon=True).start()
app.worker_main(["--quiet", "worker", "--pool", "solo", "--without-mingle", "--without-gossip"])
