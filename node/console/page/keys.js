// The key browser: joins the list of names.js and the key of editor.js, and keeps the address of
// the page equal to what they show: #keys, #keys/DATABASE or #keys/DATABASE/KEY64.

import "./changes.js";
import { $, showOnly } from "./dom.js";
import { closeKey, focusKey, isTyped, openKey, refreshKey, show } from "./editor.js";
import { listDatabase, listedDatabase, onKeyChosen, relist } from "./names.js";
import { state, watch } from "./state.js";

// The calls of `followAddress` that are in flight. Their steps are no places to go back to.
let following = 0;
let wasOpen = false;
let lastDatabase = listedDatabase();
// The address that was last followed or written. The browser reports another one only later.
let knownHash = location.hash;

function shownAddress() {
  const [{ key }, db] = [state, listedDatabase()];
  if (key?.revision) return `#keys/${key.db}/${key.key64}`;
  return db ? `#keys/${db}` : "#keys";
}

/** @param {"pushState" | "replaceState"} method */
function showAddress(method) {
  if (following > 0) return;
  const address = $("keys-link").href = shownAddress();
  if (state.view !== "keys" || location.hash !== knownHash || knownHash === address) return;
  history[method](null, "", address);
  knownHash = location.hash;
}

/** Shows what the address names. What is shown already is read again, as it may have changed. */
async function followAddress() {
  const isOpen = state.view === "keys" && !!state.caller?.may.read;
  const isShown = location.hash === shownAddress() || !wasOpen && location.hash === "#keys";
  wasOpen = isOpen;
  knownHash = location.hash;
  if (!isOpen) return;
  const [, db = 0, key64] = location.hash.match(/^#keys\/(\d+)(?:\/([\w-]*))?$/) ?? [];
  following++;
  if (isShown) {
    await Promise.all([relist(), refreshKey()]);
  } else {
    await listDatabase(Number(db));
    if (key64 === undefined) await closeKey();
    else if (await openKey({ db: Number(db), key64 })) focusKey();
  }
  following--;
  showAddress("replaceState");
}

/** The key of another database is closed, unless that would drop typed text. */
function followDatabase() {
  const db = listedDatabase();
  const hasChanged = db !== lastDatabase;
  lastDatabase = db;
  if (hasChanged && state.key && state.key.db !== db && !isTyped()) show(null);
}

function showRights() {
  const may = state.caller?.may;
  showOnly({
    browser: may?.read, databases: may?.read, new: may?.read && may.write,
    "no-keys": may && !may.read,
  });
}

onKeyChosen(async (address) => await openKey(address) && focusKey());
watch(["caller"], showRights);
watch(["view", "visits", "caller", "dataChanges"], followAddress);
watch(["listing"], followDatabase);
watch(["key", "listing"], () => state.listing && showAddress("pushState"));
