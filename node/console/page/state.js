// All that the page knows, except for what is typed in its fields. types.d.ts explains the fields.
//
//   answer or click -> update -> state -> the functions that `watch` it -> DOM

/** @import { State } from "./types.js" */

/** @type {State} */
const current = {
  view: "",
  visits: 0,
  caller: null,
  now: Date.now(),
  clockOffset: 0,

  cluster: null,
  failure: null,
  dev: null,
  isServedByDev: false,
  pending: [],
  events: [],
  samples: new Map(),
  slow: null,
  shards: null,
  slots: null,

  databases: [],
  listing: null,
  folders: new Map(),
  key: null,
  keyError: "",
  isChangingKey: false,
  dataChanges: 0,

  usage: null,
};

/** @type {Readonly<State>} */
export const state = current;

/** @type {{ fields: (keyof State)[], action: () => unknown }[]} */
const watchers = [];

/** @type {Set<() => boolean>} Each says whether its editor has text that is not saved. */
export const drafts = new Set();
export const hasDraft = () => [...drafts].some((isTyped) => isTyped());

/** @param {Partial<State>} changes */
export function update(changes) {
  const before = { ...current };
  Object.assign(current, changes);
  const due = watchers.filter(({ fields }) => fields.some((name) => state[name] !== before[name]));
  for (const { action } of due) action();
}

/**
 * Runs `action` now, and whenever one of the `fields` changes.
 * @param {(keyof State)[]} fields
 * @param {() => unknown} action
 */
export function watch(fields, action) {
  watchers.push({ fields, action });
  action();
}

/** The time by the clock of the serving node. */
export const serverTime = () => Date.now() + state.clockOffset;

/** @param {number} id */
export const memberOf = (id) => state.cluster?.members.find((member) => member.id === id);
/** @param {number} id */
export const nameOf = (id) => memberOf(id)?.name ?? `n${id}`;
