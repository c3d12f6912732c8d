// The cards of the nodes and of the test writes, and the buttons of `kelp dev`.

/** @import { Content, NodeStatus, Process, TestWrites } from "./types.js" */
import { api, messageOf, query } from "./api.js";
import { $, buttonOf, el, facts, render, showOnly } from "./dom.js";
import { inOrder } from "./events.js";
import { age, capital, count, micros, sentence } from "./format.js";
import { poll, withDev } from "./poll.js";
import { memberOf, nameOf, state, update, watch } from "./state.js";
import { toast } from "./toast.js";

// A poll takes up to 3 s while a member is slow. A halted node fails it only after 8 s.
const STALE_AFTER_MS = 5000;
// After ten heartbeats, their round trip describes the past.
const HEARTBEAT_AGE_MAX_MS = 1000;
const RECENT_SECONDS = 5;
const DOUBLE_CLICK_MS = 500;

// Each button shows the first of its actions that applies. It keeps its place, and so the focus.
const BUTTONS = [["kill", "start"], ["halt", "resume"], ["cut", "heal"], ["stop"], ["restart"]];
/** @type {Record<string, string>} */
const BUTTON_STYLES = {
  kill: ".bad", start: ".solid.good", resume: ".solid.good", heal: ".solid.good",
};
/** @type {Record<string, string>} */
const STATE_TONES = {
  leader: "good", follower: "plain", learner: "plain", unknown: "plain",
  down: "bad", "no majority": "bad",
};

/** @param {number} id */
const processOf = (id) => state.dev?.nodes.find((process) => process.id === id);
/** @param {number[]} ids */
const isMajority = (ids) => {
  const voters = state.cluster?.members.filter((member) => member.voter) ?? [];
  return 2 * voters.filter(({ id }) => ids.includes(id)).length > voters.length;
};
/** @param {string} wanted */
const idsOf = (wanted) => (state.cluster?.status.nodes ?? [])
  .filter((node) => node.state === wanted).map(({ id }) => id);

/** Whether the last status is too old to say how the cluster is now. */
export const isStale = () =>
  !!state.failure || state.now - (state.cluster?.now_ms ?? state.now) > STALE_AFTER_MS;

/** The nodes that the serving node does not reach, if they may be a majority that serves. */
export function unreachedMajority() {
  const unreached = idsOf("down").filter((id) => {
    const process = processOf(id);
    return !process || process.state === "running" && !process.cut_off;
  });
  return isMajority(unreached) ? unreached : [];
}

/** @param {NodeStatus} node */
function stateOf(node) {
  const process = processOf(node.id);
  if (process && process.state !== "running") return process.state;
  if (process?.cut_off) return "cut off";
  if (unreachedMajority().includes(node.id) && !isStale()) return "not reached";
  if (node.state !== "up") return node.state;
  if (state.cluster?.status.leader) return node.role ?? "up";
  return isMajority(idsOf("up")) ? "no leader" : "no majority";
}

/**
 * When a node that is down went down, if the events say so.
 * @param {number} id
 */
function downSince(id) {
  const events = inOrder(state.events).filter(({ node }) => node === id);
  const last = processOf(id)?.state === "down"
    ? events.findLast(({ kind, text }) => kind === "dev" && /killed|stopped|ended/.test(text))
    : events.findLast(({ kind }) => ["down", "up", "started", "dev"].includes(kind));
  const isFall = last?.kind === "down" || processOf(id)?.state === "down";
  return isFall ? last?.at_ms : undefined;
}

/** @param {NodeStatus} node */
function figuresOf({ id, last_log, lag, round_trip_us, heartbeat_age_ms }) {
  const syncs = last_log == null ? [] : memberOf(id)?.samples.series.sync_p99_us ?? [];
  return facts({
    "Last log": count(last_log),
    Lag: count(lag),
    "Sync p99": micros(syncs.slice(-RECENT_SECONDS).findLast(Boolean)),
    ...heartbeat_age_ms && heartbeat_age_ms > HEARTBEAT_AGE_MAX_MS
      ? { "Last heard": `${age(heartbeat_age_ms)} ago` } : { "Round trip": micros(round_trip_us) },
  });
}

/** @type {(process: Process, actions: string[]) => Element} */
function actionButton({ id, actions: ofProcess, cut_off }, actions) {
  const possible = [...ofProcess, cut_off ? "heal" : "cut"];
  const action = actions.find((name) => possible.includes(name)) ?? actions[0];
  const path = `nodes/${id}/${action}`;
  const label = action === "cut" ? "Cut off" : capital(action);
  return el(`button${BUTTON_STYLES[action] ?? ""}`, {
    "data-post": path,
    "aria-label": `${label} ${nameOf(id)}`,
    "aria-disabled": !possible.includes(action) || state.pending.includes(path),
  }, label);
}

