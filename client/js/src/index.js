// The entry point, which api.d.ts describes. No module has a top-level `await`, so `require` can load them too.

import * as check from "./arguments.js";
import { Commands } from "./commands.js";
import { Lock } from "./lock.js";
import { Range } from "./range.js";
import { Watch } from "./watch.js";

export * from "./errors.js";

/** @import { Cluster, Redis } from "ioredis" */
/** @import * as api from "../api.js" */

/**
 * @template {boolean} [Buffers=false]
 * @implements {api.Kelp<Buffers>}
 */
export class Kelp {
  /** @type {Commands<api.Data<Buffers>>} */
  #commands;

  /**
   * @param {Redis | Cluster} redis
   * @param {api.KelpOptions<Buffers>} options
   */
  constructor(redis, options = {}) {
    this.#commands = new Commands(redis, options);
  }

  /** @type {api.Kelp<Buffers>["get"]} */
  async get(key) {
    return this.#commands.entry(await this.#commands.get(this.#commands.key(key)));
  }

  /** @type {api.Kelp<Buffers>["set"]} */
  async set(key, value, options = {}) {
    const { ttlMs, id } = check.known(options, ["ifRevision", "ttlMs", "id"]);
    const expiry = ttlMs === undefined ? [] : ["PX", check.integer("ttlMs", ttlMs, 1, Number.MAX_SAFE_INTEGER)];
    const words = [check.bytes("a value", value), ...condition(options), ...expiry];
    return this.#commands.set(this.#commands.key(key), words, id);
  }

  /** @type {api.Kelp<Buffers>["delete"]} */
  async delete(key, options = {}) {
    const { id } = check.known(options, ["ifRevision", "id"]);
    const storedKey = this.#commands.key(key);
    return Number(await this.#commands.write(storedKey, ["DELEX", storedKey, ...condition(options)], id)) === 1;
  }

  /**
   * @param {string} command
   * @param {api.OnceArguments} args
   * @returns {Promise<unknown>}
   */
  async once(command, ...args) {
    const { key, words, id } = this.#commands.parse(command, args);
    return this.#commands.once(key, words, id);
  }

  /** @type {api.Kelp<Buffers>["range"]} */
  range(options = {}) {
    return new Range(this.#commands, options);
  }

  /** @type {api.Kelp<Buffers>["watch"]} */
  async watch(prefix = "", options = {}) {
    return Watch.start(this.#commands, this.#commands.key(prefix), options);
  }

  /** @type {api.Kelp<Buffers>["lock"]} */
  async lock(key, options = {}) {
    return Lock.acquire(this.#commands, this.#commands.key(key), options);
  }

  /** @type {api.Kelp<Buffers>["withLock"]} */
  async withLock(key, options, work) {
    if (typeof work !== "function") throw new TypeError("expected withLock(key, options, work)");
    const lock = await this.lock(key, options);
    let result;
    try {
      result = await work(lock);
    } catch (error) {
      // A loss has had its warning.
      await lock.release().catch((failure) => lock.signal.aborted || process.emitWarning(failure));
      throw error;
    }
    await lock.release();
    return result;
  }
}

/**
 * An `ifRevision` that is undefined is refused, because the caller meant a condition.
 * @param {api.DeleteOptions} options
 * @returns {string[]}
 */
function condition(options) {
  return "ifRevision" in options ? ["IFREV", String(check.revision("ifRevision", options.ifRevision))] : [];
}
