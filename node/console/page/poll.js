// Asks for the cluster once a second, and adds the answers to the state.

/** @import { Caller, Cluster, ClusterEvent, Dev, Samples, State } from "./types.js" */
import { ApiError, load, query } from "./api.js";
import { serverTime, state, update } from "./state.js";

const POLL_MS = 1000;
const SLOW_LOG_POLL_MS = 5000;
const EVENTS_MAX = 256;
// The longest chart, and the seconds by which it ends in the past.
const SAMPLE_SECONDS_MAX = 910;
const SERIES = "requests,reads,writes,read_p50_us,read_p99_us,write_p50_us,write_p99_us,"
  + "errors_no_leader,errors_overloaded,errors_unavailable,errors_outcome_unknown,errors_other,"
  + "sync_p99_us,lag,cpu_ms,memory_mib,connections,keys";
const ASKED_SHARD = new URLSearchParams(location.search).get("shard");

let polls = 0;
let timer = 0;
/** @type {Set<string>} Paths whose answer is outstanding. A node that is down delays them. */
const loading = new Set();

/**
 * The known events and these. A node that was down has a later time for the same event.
 * @param {ClusterEvent[]} received
 */
function withEvents(received) {
  const newestFirst = [...state.events, ...received].sort((one, other) => other.at_ms - one.at_ms);
  const byId = new Map(newestFirst.map((event) => [event.id, event]));
  return [...byId.values()].sort((one, other) => one.at_ms - other.at_ms).slice(-EVENTS_MAX);
}

/** @type {(cluster: Cluster) => Samples} */
function withSamples({ members, now_ms }) {
  const oldest = now_ms / 1000 - SAMPLE_SECONDS_MAX;
  const samples = new Map([...state.samples].filter(([second]) => second >= oldest));
  for (const { id, samples: { start, series } } of members) {
    for (const [name, values] of Object.entries(series)) {
      values.forEach((value, index) => {
        const nodes = samples.get(start + index) ?? new Map();
        samples.set(start + index, nodes.set(id, { ...nodes.get(id), [name]: value }));
      });
    }
  }
  return samples;
}

/**
 * The changes of the state for an answer of `kelp dev`, or for its absence.
 * @type {(dev: Dev | undefined, events?: ClusterEvent[]) => Partial<State>}
 */
export const withDev = (dev, events = []) => ({
  dev: dev ?? null,
  isServedByDev: state.isServedByDev || !!dev,
  events: withEvents([...events, ...dev?.events ?? []]),
});

/**
 * The known caller if it is equal, so that its watchers run only for a change of rights.
 * @param {Caller} caller
 */
const steady = (caller) =>
  JSON.stringify(caller) === JSON.stringify(state.caller) ? state.caller : caller;

/** @param {"slow" | "shards"} path */
async function renew(path) {
  if (loading.has(path)) return;
  loading.add(path);
  update({ [path]: await load(path) });
  loading.delete(path);
}

/** Ids, terms and shards of the cluster that had this address before mean nothing now. */
function forgetCluster() {
  update({
    cluster: null, events: [], samples: new Map(), slow: null, shards: null, slots: null,
    dataChanges: state.dataChanges + 1,
  });
}

/** @param {Cluster} cluster */
function accept(cluster) {
  if (state.cluster && state.cluster.status.cluster_id !== cluster.status.cluster_id) {
    forgetCluster();
    poll();
    return;
  }
  update({
    cluster, failure: null, caller: steady(cluster.caller), samples: withSamples(cluster),
    now: cluster.now_ms, clockOffset: cluster.now_ms - Date.now(),
    ...withDev(cluster.dev, cluster.events),
  });
  if (state.view !== "overview") return;
  const slowAt = state.slow instanceof ApiError ? 0 : state.slow?.at_ms ?? 0;
  if (cluster.caller.may.slow && Math.abs(state.now - slowAt) >= SLOW_LOG_POLL_MS) renew("slow");
  if (cluster.shard !== undefined) renew("shards");
}

/** @param {ApiError} failure */
async function fail(failure) {
  if (state.cluster && (failure.code === "denied" || failure.code === "bad_request")) {
    forgetCluster();
  }
  update({ failure, now: serverTime(), ...withDev(failure.body.dev) });
  if (failure.code !== "denied") return;
  // A user who may not ask for the status learns its rights here.
  /** @type {{ caller: Caller } | ApiError} */
  const answer = await load("caller");
  if (!(answer instanceof ApiError)) update({ caller: steady(answer.caller) });
}

/** Asks for the cluster, and schedules the next poll. A later call replaces this one. */
export async function poll() {
  clearTimeout(timer);
  if (document.hidden || state.view === "login") return;
  const [turn, start] = [++polls, performance.now()];
  // The page stays on the shard of its first answer, whichever node gives the next.
  const shard = ASKED_SHARD ?? state.cluster?.shard;
  const parameters = query({ series: SERIES, after: state.cluster?.next, shard });
  /** @type {Cluster | ApiError} */
  const answer = await load(`cluster?${parameters}`);
  if (turn !== polls) return;
  timer = window.setTimeout(poll, start + POLL_MS - performance.now());
  if (answer instanceof ApiError) await fail(answer);
  else accept(answer);
}
