// A lock with the protocol of the Rust and Python clients.
//
// The key holds a random id. Renewal, release and guarded writes compare that value, which stays while the revision
// changes. The token is the revision of the write that took the lock.

import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import * as check from "./arguments.js";
import { now } from "./clock.js";
import { callWithSpare, jittered } from "./connection.js";
import { LockLostError, LockTimeoutError } from "./errors.js";

/** @import * as api from "../api.js" */
/** @import { Commands } from "./commands.js" */
/** @import { Words } from "./connection.js" */

// A renewal may then fail once, or wait for an election.
const RENEWALS_PER_TTL = 3;
// A renewal without a reply tries another connection after this part of the TTL. So a frozen node costs a few tenths
// of the TTL, whatever the timeouts of the connection are.
const ATTEMPTS_PER_TTL = 10;
// A shorter TTL would end during a write. The longest fits a timer.
const TTL_MS_MIN = 10;
const TTL_MS_MAX = 7 * 24 * 3_600_000;
// A lock that expires this often before its reply arrives has too short a TTL.
const LATE_GRANTS_MAX = 3;
// A lost lock expires by itself, so its release does not wait for the end of an outage.
const CLEANUP_MS = 1000;
// A waiter pauses for this share of the time that it has waited, which bounds the time that it loses.
// A blocking read would be quicker, but would need a connection for each waiter.
const POLL_SHARE = 1 / 20;
const POLL_MS_MIN = 1;

// Lua rounds integers from 2^53 on. So the sum of a counter is read again, and returned as digits.
const IF_HELD = `if redis.call('KELP.GET', KEYS[1])[1] ~= ARGV[1] then
  return redis.error_reply('LOCKLOST its key has expired or was changed')
end
local function is_exact(reply)
  if type(reply) ~= 'table' then return type(reply) ~= 'number' or math.abs(reply) < 2^53 end
  for _, item in ipairs(reply) do
    if not is_exact(item) then return false end
  end
  return true
end
local reply, name = redis.pcall(unpack(ARGV, 2)), ARGV[2]:upper()
if is_exact(reply) then return reply end
if name == 'HINCRBY' then
  reply = redis.pcall('HGET', ARGV[3], ARGV[4])
elseif name == 'INCR' or name == 'DECR' or name == 'INCRBY' or name == 'DECRBY' then
  reply = redis.pcall('KELP.GET', ARGV[3])[1]
end
if type(reply) == 'string' then return reply end
return redis.error_reply('INEXACT the command was executed, but a lock cannot return its ' ..
  'integer of 2^53 or more; read the key')`;
const COUNTER = /^((in|de)cr(by)?|hincrby)$/;

/** Invariant: a lock that is lost stays lost. */
export class Lock {
  token = 0n;
  #commands;
  #key;
  #ttlMs;
  #keepAlive;
  #owner = "";
  /** The end of the TTL, counted from before it was sent. */
  #end = 0;
  #loss = new AbortController();
  #isReleased = false;
  /** Aborts when the release has ended. Renewals continue until then, because it may wait for a frozen node. */
  #ending = new AbortController();
  /** @type {NodeJS.Timeout[]} */
  #timers = [];