/** @param {NodeStatus} node */
function nodeCard(node) {
  const [name, word, process] = [nameOf(node.id), stateOf(node), processOf(node.id)];
  const since = word === "down" && downSince(node.id);
  const isLinked = !state.isServedByDev && node.id !== state.cluster?.node;
  const href = isLinked && memberOf(node.id)?.console;
  // While no node says who calls, `kelp dev` alone refuses.
  const mayOperate = state.caller?.may.operate ?? true;
  return el(`section.card.stack.${STATE_TONES[word] ?? "warn"}`, { "data-key": node.id },
    el("div.row", el("h3", name), el("span.dim.small.grow", node.client),
      el("span.pill", capital(word), !!since && ` for ${age(state.now - since)}`)),
    el("dl", figuresOf(node)),
    process && mayOperate && el("div.row", BUTTONS.map((slot) => actionButton(process, slot))),
    href && el("p.small", el("a", { href }, `Console of ${name}`)),
    process?.failure && el("p.note.bad.small", `It has ended: ${process.failure}`));
}

/** @returns {NodeStatus[]} Without an answer, only `kelp dev` still knows of the nodes. */
function shownNodes() {
  const { cluster, dev, failure } = state;
  if (cluster && !isStale()) return cluster.status.nodes;
  /** @param {number} id */
  const isSilent = (id) => failure && (dev || id === cluster?.node);
  return (cluster?.status.nodes ?? dev?.nodes ?? [])
    .map(({ id }) => ({ id, state: isSilent(id) ? "no answer" : "unknown" }));
}

/**
 * The path of an action on the shard that is shown.
 * @param {string} path
 */
const onShard = (path) =>
  state.cluster?.shard === undefined ? path : `${path}?${query({ shard: state.cluster.shard })}`;

/** @type {(run: TestWrites | null) => Content} */
function testWrites(run) {
  /** @type {Record<string, [tone: string, text: string]>} */
  const verdicts = {
    none_lost: ["good", "None lost"],
    lost: ["bad", `${count(run?.lost)} lost`],
    extra: ["bad", "Counter too high"],
  };
  const [tone, verdict] = verdicts[run?.verdict ?? ""] ?? [];
  const shard = run ? run.shard : state.cluster?.shard;
  const path = run?.running ? "test-writes/stop" : onShard("test-writes/start");
  return [
    el("div.grow",
      el("div.row", el("h2", "Test writes", shard !== undefined && ` to shard ${shard}`),
        verdict && el(`span.pill.${run?.error && tone === "good" ? "plain" : tone}`, verdict)),
      el("p.dim", run?.error ? sentence(run.error)
        : "Increments a counter through all nodes. Kill the leader while it runs.")),
    el("dl.figures", run && facts({
      Acknowledged: count(run.acknowledged),
      Unknown: count(run.unknown),
      Refused: count(run.refused),
      Counter: count(run.counter),
      "Longest pause": micros(run.longest_pause_ms * 1000),
    })),
    (state.caller?.may.write ?? true) && el(run?.running ? "button" : "button.solid.good",
      { "data-post": path, "aria-disabled": state.pending.includes(path) },
      run?.running ? "Stop writes" : "Start writes"),
  ];
}

function showNodes() {
  const { dev, caller, cluster } = state;
  render($("nodes"), shownNodes().map(nodeCard));
  showOnly({ test: dev, add: dev && cluster && caller?.may.operate });
  const path = $("add").dataset.post = onShard("nodes");
  const isAdding = state.pending.includes(path);
  $("add").ariaDisabled = String(!dev?.can_add || isAdding);
  render($("add"), isAdding ? "Adding…" : "Add node");
  if (dev) render($("test"), testWrites(dev.test_writes));
}

/** @type {MouseEvent | undefined} */
let lastClick;

/**
 * A button changes its meaning with the first click, so a second one would revert it.
 * @param {MouseEvent} click
 */
function isDoubleClick(click) {
  const before = lastClick;
  lastClick = click;
  const isSoon = before?.target === click.target
    && click.timeStamp - before.timeStamp < DOUBLE_CLICK_MS;
  // A key press has a `detail` of 0.
  return click.detail > 1 || click.detail === 1 && isSoon;
}

$("cluster").onkeydown = (event) => {
  if (event.repeat && event.key === "Enter") event.preventDefault();
};

$("cluster").onclick = async (event) => {
  const button = buttonOf(event);
  const path = button?.dataset.post;
  if (!path || button.ariaDisabled === "true" || isDoubleClick(event)) return;
  update({ pending: [...state.pending, path] });
  try {
    update(withDev(await api("POST", `dev/${path}`, {})));
  } catch (error) {
    toast("bad", messageOf(error));
  }
  update({ pending: state.pending.filter((other) => other !== path) });
  poll();
};

watch(["cluster", "dev", "failure", "caller", "pending", "now"], showNodes);
