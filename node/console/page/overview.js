// The overview: the health as one node sees it, events, slow requests and disks. Its larger parts
// are nodes.js, charts.js, shards.js and slots.js.

/** @import { Cluster, Member } from "./types.js" */
import "./charts.js";
import { ApiError } from "./api.js";
import { $, el, facts, render, showOnly, table } from "./dom.js";
import { inOrder } from "./events.js";
import { age, capital, clock, count, micros, sentence, size } from "./format.js";
import { isStale, unreachedMajority } from "./nodes.js";
import { nameOf, state, watch } from "./state.js";
import { toast } from "./toast.js";

/** @typedef {{ tone: string, title: string, meaning: string, warnings?: string[] }} Headline */

const HEALTH = {
  healthy: { tone: "good", title: "Healthy", meaning: "All nodes are up and follow one leader." },
  degraded: {
    tone: "warn", title: "Degraded", meaning: "The cluster serves requests, but has a problem.",
  },
  no_quorum: {
    tone: "bad", title: "No quorum", meaning: "Writes are refused until a majority has a leader.",
  },
};

/** @type {Record<string, string>} */
const EVENT_TONES = {
  leader: "good", up: "good", heard: "good", resolved: "good",
  warning: "warn", unheard: "warn", down: "bad", no_leader: "bad",
};

/**
 * A cluster that is open only to its own host is the default, so that note goes to the footer.
 * @param {Cluster} cluster
 */
const footnoteOf = ({ status, warnings }) =>
  status.access?.exposed ? undefined : warnings.find((text) => text.startsWith("open to "));

/** @type {(cluster: Cluster) => Headline} */
function healthOf(cluster) {
  const warnings = cluster.warnings.filter((text) => text !== footnoteOf(cluster));
  const unreached = unreachedMajority();
  if (!unreached.length) return { ...HEALTH[cluster.health], warnings };
  const others = new Intl.ListFormat("en").format(unreached.map(nameOf));
  const viewer = nameOf(cluster.node);
  const isAlone = cluster.members.every(({ id }) => id === cluster.node || unreached.includes(id));
  const isMember = cluster.members.some(({ id }) => id === cluster.node);
  return {
    tone: "bad",
    title: `${viewer} cannot reach ${isAlone && isMember ? "the others" : "a majority"}`,
    meaning: `This is the view of ${viewer}. Either ${others} are down and writes are refused, `
      + "or they serve without it.",
    // These take the missing leader for a fact.
    warnings: warnings.filter((text) => !/^node \d+ (does not answer|.* in term \d)/.test(text)),
  };
}

/** @returns {Headline} */
function headline() {
  const { cluster, failure, now } = state;
  if (failure?.code === "denied") {
    return { tone: "plain", title: "No access to the status", meaning: failure.message };
  }
  if (failure?.code === "bad_request") {
    return { tone: "plain", title: "No such shard", meaning: failure.message };
  }
  const silence = failure ? { tone: "bad", title: "No answer" }
    : { tone: "plain", title: "Waiting for an answer…" };
  if (!cluster) return { ...silence, meaning: "" };
  const { now_ms } = cluster;
  const meaning = `The figures are from ${clock(now_ms)}, ${age(now - now_ms)} ago.`;
  const shown = isStale() ? { ...silence, meaning } : healthOf(cluster);
  const subject = cluster.shard === undefined ? "" : `Shard ${cluster.shard}: `;
  return { ...shown, title: subject + shown.title };
}

function showHeadline() {
  const { tone, title, meaning, warnings = [] } = headline();
  $("health").className = `dot ${tone}`;
  render($("health"), title);
  // One warning takes the place of this line, so the buttons below do not move under the pointer.
  render($("meaning"), (tone === "bad" || !warnings.length) && meaning);
  render($("warnings"), warnings.map((text) => el("li", capital(text))));
  document.title = `${state.view === "login" ? "Log in" : title} · Kelp`;
  document.body.classList.toggle("stale", isStale());
  showOnly({ cluster: state.cluster || state.dev });
}

