// Calls the HTTP API: docs/operations/http.md.

/** @import { Dated, ErrorBody } from "./types.js" */
import { sentence } from "./format.js";
import { serverTime, update } from "./state.js";

// A halted node accepts connections and never answers. A change may need a graceful stop.
const READ_TIMEOUT_MS = 8000;
const CHANGE_TIMEOUT_MS = 60000;

export class ApiError extends Error {
  /**
   * @param {number} status 0 without an answer.
   * @param {ErrorBody} body
   * @param {boolean} isChange
   */
  constructor(status, body, isChange) {
    const isInDoubt = isChange && body.error.executed !== "no";
    super(sentence(body.error.message) + (isInDoubt ? " The change may have been made." : ""));
    this.status = status;
    this.code = body.error.code;
    this.body = body;
    this.isInDoubt = isInDoubt;
  }
}

/**
 * Resolves to the answer, or rejects with an ApiError.
 * @template Answer
 * @param {string} method
 * @param {string} path
 * @param {object} [request]
 * @returns {Promise<Answer>}
 */
export async function api(method, path, request) {
  const isChange = method !== "GET";
  let response, body;
  try {
    response = await fetch(`/api/v1/${path}`, {
      method,
      headers: { "Kelp-Request": "1", ...request && { "Content-Type": "application/json" } },
      body: JSON.stringify(request),
      signal: AbortSignal.timeout(isChange ? CHANGE_TIMEOUT_MS : READ_TIMEOUT_MS),
    });
    body = await response.json();
    if (response.ok) return body;
  } catch {
    // There is no body, or it is that of a proxy.
  }
  if (!body?.error?.message) {
    body = { error: { message: `no answer from ${location.host}`, executed: "unknown" } };
  }
  if (body.error.code === "login_required") update({ view: "login" });
  throw new ApiError(response?.status ?? 0, body, isChange);
}

/**
 * Reads a path. Resolves to the answer with its time, or to the error.
 * @template Answer
 * @param {string} path
 * @returns {Promise<Dated<Answer> | ApiError>}
 */
export const load = (path) => api("GET", path)
  .then((answer) => ({ ...answer, at_ms: serverTime() }), (error) => error);

/** @param {unknown} error */
export const messageOf = (error) => error instanceof Error ? error.message : String(error);

/**
 * The text after the `?` of a path, without the parameters that are undefined.
 * @param {object} parameters
 */
export const query = (parameters) =>
  new URLSearchParams(Object.entries(parameters).filter(([, value]) => value !== undefined));