  /**
   * @param {Commands<unknown>} commands
   * @param {Buffer} key
   * @param {api.LockOptions} options
   * @returns {Promise<Lock>}
   */
  static async acquire(commands, key, options) {
    const { waitMs = Infinity } = check.known(options, ["ttlMs", "waitMs", "keepAlive"]);
    check.integer("waitMs", waitMs, 0);
    const began = now();
    const lock = new Lock(commands, key, options);
    for (let grants = 0; grants < LATE_GRANTS_MAX; grants++) {
      while (!(await lock.#take())) {
        const waited = now() - began;
        if (waited >= waitMs) throw new LockTimeoutError(`the lock "${key}" was not free within ${waitMs} ms`);
        await sleep(Math.min(jittered(Math.max(POLL_MS_MIN, waited * POLL_SHARE)), waitMs - waited));
      }
      if (await lock.#confirm()) {
        lock.#schedule();
        return lock;
      }
    }
    throw new LockLostError(`the lock "${key}" expires before its reply arrives; raise ttlMs`);
  }

  /**
   * @param {Commands<unknown>} commands
   * @param {Buffer} key
   * @param {api.LockOptions} options
   */
  constructor(commands, key, { ttlMs = 30_000, keepAlive = true }) {
    this.#commands = commands;
    this.#key = key;
    this.#ttlMs = check.integer("ttlMs", ttlMs, TTL_MS_MIN, TTL_MS_MAX);
    this.#keepAlive = keepAlive;
  }

  /** @returns {AbortSignal} */
  get signal() {
    return this.#loss.signal;
  }

  /** @returns {boolean} */
  get held() {
    // The timer has not fired if the event loop was blocked.
    if (this.#msLeft() <= 0) this.#expire();
    return !this.signal.aborted && !this.#isReleased;
  }

  /** @returns {void} */
  check() {
    if (!this.held) throw this.#error();
  }

  /**
   * @param {string} command
   * @param {api.OnceArguments} args
   * @returns {Promise<unknown>}
   */
  async once(command, ...args) {
    const { words, id } = this.#commands.parse(command, args);
    // A repetition must get the reply of its first attempt, also after a loss.
    if (id === undefined) this.check();
    try {
      const reply = await this.#commands.write(this.#key, this.#ifHeld(words), id);
      return Buffer.isBuffer(reply) && COUNTER.test(String(words[0]))
        ? this.#commands.integer(String(reply))
        : this.#commands.decode(reply);
    } catch (error) {
      if (!(error instanceof LockLostError)) throw error;
      if (!this.#isReleased) this.#lose(error.message);
      throw this.#error();
    }
  }

  /** @returns {Promise<void>} */
  async renew() {
    this.check();
    await this.#attemptRenewal();
    this.check();
  }

  /** @returns {Promise<void>} */
  async release() {
    const [wasHeld, wasReleased] = [this.held, this.#isReleased];
    this.#isReleased = true;
    const words = this.#ifHeld(["DEL", this.#key]);
    try {
      if (wasHeld) await this.#commands.write(this.#key, words);
      else if (!wasReleased) await this.#commands.call(this.#key, words, CLEANUP_MS);
    } catch (error) {
      if (error instanceof LockLostError) this.#lose(error.message);
      else if (wasHeld) throw error;
    } finally {
      this.#ending.abort();
      this.#timers.forEach(clearTimeout);
    }
    this.signal.throwIfAborted();
  }

  /** @returns {Promise<void>} */
  [Symbol.asyncDispose]() {
    return this.release();
  }

  /** @returns {Promise<void>} */
  async #attemptRenewal() {
    try {
      const end = await this.#extend(this.#msLeft());
      if (this.#msLeft() <= 0 || this.signal.aborted || this.#ending.signal.aborted) return;
      this.#end = Math.max(this.#end, end);
      this.#schedule();
    } catch (error) {
      // A renewal that was overtaken by the release finds no key, which is no loss.
      if (!this.#isReleased) this.#lose(`a renewal failed: ${/** @type {Error} */ (error).message}`);
    }
  }

  /** @returns {Promise<boolean>} */
  async #take() {
    // Waiters only read, so they add nothing to the log.
    const [, , revision] = await this.#commands.get(this.#key);
    if (String(revision) !== "0") return false;
    this.#owner = `${randomBytes(16).toString("hex")}:`;
    this.#end = now() + this.#ttlMs;
    this.token = (await this.#commands.set(this.#key, [this.#owner, "NX", "PX", this.#ttlMs])) ?? 0n;
    return this.token !== 0n;
  }

  /**
   * A late reply says only that the lock was taken once.
   * @returns {Promise<boolean>}
   */
  async #confirm() {
    try {
      if (this.#msToRenewal() <= 0) this.#end = await this.#extend(this.#commands.retryForMs);
      return this.#msLeft() > 0;
    } catch (error) {
      if (error instanceof LockLostError) return false;
      throw error;
    }
  }

  /**
   * @param {number} withinMs
   * @returns {Promise<number>} The new end.
   */
  async #extend(withinMs) {
    const end = now() + this.#ttlMs;
    const words = this.#ifHeld(["PEXPIRE", this.#key, this.#ttlMs]);
    const request = { key: this.#key, words, withinMs, signal: this.#ending.signal };
    await callWithSpare(this.#commands.redis, request, Math.ceil(this.#ttlMs / ATTEMPTS_PER_TTL));
    return end;
  }

  /** @returns {void} */
  #schedule() {
    this.#timers.forEach(clearTimeout);
    this.#timers = [setTimeout(() => this.#expire(), Math.max(1, this.#msLeft())).unref()];
    const renew = () => (this.#msLeft() > 0 ? this.#attemptRenewal() : this.#expire());
    if (this.#keepAlive) this.#timers.push(setTimeout(renew, Math.max(1, this.#msToRenewal())).unref());
  }

  /**
   * @param {Words} words
   * @returns {Words}
   */
  #ifHeld(words) {
    return ["EVAL", IF_HELD, 1, this.#key, this.#owner, ...words];
  }

  /** @returns {number} */
  #msLeft() {
    return this.#end - now();
  }

  /** @returns {number} */
  #msToRenewal() {
    return this.#msLeft() - this.#ttlMs * (1 - 1 / RENEWALS_PER_TTL);
  }

  /** @returns {void} */
  #expire() {
    if (!this.#isReleased) this.#lose("it was not renewed within its TTL");
  }

  /**
   * @param {string} reason
   * @returns {void}
   */
  #lose(reason) {
    if (this.signal.aborted) return;
    const error = new LockLostError(`the lock "${this.#key}" is lost: ${reason}`);
    this.#timers.forEach(clearTimeout);
    process.emitWarning(error);
    this.#loss.abort(error);
  }

  /** @returns {Error} */
  #error() {
    return this.signal.reason ?? new LockLostError(`the lock "${this.#key}" was released`);
  }
}
