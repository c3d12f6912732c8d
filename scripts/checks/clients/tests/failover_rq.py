"""An RQ worker with default settings that always has a job. Each job prints a line. Usage: PORT"""

import sys

from redis import Redis
from rq import Queue, Worker, get_current_job


def step() -> None:
    job = get_current_job()
    assert job is not None
    print("done", flush=True)
    Queue(connection=job.connection).enqueue("failover_rq.step")


if __name__ == "__main__":
    # Unlike the constructor, this turns on no retries. The command `rq worker` uses it too.
    connection = Redis.from_url(f"redis://127.0.0.1:{sys.argv[1]}")
    # Each long outage can leave one job in RQ's intermediate queue.
    for _ in range(5):
        Queue(connection=connection).enqueue("failover_rq.step")
    Worker(["default"], connection=connection).work(logging_level="ERROR")
