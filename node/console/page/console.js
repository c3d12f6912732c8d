// The frame of the page: the header, the theme, and which view is shown. Each view is a module
// that watches state.js.

import "./login.js";
import "./overview.js";
import { $, preferences, render, showOnly } from "./dom.js";
import { poll } from "./poll.js";
import { hasDraft, serverTime, state, update, watch } from "./state.js";
import { toast } from "./toast.js";

/** @type {Record<string, () => Promise<unknown>>} They are loaded when they are first opened. */
const OTHER_VIEWS = {
  keys: () => import("./keys.js"),
  usage: () => import("./usage.js"),
  commands: () => import("./commands.js"),
};

/** The login is a view too, and gives way to this one when it is done. */
function followAddress() {
  const name = location.hash.slice(1).split("/")[0];
  const view = Object.hasOwn(OTHER_VIEWS, name) ? name : "overview";
  if (state.view !== "login") update({ view, visits: state.visits + 1 });
}

async function showView() {
  if (!state.view) return followAddress();
  try {
    await OTHER_VIEWS[state.view]?.();
  } catch {
    toast("bad", "This view could not be loaded. Reload the page.");
    return;
  }
  for (const view of document.querySelectorAll("main > [id$=-view]")) {
    view.toggleAttribute("hidden", view.id !== `${state.view}-view`);
  }
  for (const link of $("views").querySelectorAll("a")) {
    link.hidden = state.view === "login";
    link.ariaCurrent = link.hash.split("/")[0] === `#${state.view}` ? "page" : null;
  }
  if (state.view === "login") $("user").focus();
  if (state.view === "commands") $("line").focus();
}

function showHeader() {
  const { cluster } = state;
  const caller = state.view === "login" ? null : state.caller;
  render($("cluster-name"),
    cluster && `Cluster ${cluster.status.cluster_id.slice(0, 8)} · ${cluster.version}`);
  render($("identity"), caller?.user !== "default" && caller?.user);
  showOnly({ logout: caller?.session });
}

document.documentElement.dataset.theme = $("theme").value = preferences().theme ?? "";
$("theme").onchange = () => {
  document.documentElement.dataset.theme = preferences().theme = $("theme").value;
};

addEventListener("hashchange", followAddress);
addEventListener("beforeunload", (event) => hasDraft() && event.preventDefault());
document.addEventListener("visibilitychange", poll);
setInterval(() => document.hidden || update({ now: serverTime() }), 1000);
watch(["view"], showView);
watch(["view", "caller", "cluster"], showHeader);
poll();
