// The page's frame and overview: DOM and API functions, polling, login, nodes and events.
// The modules of the charts and the other views import from here and listen to `updates`. Data
// enters the page only as text nodes and attributes, never as markup.

import { inOrder } from "./events.js";

const POLL_MS = 1000;
const POLLS_PER_SLOW_LOG = 5;
// A halted node accepts connections and never answers. A change may need a graceful stop.
const READ_TIMEOUT_MS = 8000;
const CHANGE_TIMEOUT_MS = 60000;
const TOAST_MS = 10000;
const EVENTS_MAX = 256;
// The overview is about this shard, or else about that of the node.
const SHARD = location.search.match(/^\?(shard=\d+)$/)?.[1];
const SERIES = "requests,reads,writes,read_p50_us,read_p99_us,write_p50_us,write_p99_us,"
  + "errors_no_leader,errors_overloaded,errors_unavailable,errors_outcome_unknown,errors_other,"
  + "sync_p99_us,lag,cpu_ms,memory_mib,connections,keys";

/** Emits "cluster" with each answer of that path, and "view" with the view's name and rights. */
export const updates = new EventTarget();
const emit = (name, detail) => updates.dispatchEvent(new CustomEvent(name, { detail }));

export const $ = (id) => document.getElementById(id);

const nodesOf = (children) => children.flat().filter((child) => child || child === 0)
  .map((child) => child instanceof Node ? child : new Text(child));

/** Makes an element: el("p.note.bad", { id: "x" }, "text"). The attributes are optional. */
export function el(selector, ...children) {
  const [tag, ...classes] = selector.split(".");
  const element = ["svg", "path"].includes(tag)
    ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag);
  if (classes.length) element.setAttribute("class", classes.join(" "));
  const attributes = children[0]?.constructor === Object ? children.shift() : {};
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== false) element.setAttribute(name, value);
  }
  element.append(...nodesOf(children));
  return element;
}

/**
 * Changes the content of `parent` to `children` in place, so focus, selection and scrolling
 * survive. Children are matched by position, or by `data-key` if they have one.
 */
export function render(parent, ...children) {
  const wanted = nodesOf(children);
  const keyOf = (node) => node.dataset?.key;
  const keys = new Set(wanted.map(keyOf));
  for (const old of [...parent.children]) if (!keys.has(keyOf(old))) old.remove();
  wanted.forEach((fresh, index) => {
    const old = parent.childNodes[index] ?? null;
    if (old?.nodeName !== fresh.nodeName || keyOf(old) !== keyOf(fresh)) {
      parent.insertBefore(fresh, old);
    } else if (old instanceof Text) {
      if (old.data !== fresh.data) old.data = fresh.data;
    } else if (!old.isEqualNode(fresh)) {
      for (const name of old.getAttributeNames()) {
        if (!fresh.hasAttribute(name) && name !== "open") old.removeAttribute(name);
      }
      for (const { name, value } of fresh.attributes) old.setAttribute(name, value);
      render(old, [...fresh.childNodes]);
    }
  });
  while (parent.childNodes[wanted.length]) parent.lastChild.remove();
}

export const facts = (pairs) => Object.entries(pairs)
  .map(([name, value]) => el("div", el("dt", name), el("dd", value)));

export const table = (label, columns, rows) =>
  el("div.scroll", { tabindex: 0, role: "group", "aria-label": label }, el("table",
    el("thead", el("tr", columns.map((name) => el("th", name)))),
    el("tbody", rows.map((row) => el("tr", row.map((cell) => el("td", cell)))))));

export const count = (value) => value?.toLocaleString("en") ?? "–";
export const clock = (ms) => new Date(ms).toTimeString().slice(0, 8);
export const capital = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/** Formats a value in the largest unit that fits; each step is [name, size of the next unit]. */
const scaled = (...steps) => (value) => {
  if (value == null) return "–";
  for (const [unit, next] of steps) {
    if (!next || value < next) return `${count(+value.toFixed(value < 100 ? 1 : 0))} ${unit}`;
    value /= next;
  }
};
export const size = scaled(["B", 1024], ["KiB", 1024], ["MiB", 1024], ["GiB", 1024], ["TiB"]);
export const micros =
  scaled(["µs", 1000], ["ms", 1000], ["s", 60], ["min", 60], ["h", 24], ["days"]);

