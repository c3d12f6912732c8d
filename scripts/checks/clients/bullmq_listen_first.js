// Preloaded by scripts/checks/redis-apps. It makes BullMQ's `waitUntilFinished` wait until its QueueEvents is blocked in XREAD.
//
// BullMQ waits only until that connection is open. It then checks the job once, and misses the end of a job that
// finishes between the check and the first `XREAD $`. That also happens on redis-server: see
// docs/reference/redis.md.
'use strict';

const Module = require('node:module');
const { setTimeout: sleep } = require('node:timers/promises');

const POLL_MILLIS = 5;
// A connection opens in milliseconds.
const POLLS_MAX = 2000;

async function untilReaderIsBlocked(Redis, { host, port }) {
  const client = new Redis({ host, port });
  try {
    for (let poll = 0; poll < POLLS_MAX; poll++) {
      if (/ flags=b .* cmd=xread /.test(await client.client('LIST'))) return;
      await sleep(POLL_MILLIS);
    }
    throw new Error('no client is blocked in XREAD');
  } finally {
    client.disconnect();
  }
}

const load = Module._load;
Module._load = function (name, parent, ...rest) {
  const exported = load.call(this, name, parent, ...rest);
  if (name === 'bullmq') {
    const { waitUntilFinished } = exported.Job.prototype;
    exported.Job.prototype.waitUntilFinished = async function (events, timeout) {
      await untilReaderIsBlocked(load.call(Module, 'ioredis', parent), events.opts.connection);
      return waitUntilFinished.call(this, events, timeout);
    };
  }
  return exported;
};
