// Sends commands over a connection of ioredis, and repeats them after failures.

import { setTimeout as sleep } from "node:timers/promises";
import { Command } from "ioredis";
import { now } from "./clock.js";
import * as errors from "./errors.js";

/** @import { Cluster, Redis, RedisOptions } from "ioredis" */
/** @typedef {(string | number | Buffer)[]} Words */
/**
 * @typedef {object} Request
 * @property {string | Buffer} key Selects the node of a cluster client.
 * @property {Words} words The keys in them have their prefix.
 * @property {number} withinMs
 * @property {AbortSignal} [signal]
 */

// The longest pause is below the time of an election.
const PAUSE_MS_MIN = 10;
const PAUSE_MS_MAX = 200;
// Longer than the wait of a watch.
const SLOW_ATTEMPT_MS = 2000;
// A sentinel may wait this long for the choice of another node.
const SPARE_TIMEOUT_MS_MIN = 1000;

const ERRORS_BY_CODE = new Map([
  ["TRIMMED", errors.HistoryTrimmedError],
  ["NOSNAPSHOT", errors.SnapshotLostError],
  ["LOCKLOST", errors.LockLostError],
  ["INEXACT", errors.KelpError],
]);

/** @type {WeakMap<Redis | Cluster, Set<(error: Error) => void>>} */
const attemptsInFlight = new WeakMap();

/**
 * Sends a command that is safe to repeat, until it has a reply. Strings in the reply are Buffers.
 * @param {Redis | Cluster} redis
 * @param {Request} request
 * @returns {Promise<unknown>}
 */
export async function call(redis, request) {
  const deadline = now() + request.withinMs;
  let firstFailure;
  for (let failures = 0; ; failures++) {
    request.signal?.throwIfAborted();
    try {
      return await attempt(redis, request, deadline);
    } catch (error) {
      request.signal?.throwIfAborted();
      const cause = /** @type {Error} */ (error);
      // These come before the server looks for an earlier attempt.
      if (failures > 0 && /^(NOAUTH|NOPERM|WRONGPASS)/.test(cause.message)) {
        throw new errors.UnavailableError(`${firstFailure}; then ${cause.message}`, { cause });
      }
      if (!isTransient(cause)) throw translate(cause);
      if (redis.status === "end") throw new errors.UnavailableError("the connection is closed", { cause });
      firstFailure ??= cause.message;
      refreshSlots(redis);
      await sleep(jittered(PAUSE_MS_MIN * 2 ** failures));
      if (now() >= deadline) {
        const reasons = [...new Set([firstFailure, cause.message])].join("; then ");
        const message = `no reply within ${Math.round(request.withinMs)} ms: ${reasons}`;
        throw new errors.UnavailableError(message, { cause });
      }
    }
  }
}

/**
 * Like `call`. Without a reply after `slowMs`, it also asks on another connection that leaves a silent node that soon.
 * @param {Redis | Cluster} redis
 * @param {Required<Request>} request
 * @param {number} slowMs
 * @returns {Promise<unknown>}
 */
export async function callWithSpare(redis, request, slowMs) {
  const done = new AbortController();
  const signal = AbortSignal.any([request.signal, done.signal]);
  const ms = Math.max(slowMs, SPARE_TIMEOUT_MS_MIN);
  const connect = duplicator(redis, { connectTimeout: ms, socketTimeout: ms, sentinelCommandTimeout: ms });
  const usual = call(redis, { ...request, signal });
  const askSpare = async () => {
    await sleep(slowMs, undefined, { signal });
    const spare = connect();
    return call(spare, { ...request, signal }).finally(() => spare.disconnect());
  };
  try {
    // The spare may lack a login that was sent as a command, so its errors do not count.
    return await Promise.race([usual, askSpare().catch(() => usual)]);
  } finally {
    done.abort();
  }
}

/**
 * @param {Redis | Cluster} redis
 * @param {Request} request
 * @param {number} deadline
 * @returns {Promise<unknown>}
 */
