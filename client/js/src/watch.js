// Follows the changes of a prefix. The server keeps no position, so any node can continue a watch.

import * as check from "./arguments.js";
import { call, duplicator, nodeOptions } from "./connection.js";
import { KelpError, UnavailableError } from "./errors.js";

/** @import { Cluster, Redis } from "ioredis" */
/** @import * as api from "../api.js" */
/** @import { Commands, RawEntry } from "./commands.js" */

// The longest wait of one command. A watch outlives the user's connection by this much.
const BLOCK_MS_MAX = 1000;

/** @template T */
export class Watch {
  #commands;
  #key;
  #signal;
  #connect;
  #closing = new AbortController();
  #isIterating = false;
  /** @type {RawEntry[]} The changes that were not returned yet, the next one last. */
  #page = [];
  #pageRevision = 0n;

  /**
   * @template T
   * @param {Commands<T>} commands
   * @param {Buffer} key
   * @param {api.WatchOptions} options
   * @returns {Promise<Watch<T>>}
   */
  static async start(commands, key, options) {
    const { after, signal } = check.known(options, ["after", "signal"]);
    const words = ["KELP.CHANGES", key];
    if (after !== undefined) words.push("AFTER", String(check.revision("after", after)));
    const reply = await call(commands.redis, { key, words, withinMs: commands.retryForMs, signal });
    const watch = new Watch(commands, key, signal);
    watch.#accept(reply);
    return watch;
  }

  /**
   * @param {Commands<T>} commands
   * @param {Buffer} key
   * @param {AbortSignal} [signal]
   */
  constructor(commands, key, signal) {
    this.#commands = commands;
    this.#key = key;
    this.#signal = signal;
    this.#connect = duplicator(commands.redis);
  }

  /** @returns {bigint} */
  get revision() {
    const next = this.#page.at(-1);
    return next ? BigInt(String(next[2])) - 1n : this.#pageRevision;
  }

  /** @returns {void} */
  close() {
    this.#closing.abort();
  }

  /** @returns {Promise<void>} */
  async [Symbol.asyncDispose]() {
    this.close();
  }

  /** @returns {AsyncGenerator<api.Entry<T>, void>} */
  async *[Symbol.asyncIterator]() {
    this.#signal?.throwIfAborted();
    const closed = this.#closing.signal;
    if (closed.aborted) return;
    if (this.#isIterating) throw new KelpError("another loop is reading this watch");
    this.#isIterating = true;
    const redis = this.#connect();
    const close = () => this.close();
    const disconnect = () => redis.disconnect();
    this.#signal?.addEventListener("abort", close);
    closed.addEventListener("abort", disconnect);
    try {
      while (!closed.aborted) {
        const next = this.#page.at(-1);
        if (next) {
          // A change that cannot be decoded stays, so that `revision` does not pass it.
          const change = this.#commands.entry(next);
          this.#page.pop();
          yield change;
        } else {
          this.#accept(await this.#wait(redis));
        }
      }
    } catch (error) {
      if (error !== closed.reason) throw error;
    } finally {
      this.#signal?.removeEventListener("abort", close);
      closed.removeEventListener("abort", disconnect);
      if (!closed.aborted) disconnect();
      this.#isIterating = false;
    }
    this.#signal?.throwIfAborted();
  }

  /**
   * @param {Redis | Cluster} redis
   * @returns {Promise<unknown>}
   */
  #wait(redis) {
    if (this.#commands.redis.status === "end") throw new UnavailableError("the connection is closed");
    const { commandTimeout, socketTimeout } = nodeOptions(redis);
    const timeoutMs = Math.min(commandTimeout || Infinity, socketTimeout || Infinity);
    const blockMs = Math.min(BLOCK_MS_MAX, Math.ceil(timeoutMs / 2));
    return call(redis, {
      key: this.#key,
      words: ["KELP.CHANGES", this.#key, "AFTER", String(this.#pageRevision), "BLOCK", blockMs],
      withinMs: this.#commands.retryForMs + blockMs,
      signal: this.#closing.signal,
    });
  }

  /**
   * @param {unknown} reply
   * @returns {void}
   */
  #accept(reply) {
    const [revision, changes] = /** @type {[Buffer, RawEntry[]]} */ (reply);
    this.#page = changes.reverse();
    this.#pageRevision = BigInt(String(revision));
  }
}