/** Calls the API. An error has `status` (0 without an answer), `executed` and `body`. */
export async function api(method, path, request) {
  const reads = method === "GET";
  let response, body;
  try {
    response = await fetch(`/api/v1/${path}`, {
      method,
      headers: { "Kelp-Request": "1", ...request && { "Content-Type": "application/json" } },
      body: JSON.stringify(request),
      signal: AbortSignal.timeout(reads ? READ_TIMEOUT_MS : CHANGE_TIMEOUT_MS),
    });
    body = await response.json();
    if (response.ok) return body;
  } catch {
    body = { error: { message: `no answer from ${location.host}`, executed: "unknown" } };
  }
  const { code, message, executed } = body.error;
  if (code === "login_required") showLogin();
  const outcome = !reads && executed === "unknown" ? " The change may have been made." : "";
  const error = new Error(`${capital(message).replace(/\.$/, "")}.${outcome}`);
  throw Object.assign(error, { status: response?.status ?? 0, code, body });
}

/** A storage of the browser. If the user has blocked it, nothing outlives the page. */
export function stored(name) {
  try {
    return window[name];
  } catch {
    return {};
  }
}

let toastTimer;

/** Shows a message for TOAST_MS, and after that for as long as it has the focus. */
export function toast(tone, text, button) {
  const box = el(`div.card.row.${tone}`, el("p", text), button);
  $("toast").replaceChildren(box);
  clearInterval(toastTimer);
  toastTimer = setInterval(() => box.contains(document.activeElement) || box.remove(), TOAST_MS);
}

let cluster; // The last answer with a status.
let dev; // The processes and test writes of `kelp dev`.
// The user's rights. Until the status says what they are, the server alone refuses.
let may = { read: true, write: true, operate: true };
let isStale = false; // The last poll has failed.
let needsLogin = false;
let polls = 0;
let pollTimer;
const events = new Map(); // By id.
let story = []; // The events as they are listed, the oldest first.
const pending = new Set(); // Paths of the dev actions in flight.

const HEALTH = {
  healthy: ["good", "Healthy", "All nodes are up and follow one leader."],
  degraded: ["warn", "Degraded", "The cluster serves requests, but has a problem."],
  no_quorum: ["bad", "No quorum", "Writes are refused until a majority has a leader."],
};

function showHealth(tone, word, meaning, warnings = []) {
  $("health").className = `dot ${tone}`;
  render($("health"), word);
  // One warning takes the place of this line, so the buttons below do not move under the pointer.
  render($("meaning"), (tone === "bad" || !warnings.length) && meaning);
  render($("warnings"), warnings.map((text) => el("li", capital(text))));
  document.title = `${word} · Kelp`;
}

const memberOf = (id) => cluster?.members.find((member) => member.id === id);
export const nameOf = (id) => memberOf(id)?.name ?? `n${id}`;

