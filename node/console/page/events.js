// Makes one list of the events that several nodes and `kelp dev` report.

/** @import { ClusterEvent } from "./types.js" */

// A node is down from its last heartbeat on, which others notice after this time.
const SILENCE_MS = 1000;
// Events of one topic say what state their node is in.
/** @type {Record<string, string>} */
const TOPICS = {
  dev: "process", started: "process", down: "process", up: "process",
  warning: "warning", resolved: "warning", member: "member",
};

/** @param {ClusterEvent} event */
const isAction = ({ kind }) => kind === "dev";
/** @type {(one: ClusterEvent, other: ClusterEvent) => number} */
const byTime = (one, other) => one.at_ms - other.at_ms || +isAction(other) - +isAction(one);

/**
 * A node's last heartbeat precedes the action that silenced it.
 * @type {(event: ClusterEvent, actions: ClusterEvent[]) => ClusterEvent}
 */
function afterCause(event, actions) {
  if (event.kind !== "down" && event.kind !== "unheard") return event;
  const near = actions
    .filter(({ at_ms }) => at_ms >= event.at_ms && at_ms < event.at_ms + SILENCE_MS);
  const cause = near.find(({ node }) => node === event.node) ?? near[0];
  return cause ? { ...event, at_ms: cause.at_ms } : event;
}

/**
 * The events from the oldest on, each after its cause, without those that tell nothing new.
 * @param {ClusterEvent[]} events
 */
export function inOrder(events) {
  const actions = events.filter((event) => isAction(event) && event.node).sort(byTime);
  const states = new Map(); // The last text of each topic and node.
  const numbers = new Map(); // The highest term, and the latest membership of each node.
  return events.map((event) => afterCause(event, actions)).sort(byTime).filter((event) => {
    const { id, kind, node, text } = event;
    // A node that catches up reports old changes late.
    const [, name, number, member = ""] = id.match(/^(leader|member)-(\d+)(-\d+)?$/) ?? [];
    if (Number(number) < numbers.get(name + member)) return false;
    if (name) numbers.set(name + member, Number(number));
    if (!TOPICS[kind]) return true;
    const topic = `${TOPICS[kind]} ${node}`;
    const before = states.get(topic);
    const isKnown = kind === "started" ? / was (re)?started/.test(before) : before === text;
    if (isKnown && !isAction(event)) return false;
    states.set(topic, text);
    return true;
  });
}
