// The login, and the button that ends it.

/** @import { Caller } from "./types.js" */
import { ApiError, api, messageOf } from "./api.js";
import { $, render } from "./dom.js";
import { poll } from "./poll.js";
import { hasDraft, state, update } from "./state.js";
import { toast } from "./toast.js";

/**
 * The page continues with what was typed in it, unless it has the data of another user.
 * @param {Caller} caller
 */
function enter(caller) {
  const previous = state.caller?.user ?? caller.user;
  if (previous !== caller.user && !(previous === "default" && hasDraft())) return location.reload();
  update({ view: "", caller, failure: null });
  poll();
}

$("login-view").onsubmit = async (event) => {
  event.preventDefault();
  render($("login-error"));
  try {
    const login = { user: $("user").value, password: $("password").value };
    /** @type {{ caller: Caller }} */
    const { caller } = await api("POST", "login", login);
    $("password").value = "";
    enter(caller);
  } catch (error) {
    const isWrong = error instanceof ApiError && error.code === "wrong_login";
    render($("login-error"), isWrong ? "Wrong user or password." : messageOf(error));
  }
};

$("logout").onclick = () => api("POST", "logout", {})
  .then(() => location.reload(), (error) => toast("bad", error.message));
