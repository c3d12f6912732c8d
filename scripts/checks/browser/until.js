// Waits for a condition. No check depends on how long that takes.
"use strict";

const { setTimeout: sleep } = require("node:timers/promises");

// Only a broken program reaches this, also on a loaded machine.
const TIMEOUT_MS = 120_000;

/** Calls `condition` until it returns a true value, and returns that. */
async function until(what, condition) {
  const end = Date.now() + TIMEOUT_MS;
  for (;;) {
    const value = await condition();
    if (value) return value;
    if (Date.now() > end) throw new Error(`timeout: ${what}`);
    await sleep(100);
  }
}

module.exports = { TIMEOUT_MS, until };