async function attempt(redis, { key, words, signal }, deadline) {
  if (hasLostSelection(redis)) throw new Error("the connection has not selected its database again");
  const command = new Command(String(words[0]), words.slice(1));
  // ioredis does not know where the keys of Kelp's commands are.
  command.getSlot = () => new Command("get", [key]).getSlot();
  /** @type {(error: Error) => void} */
  let fail = () => {};
  const failure = new Promise((_, reject) => (fail = reject));
  const giveUp = () => fail(new Error(`the status of the connection is "${redis.status}"`));
  const timer = setTimeout(giveUp, Math.max(1, deadline - now()));
  const refresher = redis.isCluster ? setInterval(refreshSlots, SLOW_ATTEMPT_MS, redis) : undefined;
  signal?.addEventListener("abort", giveUp);
  const attempts = attemptsOf(redis).add(fail);
  try {
    return await Promise.race([redis.sendCommand(command), failure]);
  } catch (error) {
    // ioredis may still have it queued, and could resend it after the cluster has forgotten its id.
    command.name = "ping";
    command.args = [];
    throw error;
  } finally {
    clearTimeout(timer);
    clearInterval(refresher);
    signal?.removeEventListener("abort", giveUp);
    attempts.delete(fail);
  }
}

/**
 * A node that is cut off from the others sends no MOVED, so a cluster client would stay with it.
 * @param {Redis | Cluster} redis
 * @returns {void}
 */
function refreshSlots(redis) {
  if ("nodes" in redis && redis.status === "ready") redis.refreshSlotsCache();
}

/**
 * While ioredis reconnects, it queues commands for the option `db`, and not for the database of a later SELECT.
 * @param {Redis | Cluster} redis
 * @returns {boolean}
 */
function hasLostSelection(redis) {
  const { condition, prevCondition } = /** @type {Redis & { prevCondition?: Redis["condition"] }} */ (redis);
  return Boolean(prevCondition) && prevCondition?.select !== condition?.select;
}

/**
 * Without `autoResendUnfulfilledCommands`, ioredis never settles the commands of a broken connection.
 * One listener for each connection fails them.
 * @param {Redis | Cluster} redis
 * @returns {Set<(error: Error) => void>}
 */
function attemptsOf(redis) {
  const attempts = attemptsInFlight.get(redis) ?? new Set();
  if (!attemptsInFlight.has(redis)) {
    attemptsInFlight.set(redis, attempts);
    const event = nodeOptions(redis).autoResendUnfulfilledCommands === false ? "close" : "end";
    redis.on(event, () => attempts.forEach((fail) => fail(new Error("the connection was closed"))));
  }
  return attempts;
}

/**
 * Returns a function that opens another connection to the database that is selected now.
 * @param {Redis | Cluster} redis
 * @param {Pick<RedisOptions, "connectTimeout" | "socketTimeout" | "sentinelCommandTimeout">} timeouts
 * @returns {() => Redis | Cluster}
 */
export function duplicator(redis, timeouts = {}) {
  // The failures of a connection also fail its commands.
  const ignore = () => {};
  if (!("nodes" in redis)) {
    const db = redis.condition?.select ?? redis.options.db;
    return () => redis.duplicate({ db, ...timeouts }).on("error", ignore);
  }
  // The nodes that the client was started with may be down by now, and ioredis forgets a node while it is down.
  return () => {
    const nodes = redis.nodes().map(({ options: { host, port } }) => ({ host, port }));
    // The ready check of a cluster has no timeout, and no command is sent before its reply.
    const options = { enableReadyCheck: false, redisOptions: { ...nodeOptions(redis), ...timeouts } };
    return redis.duplicate([...redis["startupNodes"], ...nodes], options).on("error", ignore);
  };
}

/**
 * @param {Redis | Cluster} redis
 * @returns {RedisOptions}
 */
export function nodeOptions(redis) {
  return "nodes" in redis ? (redis.options.redisOptions ?? {}) : redis.options;
}

/**
 * A pause of at most `ms`, and never over the longest one.
 * @param {number} ms
 * @returns {number}
 */
export function jittered(ms) {
  return Math.min(ms, PAUSE_MS_MAX) * (1 - Math.random() / 2);
}

/**
 * @param {Error} error
 * @returns {boolean}
 */
function isTransient({ name, message }) {
  if (name === "ReplyError") return /^(CLUSTERDOWN|TRYAGAIN|INDOUBT|LOADING|ERR max number of clients)/.test(message);
  // The failures of a connection have no type of their own.
  return name !== "TypeError" && !/(subscriber|monitoring) mode/.test(message);
}

/**
 * @param {Error} error
 * @returns {Error}
 */
function translate(error) {
  if (/^ERR unknown command ['`]kelp\./i.test(error.message)) {
    return new errors.NotKelpError("the server has no KELP commands; connect to Kelp 0.3.0 or later");
  }
  const [code] = error.message.split(" ", 1);
  const Translated = ERRORS_BY_CODE.get(code);
  return Translated ? new Translated(error.message.slice(code.length + 1)) : error;
}
