// The types of the API's answers and of the page's state, for the type checker. It is not served.

import type { ApiError } from "./api.js";

// Keys: docs/operations/http.md

export type Bytes = string | { b64: string };
/** A cell above 4 KiB has only its start. */
export type Cell = Bytes | { start: Bytes; bytes: number };

export interface KeyAddress { db: number; key64: string }
export interface Key { key: Bytes; key64: string; type: string; revision: string }
export interface Folder { prefix: Bytes; prefix64: string }
export interface Page { keys: Key[]; folders?: Folder[]; cursor?: string | null }
export interface Database { db: number; keys: number; exact: boolean }

/** A string has `bytes` and `value`; a collection has the fields after them. */
export interface StoredKey extends Key {
  ttl_ms: number | null;
  bytes?: number;
  value?: Bytes | null;
  length?: number;
  columns?: string[];
  rows?: Cell[][];
  cursor?: string | null;
}

export interface Amount { keys: number; bytes: number; exact: boolean }
export interface UsedKey extends KeyAddress { key: Bytes; shard: number }
export interface KeyUsage {
  busiest: (UsedKey & { requests: number; per_second: number })[];
  largest: (UsedKey & { type: string; items: number | null; bytes: number; exact: boolean })[];
  prefixes: (Folder & Amount & { db: number })[];
  total: Amount;
  window_seconds: number;
  notes: string[];
}

// The cluster: docs/operations/http.md

export interface Caller {
  user: string;
  session: boolean;
  may: Record<"metrics" | "status" | "slow" | "read" | "write" | "operate", boolean>;
}
export interface ClusterEvent {
  id: string; at_ms: number; kind: string; node: number | null; text: string;
}
export interface NodeStatus {
  id: number;
  state: string;
  role?: string;
  client?: string;
  last_log?: number | null;
  lag?: number | null;
  round_trip_us?: number | null;
  heartbeat_age_ms?: number | null;
}
export interface Member {
  id: number;
  name: string;
  voter: boolean;
  console: string | null;
  disk: {
    log_bytes: number; tables: number; table_bytes: number; compaction_debt_bytes: number;
    free_bytes: number | null; full: boolean;
  } | null;
  samples: { start: number; series: Record<string, (number | null)[]> };
}
export interface Cluster {
  node: number;
  shard?: number;
  version: string;
  now_ms: number;
  next: number;
  health: "healthy" | "degraded" | "no_quorum";
  warnings: string[];
  status: {
    cluster_id: string; leader: number | null; term: number; can_lose: number;
    nodes: NodeStatus[]; access?: { exposed: boolean };
  };
  members: Member[];
  events: ClusterEvent[];
  caller: Caller;
  dev?: Dev;
}
export interface SlowRequests {
  requests: {
    node: number; ago_ms: number; took_ms: number; operation: string; status: string;
    key: string | null;
  }[];
  missing: number[];
}

export interface Shard {
  shard: number;
  first_slot: number;
  last_slot: number;
  nodes: { id: number; name: string }[];
  split: { child: number; progress: string } | null;
  load: {
    leader: number | null; silent: number[]; can_lose: number; bytes: number;
    writes_per_second: number; is_cleaning: boolean; rejoining: string | null;
  } | null;
}
export interface Shards { shards: Shard[]; consoles: Record<number, string | undefined> }

export interface Usage { keys: number; bytes: number; requests: number }
export interface SlotRange extends Usage { first_slot: number; last_slot: number }
export interface SlotUsage extends Usage { slot: number }
export interface SlotSummary {
  shard: number;
  has_answered: boolean;
  other_bytes: number;
  halving_slot: number | null;
  notes: string[];
  total: SlotRange;
  ranges: SlotRange[];
  largest: SlotUsage[];
  busiest: SlotUsage[];
}

// `kelp dev`: docs/operations/http.md

export interface Process {
  id: number; state: string; actions: string[]; cut_off?: boolean; failure?: string;
}
export interface TestWrites {
  running: boolean; shard?: number; verdict: string; error: string | null;
  acknowledged: number; unknown: number; refused: number; counter: number; lost: number;
  longest_pause_ms: number;
}
export interface Dev {
  nodes: Process[]; can_add: boolean; events: ClusterEvent[]; test_writes: TestWrites | null;
}

export interface ErrorBody {
  error: { code?: string; message: string; executed: string };
  current?: StoredKey | null;
  stored?: Cell | null;
  dev?: Dev;
}

// The page

/** An answer, and when it arrived. All times are by the clock of the serving node. */
export type Dated<Answer> = Answer & { at_ms: number };
/** Second, then node id, then series name. */
export type Samples = Map<number, Map<number, Record<string, number | null>>>;

export interface Filter {
  db: number; prefix64?: string; match64?: string; type?: string; separators?: string;
}
/** The top level of the list of keys. `cursors` lead to the page shown. */
export interface Listing extends Page { filter: Filter; cursors: string[]; error?: ApiError }
export interface OpenFolder extends Page { pages: number }
/** The key in the editor, as it was read. The revision of a new key is empty. */
export type ShownKey = Dated<StoredKey> & { db: number; cursors: string[] };

export interface State {
  /** `login` replaces the view of the address while the server asks for one. */
  view: string;
  /** Counts the changes of the address that the user has made. */
  visits: number;
  /** Null until a node has said who calls. */
  caller: Caller | null;
  /** Renewed each second, so that ages count on without answers. */
  now: number;
  /** How far the clock of the serving node is ahead of the browser's. */
  clockOffset: number;

  /** The last answer with a status. */
  cluster: Cluster | null;
  /** The error of the last poll. */
  failure: ApiError | null;
  /** Null unless `kelp dev` has answered the last poll. */
  dev: Dev | null;
  isServedByDev: boolean;
  /** The paths of the actions of `kelp dev` that are in flight. */
  pending: string[];
  /** As they were reported, the oldest first. */
  events: ClusterEvent[];
  samples: Samples;
  slow: Dated<SlowRequests> | ApiError | null;
  shards: Shards | ApiError | null;
  slots: Dated<{ shards: SlotSummary[] }> | ApiError | null;

  databases: Database[];
  listing: Listing | null;
  /** The open folders by their `prefix64`. */
  folders: Map<string, OpenFolder>;
  key: ShownKey | null;
  keyError: string;
  isChangingKey: boolean;
  /** Counts what may have changed keys behind the editor's back, such as a command. */
  dataChanges: number;

  usage: Dated<KeyUsage> | ApiError | null;
}

type Child = Node | string | number | false | null | undefined;
export type Content = Child | Content[];

type All<Id extends string, Element> = Record<Id, Element>;
/** The elements of index.html that are more than an HTMLElement. */
export type Elements =
  & All<"user" | "password" | "prompt-database" | "line", HTMLInputElement>
  & All<"database" | "prefix" | "separators" | "pattern" | "new-name" | "ttl", HTMLInputElement>
  & All<"theme" | "range" | "type" | "new-type" | "format", HTMLSelectElement>
  & All<"download" | "keys-link", HTMLAnchorElement>
  & { value: HTMLTextAreaElement; filter: HTMLFormElement; dialog: HTMLDialogElement };
export type ElementOf<Id> = Id extends keyof Elements ? Elements[Id] : HTMLElement;