function showCluster() {
  const { status, health, warnings, members, caller } = cluster;
  // A cluster that is open only to its own host is the default, so that note goes to the footer.
  const footnote = !status.access?.exposed && warnings.find((text) => text.startsWith("open to "));
  const [tone, word, meaning] = HEALTH[health];
  const subject = cluster.shard == null ? "" : `Shard ${cluster.shard}: `;
  showHealth(tone, subject + word, meaning, warnings.filter((text) => text !== footnote));
  render($("footnote"), footnote && `${capital(footnote).replaceAll("`", '"')}.`);
  const up = status.nodes.filter((node) => node.state === "up").length;
  render($("figures"), facts({
    "Nodes up": `${up} of ${status.nodes.length}`,
    "Can lose": status.can_lose,
    Leader: status.leader ? nameOf(status.leader) : "none",
    Term: status.term,
  }));
  render($("identity"), `Cluster ${status.cluster_id.slice(0, 8)} · ${cluster.version}`,
    caller.user !== "default" && ` · ${caller.user}`);
  $("logout").hidden = !caller.session;
  render($("disk"), table("Disk", ["Node", "Log", "Tables", "Data", "Compaction debt", "Free"],
    members.map(({ name, disk }) => [
      name, size(disk?.log_bytes), count(disk?.tables), size(disk?.table_bytes),
      size(disk?.compaction_debt_bytes), disk?.full ? el("b.dot.bad", "full")
        : size(disk?.free_bytes),
    ])));
}

/** A button for the first of `actions` that applies. It keeps its place, and so the focus. */
function actionButton({ id, actions: ofProcess, cut_off }, actions) {
  const possible = [...ofProcess, cut_off ? "heal" : "cut"];
  const action = actions.find((name) => possible.includes(name)) ?? actions[0];
  const path = `nodes/${id}/${action}`;
  const good = ".solid.good";
  const style = { kill: ".bad", start: good, resume: good, heal: good }[action] ?? "";
  const label = action === "cut" ? "Cut off" : capital(action);
  return el(`button${style}`, {
    "data-post": path,
    "aria-label": `${label} ${nameOf(id)}`,
    "aria-disabled": !possible.includes(action) || pending.has(path),
  }, label);
}

function nodeCard(node) {
  const process = dev?.nodes.find(({ id }) => id === node.id);
  let state = node.state === "up" ? node.role : node.state;
  if (process?.cut_off) state = "cut off";
  if (process && process.state !== "running") state = process.state;
  const tone = { leader: "good", follower: "plain", learner: "plain", down: "bad" }[state];
  const fell = state === "down" && story.findLast((event) =>
    event.node === node.id && ["down", "up", "started", "dev"].includes(event.kind));
  const seconds = fell?.kind === "down" && Math.round((cluster.now_ms - fell.at_ms) / 1000);
  const syncs = memberOf(node.id)?.samples?.series.sync_p99_us;
  const slots = [["kill", "start"], ["halt", "resume"], ["cut", "heal"], ["stop"], ["restart"]];
  return el(`section.card.stack.${tone ?? "warn"}`, { "data-key": node.id },
    el("div.row", el("h3", nameOf(node.id)), el("span.dim.small.grow", node.client),
      el("span.pill", capital(state), seconds > 0 && ` for ${micros(seconds * 1e6)}`)),
    el("dl", facts({
      "Last log": count(node.last_log),
      Lag: count(node.lag),
      "Sync p99": micros(node.last_log == null ? null : syncs?.findLast(Boolean)),
      "Round trip": micros(node.round_trip_us),
    })),
    process && may.operate && el("div.row", slots.map((slot) => actionButton(process, slot))));
}

function testWrites(run) {
  const [tone, verdict] = {
    none_lost: ["good", "None lost"],
    lost: ["bad", `${count(run?.lost)} lost`],
    extra: ["bad", "Counter too high"],
  }[run?.verdict] ?? [];
  const path = `test-writes/${run?.running ? "stop" : "start"}`;
  return [
    el("div.grow",
      el("div.row", el("h2", "Test writes"), verdict && el(`span.pill.${tone}`, verdict)),
      el("p.dim", run?.error ? capital(run.error)
        : "Increments a counter through all nodes. Kill the leader while it runs.")),
    el("dl.figures", run && facts({
      Acknowledged: count(run.acknowledged),
      Unknown: count(run.unknown),
      Refused: count(run.refused),
      Counter: count(run.counter),
      "Longest pause": micros(run.longest_pause_ms * 1000),
    })),
    may.write && el(run?.running ? "button" : "button.solid.good",
      { "data-post": path, "aria-disabled": pending.has(path) },
      run?.running ? "Stop writes" : "Start writes"),
  ];
}

function showNodes() {
  const nodes = isStale && dev
    ? dev.nodes.map(({ id }) => ({ id, state: "no answer" })) : cluster.status.nodes;
  render($("nodes"), nodes.map(nodeCard));
  $("cluster").hidden = false;
  $("test").hidden = !dev;
  $("add").hidden = !dev || !may.operate;
  $("add").ariaDisabled = !dev?.can_add || pending.has("nodes");
  render($("add"), pending.has("nodes") ? "Adding…" : "Add node");
  if (dev) render($("test"), testWrites(dev.test_writes));
}

function showEvents(received) {
  // A node that was down has a later time for the same event.
  for (const event of received) {
    if (!(events.get(event.id)?.at_ms <= event.at_ms)) events.set(event.id, event);
  }
  const newest = [...events.values()].sort((a, b) => b.at_ms - a.at_ms);
  for (const { id } of newest.splice(EVENTS_MAX)) events.delete(id);
  story = inOrder(newest.reverse());
  const tones = {
    leader: "good", up: "good", resolved: "good", warning: "warn", down: "bad", no_leader: "bad",
  };
  render($("events"), story.toReversed().map(({ id, at_ms, kind, text }) =>
    el("li", { "data-key": id },
      el("time", clock(at_ms)), el(`span.dot.${tones[kind] ?? "plain"}`, text))),
  !story.length && el("li.empty", "No events yet."));
}

async function showSlowRequests() {
  const show = (...content) => render($("slow"), content);
  if (!may.slow) return show(el("p.empty", "This user may not see slow requests."));
  try {
    const { requests, missing } = await api("GET", "slow");
    const rows = requests.map((slow) => [
      `${micros(Math.round(slow.ago_ms / 1000) * 1e6)} ago`, nameOf(slow.node), slow.operation,
      micros(slow.took_ms * 1000), slow.status, slow.key ?? "–",
    ]);
    show(rows.length
      ? table("Slow requests", ["When", "Node", "Request", "Took", "Status", "Key"], rows)
      : el("p.empty", "No request has taken 100 ms or more."),
    el("p.dim.small", missing.length > 0 && `No answer from ${missing.map(nameOf).join(", ")}.`));
  } catch (error) {
    show(el("p.empty", error.message));
  }
}

function showFailure(error) {
  if (needsLogin) return;
  if (error.code === "denied") {
    may = JSON.parse(stored("sessionStorage").may ?? null) ?? may;
    $("logout").hidden = false;
    $("cluster").hidden = true;
    return showHealth("plain", "No access to the status", error.message);
  }
  showHealth("bad", "No answer", cluster ? `The figures are from ${clock(cluster.now_ms)}.` : "");
  const others = dev ? [] : cluster?.members
    .filter((member) => member.id !== cluster.node && /^https?:\/\//.test(member.console)) ?? [];
  render($("offline"), error.message, " The page keeps trying.",
    others.map((member) => el("a", { href: member.console }, `Open ${member.name}`)));
}

/** Fetches and shows the cluster, and schedules the next poll. A later call replaces this one. */
async function poll() {
  clearTimeout(pollTimer);
  if (document.hidden || needsLogin) return;
  const turn = ++polls;
  const start = performance.now();
  const after = cluster ? `&after=${cluster.next}` : "";
  const path = `cluster?series=${SERIES}${after}${SHARD ? `&${SHARD}` : ""}`;
  const answer = await api("GET", path).catch((error) => error);
  if (turn !== polls) return;
  pollTimer = setTimeout(poll, start + POLL_MS - performance.now());
  isStale = answer instanceof Error;
  const freshDev = isStale ? answer.body.dev : answer.dev;
  dev = freshDev ?? dev;
  document.body.classList.toggle("stale", isStale);
  if (isStale) {
    showFailure(answer);
  } else {
    cluster = answer;
    may = answer.caller.may;
    render($("offline"));
    showCluster();
    emit("cluster", answer);
    $("shards").hidden = answer.shard == null;
    if (answer.shard != null) import("./shards.js").then((module) => module.showShards(answer.shard));
    if (turn % POLLS_PER_SLOW_LOG === 1 || !$("slow").firstChild) showSlowRequests();
  }
  if (!isStale || freshDev) {
    showEvents([...answer.events ?? [], ...dev?.events ?? []]);
    showNodes();
  }
  showView();
}

const loaded = new Set(["login", "overview"]);

/** The other views are modules that are loaded when they are first opened. */
function showView() {
  const view = needsLogin ? "login"
    : location.hash.match(/^#(keys|commands)(\/|$)/)?.[1] ?? "overview";
  if (!loaded.has(view)) {
    import(`./${view}.js`).then(() => loaded.add(view) && showView(),
      () => toast("bad", "This view could not be loaded. Reload the page."));
    return;
  }
  for (const name of ["login", "overview", "keys", "commands"]) {
    $(`${name}-view`).hidden = name !== view;
  }
  for (const link of document.querySelectorAll("nav a")) {
    link.hidden = needsLogin;
    link.ariaCurrent = link.hash === `#${view}` ? "page" : null;
  }
  emit("view", { view, may });
}

function showLogin() {
  if (needsLogin) return;
  needsLogin = $("logout").hidden = true;
  document.title = "Log in · Kelp";
  render($("offline"));
  showView();
  $("user").focus();
}

// The page is loaded again after a login or logout, so nothing of the previous user remains.
$("login-view").onsubmit = async (event) => {
  event.preventDefault();
  render($("login-error"));
  try {
    const login = { user: $("user").value, password: $("password").value };
    const { caller } = await api("POST", "login", login);
    // A user who may not ask for the status learns its rights only here.
    stored("sessionStorage").may = JSON.stringify(caller.may);
    location.reload();
  } catch (error) {
    const isWrong = error.code === "wrong_login";
    render($("login-error"), isWrong ? "Wrong user or password." : error.message);
  }
};
$("logout").onclick = () => api("POST", "logout", {})
  .then(() => location.reload(), (error) => toast("bad", error.message));

$("measure").onclick = () => import("./slots.js").then(({ showSlots }) => showSlots(),
  () => toast("bad", "The slots could not be loaded. Reload the page."));

$("cluster").onclick = async ({ target }) => {
  const path = target.dataset.post;
  if (!path || target.ariaDisabled === "true") return;
  pending.add(path);
  showNodes();
  try {
    dev = await api("POST", `dev/${path}`, {});
  } catch (error) {
    toast("bad", error.message);
  }
  pending.delete(path);
  showNodes();
  poll();
};

document.documentElement.dataset.theme = $("theme").value = stored("localStorage").theme ?? "";
$("theme").onchange = () => {
  document.documentElement.dataset.theme = stored("localStorage").theme = $("theme").value;
};

addEventListener("hashchange", showView);
document.addEventListener("visibilitychange", poll);
// This event follows the other modules, which must not miss the first answer.
addEventListener("DOMContentLoaded", poll);