/** Links to the consoles of the other members, first to those that were up. */
function otherConsoles() {
  const { cluster } = state;
  if (!cluster || state.isServedByDev) return [];
  /** @param {Member} member */
  const wasDown = ({ id }) => !unreachedMajority().includes(id)
    && cluster.status.nodes.some((node) => node.id === id && node.state !== "up");
  return cluster.members.filter(({ id }) => id !== cluster.node)
    .sort((one, other) => Number(wasDown(one)) - Number(wasDown(other)))
    .map((member) => member.console && el("a", { href: member.console },
      `Open ${member.name}`, wasDown(member) && " (was down)"));
}

/** The note above every view, when this node is of no use. */
function showOffline() {
  const { cluster, failure, view } = state;
  if (view === "login" || failure?.code === "denied") return render($("offline"));
  if (failure?.code === "bad_request") {
    return render($("offline"), failure.message, el("a", { href: "/" }, "Open the overview"));
  }
  const shard = cluster?.shard === undefined ? "" : ` of shard ${cluster.shard}`;
  const text = failure ? `${failure.message} The page keeps trying.`
    : cluster && unreachedMajority().length > 0
      && `This is the console of ${nameOf(cluster.node)}, which reaches no majority${shard}.`;
  render($("offline"), text && [text, otherConsoles()]);
}

function showFigures() {
  const { cluster } = state;
  if (!cluster) return render($("figures"));
  const { nodes, leader, can_lose, term } = cluster.status;
  const up = `${nodes.filter((node) => node.state === "up").length} of ${nodes.length}`;
  render($("figures"), facts({
    ...unreachedMajority().length ? { "Nodes reached": up, Leader: "unknown" }
      : { "Nodes up": up, "Can lose": can_lose, Leader: leader ? nameOf(leader) : "none" },
    Term: term,
    "View of": nameOf(cluster.node),
  }));
  const footnote = footnoteOf(cluster);
  render($("footnote"), footnote && sentence(footnote).replaceAll("`", '"'));
  render($("disk"), table("Disk", ["Node", "Log", "Tables", "Data", "Compaction debt", "Free"],
    cluster.members.map(({ name, disk }) => [
      name, size(disk?.log_bytes), count(disk?.tables), size(disk?.table_bytes),
      size(disk?.compaction_debt_bytes),
      disk?.full ? el("b.dot.bad", "full") : size(disk?.free_bytes),
    ])));
}

function showEvents() {
  const items = inOrder(state.events).reverse().map(({ id, at_ms, kind, text }) =>
    el("li", { "data-key": id },
      el("time", clock(at_ms)), el(`span.dot.${EVENT_TONES[kind] ?? "plain"}`, text)));
  render($("events"), items.length ? items : el("li.empty", "No events yet."));
}

function slowRequests() {
  const { caller, slow, now } = state;
  if (caller && !caller.may.slow) return el("p.empty", "This user may not see slow requests.");
  if (!slow || slow instanceof ApiError) return el("p.empty", slow?.message ?? "Loading…");
  const rows = slow.requests.map(({ ago_ms, node, operation, took_ms, status, key }) => [
    `${age(ago_ms + now - slow.at_ms)} ago`, nameOf(node), operation, micros(took_ms * 1000),
    status.replaceAll("_", " "), key ?? "–",
  ]);
  const missing = slow.missing.map(nameOf).join(", ");
  return [
    rows.length ? table("Slow requests", ["When", "Node", "Request", "Took", "Status", "Key"], rows)
      : el("p.empty", "No request has taken 100 ms or more."),
    el("p.dim.small", missing && `No answer from ${missing}.`),
  ];
}

const notLoaded = () => toast("bad", "A part of the page could not be loaded. Reload it.");

$("measure").onclick = () => import("./slots.js").then(({ measure }) => measure(), notLoaded);
watch(["shards"], () => state.shards && import("./shards.js").catch(notLoaded));
watch(["view", "cluster", "failure", "dev", "now"], showHeadline);
watch(["view", "cluster", "failure"], showOffline);
watch(["cluster"], showFigures);
watch(["events"], showEvents);
watch(["slow", "caller", "now"], () => render($("slow"), slowRequests()));
