// The public interface. The type check of `src` compares the code with it.
import type { Cluster, Redis } from "ioredis";

export type Key = string | Uint8Array;
export type Word = Key | number | bigint;
/** A revision as an argument: a bigint, its digits, or a safe integer. */
export type Revision = bigint | string | number;
/** The type of keys and values in results. */
export type Data<Buffers extends boolean> = Buffers extends true ? Buffer : string;

/** The state of a key. */
export interface Entry<T = string> {
  /** Without the connection's `keyPrefix`. */
  key: T;
  /** Null unless the key holds a string. A range or a watch omits the value of a very long one. */
  value: T | null;
  /** The revision of the last write. `get` returns 0n for an absent key. */
  revision: bigint;
  /** As from TYPE: "string", "hash" and so on, or "none" if the key is absent or deleted. */
  type: string;
}

export interface KelpOptions<Buffers extends boolean = false> {
  /** Return keys and values as Buffers. Without it, those that are not UTF-8 are an error. */
  buffers?: Buffers;
  /** How long a call is repeated through failures: 30,000 by default, and at most 300,000. */
  retryForMs?: number;
}

export interface OnceOptions {
  /** For 10 minutes, a call with the same id only returns the first reply. The default is random. */
  id?: string;
}

export interface DeleteOptions extends OnceOptions {
  /** Write only if the key has this revision. An absent key has 0. */
  ifRevision?: Revision;
}

export interface SetOptions extends DeleteOptions {
  /** As with SET, the key loses its former TTL. */
  ttlMs?: number;
}

export interface RangeOptions {
  /** The lower bound, also with `reverse`. */
  start?: Key;
  /** The upper bound, which is excluded. */
  end?: Key;
  prefix?: Key;
  reverse?: boolean;
  /** At most this many keys in all. */
  limit?: number;
  /** True by default. */
  values?: boolean;
  /** All pages show the state of the first. */
  snapshot?: boolean;
}

export interface WatchOptions {
  /** Without it, the watch starts now. */
  after?: Revision;
  /** Closes the watch, and the iteration throws the signal's reason. */
  signal?: AbortSignal;
}

export interface LockOptions {
  /** How long the lock outlives its last renewal: 30,000 by default. */
  ttlMs?: number;
  /** How long to wait for another holder. There is no limit by default. */
  waitMs?: number;
  /** Renew the lock until it is released; true by default. */
  keepAlive?: boolean;
}

/** The arguments of a command, which options may follow. */
export type OnceArguments = Word[] | [...Word[], OnceOptions];

/** Kelp's own commands on a connection of ioredis, which stays open. Each write is executed once. */
export class Kelp<Buffers extends boolean = false> {
  constructor(redis: Redis | Cluster, options?: KelpOptions<Buffers>);
  /** Returns the value and revision of a key. */
  get(key: Key): Promise<Entry<Data<Buffers>>>;
  /** Returns the new revision, or null if the key does not have `ifRevision`. */
  set(key: Key, value: Word, options?: SetOptions): Promise<bigint | null>;
  /** Returns false if the key is absent or does not have `ifRevision`. */
  delete(key: Key, options?: DeleteOptions): Promise<boolean>;
  /** Executes a write or a script once, and returns the server's reply. An integer from 2^53 on needs `stringNumbers`. */
  once(command: string, ...args: OnceArguments): Promise<unknown>;
  /** Iterates over keys in order. */
  range(options?: RangeOptions): Range<Data<Buffers>>;
  /** Starts a watch of the keys with the prefix. */
  watch(prefix?: Key, options?: WatchOptions): Promise<Watch<Data<Buffers>>>;
  /** Takes the lock when it is free, or throws `LockTimeoutError` after `waitMs`. */
  lock(key: Key, options?: LockOptions): Promise<Lock>;
  /** Holds the lock during `work`. Throws the error of `work`, or else that of the release. */
  withLock<T>(key: Key, options: LockOptions, work: (lock: Lock) => T | Promise<T>): Promise<T>;
}

/** Keys in order, read a page at a time. Each loop starts again. */
export interface Range<T = string> extends AsyncIterable<Entry<T>> {
  /** The revision of the first page. A watch after it has every change that the range lacks. */
  readonly revision: bigint;
}

/** Changes in order. A loop waits on a connection of its own. A later loop continues where it ended. */
export interface Watch<T = string> extends AsyncIterable<Entry<T>>, AsyncDisposable {
  /**
   * All changes up to this revision were returned. Pass it as `after` to resume.
   * Keys that were written together share a revision, so that of a change could skip some.
   */
  readonly revision: bigint;
  /** Ends the loop, also while it waits. So does the end of the scope of `await using`. */
  close(): void;
}

/** A lock that was taken. With `await using`, the end of the scope releases it. */
export interface Lock extends AsyncDisposable {
  /** The fencing token. It is above that of every earlier holder, and renewals keep it. */
  readonly token: bigint;
  /** Whether the lock is neither released nor known to be lost. Sends no command. */
  readonly held: boolean;
  /** Aborts with a `LockLostError` when the lock is lost. */
  readonly signal: AbortSignal;
  /** Throws `LockLostError` unless the lock is `held`. */
  check(): void;
  /**
   * Executes a command once if the lock is held at that time, or throws `LockLostError`.
   * The sum of a counter is a bigint from 2^53 on.
   */
  once(command: string, ...args: OnceArguments): Promise<unknown>;
  /** Starts the TTL again, or throws `LockLostError`. */
  renew(): Promise<void>;
  /** Frees the lock. Throws `LockLostError` if it was lost before. */
  release(): Promise<void>;
}

/** The base of this package's errors. Other error replies are thrown as by ioredis. */
export class KelpError extends Error {}
/** The server lacks Kelp's commands. */
export class NotKelpError extends KelpError {}
/** No attempt succeeded in time, or the connection was closed for good. */
export class UnavailableError extends KelpError {}
/** A write may have been executed. To find out, repeat the call with this `id`. */
export class OutcomeUnknownError extends UnavailableError {
  id: string;
}
/** The changes after a watch's revision are not kept. Read the range again. */
export class HistoryTrimmedError extends KelpError {}
/** The snapshot of a range has ended, or is on another node. Start again. */
export class SnapshotLostError extends KelpError {}
/** The lock had another holder for all of `waitMs`. */
export class LockTimeoutError extends KelpError {}
/** The lock is no longer held, so it may have another holder. */
export class LockLostError extends KelpError {}
