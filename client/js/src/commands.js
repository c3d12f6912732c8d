// Builds commands and reads their replies, with the connection's `keyPrefix`.

import { isUtf8 } from "node:buffer";
import { randomUUID } from "node:crypto";
import { Command } from "ioredis";
import * as check from "./arguments.js";
import { call, nodeOptions } from "./connection.js";
import { KelpError, OutcomeUnknownError, UnavailableError } from "./errors.js";

/** @import { Cluster, Redis } from "ioredis" */
/** @import * as api from "../api.js" */
/** @import { Words } from "./connection.js" */
/** @typedef {[key: Buffer, value: Buffer | null, revision: Buffer, type: Buffer]} RawEntry */

// Half the time for which the cluster keeps a reply. A later repetition could execute again.
const RETRY_MS_MAX = 300_000;

const SET = `if not redis.call('SET', KEYS[1], unpack(ARGV)) then return false end
return redis.call('KELP.GET', KEYS[1])[2]`;

/** @template T The type of keys and values in results. */
export class Commands {
  #buffers;
  #prefix;

  /**
   * @param {Redis | Cluster} redis
   * @param {api.KelpOptions<boolean>} options
   */
  constructor(redis, options) {
    if (typeof redis?.sendCommand !== "function" || typeof redis.status !== "string") {
      throw new TypeError("expected a Redis or a Cluster of ioredis; a pipeline or another library does not work");
    }
    const { buffers = false, retryForMs = 30_000 } = check.known(options, ["buffers", "retryForMs"]);
    this.redis = redis;
    this.retryForMs = check.integer("retryForMs", retryForMs, 1, RETRY_MS_MAX);
    this.#buffers = buffers;
    this.#prefix = check.bytes("keyPrefix", redis.options.keyPrefix ?? "");
  }

  /**
   * The key as the server knows it.
   * @param {api.Key} key
   * @returns {Buffer}
   */
  key(key) {
    return Buffer.concat([this.#prefix, check.bytes("a key", key)]);
  }

  /**
   * @param {string | Buffer} key
   * @param {Words} words
   * @param {number} withinMs
   * @returns {Promise<unknown>}
   */
  call(key, words, withinMs = this.retryForMs) {
    return call(this.redis, { key, words, withinMs });
  }

  /**
   * Executes a write once, however often this package or ioredis sends it.
   * @param {string | Buffer} key
   * @param {Words} words
   * @param {string} id
   * @returns {Promise<unknown>}
   */
  async write(key, words, id = randomUUID()) {
    try {
      return await this.call(key, ["KELP.ONCE", check.bytes("id", id), ...words]);
    } catch (error) {
      if (!(error instanceof UnavailableError)) throw error;
      const message = `write ${id} may have been executed; ${error.message}`;
      throw Object.assign(new OutcomeUnknownError(message, { cause: error.cause }), { id });
    }
  }

  /**
   * Like `write`, for any command. It refuses a reply that ioredis may have rounded.
   * @param {string | Buffer} key
   * @param {Words} words
   * @param {string} id
   * @returns {Promise<unknown>}
   */
  async once(key, words, id = randomUUID()) {
    const reply = await this.write(key, words, id);
    // The large numbers of sorted sets are scores, which a double holds exactly.
    if (/^(z|geo)/.test(String(words[0])) || !hasUnsafeInteger(reply)) return this.decode(reply);
    throw new KelpError(
      `write ${id} was executed, but ioredis rounds its integer of 2^53 or more; ` +
        "repeat it with that id on a connection with { stringNumbers: true }",
    );
  }

  /**
   * An integer that a number cannot hold.
   * @param {string} digits
   * @returns {bigint | string}
   */
  integer(digits) {
    return nodeOptions(this.redis).stringNumbers ? digits : BigInt(digits);
  }

  /**
   * @param {Buffer} key
   * @returns {Promise<RawEntry>}
   */
  async get(key) {
    return [key, .../** @type {[Buffer | null, Buffer, Buffer]} */ (await this.call(key, ["KELP.GET", key]))];
  }

  /**
   * @param {Buffer} key
   * @param {Words} words The value and the options of SET.
   * @param {string} [id]
   * @returns {Promise<bigint | null>}
   */
  async set(key, words, id) {
    const revision = await this.write(key, ["EVAL", SET, 1, key, ...words], id);
    return revision ? BigInt(String(revision)) : null;
  }

  /**
   * Reads the arguments of `once`, and lets ioredis find and prefix the keys among them.
   * @param {string} name
   * @param {api.OnceArguments} args
   * @returns {{ key: string | Buffer, words: Words, id?: string }}
   */
  parse(name, args) {
    if (typeof name !== "string") throw new TypeError('expected a command and its arguments: once("INCR", key)');
    const last = args.at(-1);
    const hasOptions = typeof last === "object" && last !== null && !(last instanceof Uint8Array);
    const { id } = check.known(hasOptions ? last : {}, ["id"]);
    const words = (hasOptions ? args.slice(0, -1) : args).map((word) =>
      // ioredis finds keywords such as STORE only in strings.
      typeof word === "string" ? word : check.bytes("an argument", word),
    );
    const command = new Command(name.toLowerCase(), words, { keyPrefix: this.redis.options.keyPrefix });
    const [key] = command.getKeys();
    if (key === undefined && this.#prefix.length > 0 && !/^(eval|evalsha|fcall)$/.test(command.name)) {
      throw new KelpError(`ioredis knows no key of ${name}, so it cannot add keyPrefix; call it from a script`);
    }
    return { key: key ?? "", words: [command.name, .../** @type {Words} */ (command.args)], id };
  }

  /**
   * @param {RawEntry} entry
   * @returns {api.Entry<T>}
   */
  entry([storedKey, storedValue, revision, type]) {
    const subject = () => `the key "${storedKey.subarray(0, 100)}" or its value`;
    const ownKey = this.#prefix.length > 0 ? storedKey.subarray(this.#prefix.length) : storedKey;
    const key = /** @type {T} */ (this.decode(ownKey, subject));
    const value = /** @type {T | null} */ (this.decode(storedValue, subject));
    return { key, value, revision: BigInt(revision.toString()), type: type.toString() };
  }

  /**
   * Turns Buffers into strings. ioredis would replace invalid bytes, and so name another key.
   * @param {unknown} reply
   * @param {() => string} subject For an error.
   * @returns {unknown}
   */
  decode(reply, subject = () => "the reply of the executed write") {
    if (this.#buffers || typeof reply !== "object" || reply === null || reply instanceof Error) return reply;
    if (Array.isArray(reply)) return reply.map((item) => this.decode(item, subject));
    if (!Buffer.isBuffer(reply)) {
      return Object.fromEntries(Object.entries(reply).map(([name, item]) => [name, this.decode(item, subject)]));
    }
    if (!isUtf8(reply)) throw new KelpError(`${subject()} is not UTF-8; use new Kelp(redis, { buffers: true })`);
    return reply.toString();
  }
}

/**
 * @param {unknown} reply
 * @returns {boolean}
 */
function hasUnsafeInteger(reply) {
  if (typeof reply === "number") return Number.isInteger(reply) && !Number.isSafeInteger(reply);
  const isNested = typeof reply === "object" && reply !== null && !Buffer.isBuffer(reply);
  return isNested && Object.values(reply).some(hasUnsafeInteger);
}
