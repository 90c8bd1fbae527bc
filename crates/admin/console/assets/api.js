// Requests to the node's JSON API. All URLs are relative, so a reverse proxy can add a prefix.

import { queryString } from "./router.js";

/** @typedef {import("./router.js").Params} Params */
/** @typedef {{ signal?: AbortSignal }} Options */
/** @template T @typedef {{ data: T | undefined, error: ApiError | undefined, loading: boolean, updatedMs: number | undefined, reload: () => void }} Resource */

/** A failed request. `status` is 0 if there was no response. */
export class ApiError extends Error {
  /** @param {number} status @param {string} code @param {string} message */
  constructor(status, code, message) {
    super(message);
    this.status = status;
    this.code = code;
  }

  /** @param {unknown} thrown */
  static from(thrown) {
    return thrown instanceof ApiError ? thrown : new ApiError(0, "FAILED", thrown instanceof Error ? thrown.message : String(thrown));
  }

  /** Whether the same request may succeed later. */
  get isTransient() {
    return this.status === 0 || this.status === 408 || this.status === 429 || this.status >= 500;
  }
}

/** Emits `expired` when the node no longer accepts the session. */
export const sessionEvents = new EventTarget();

export const api = {
  /** @param {string} path @param {Params} [params] */
  url: (path, params) => `api/v1/${path.replace(/^\/?(api\/v1\/)?/, "")}${queryString(params)}`,
  /** @param {string} path @param {Params} [params] @param {Options} [options] */
  get: (path, params, options) => json("GET", path, params, undefined, options),
  /** @param {string} path @param {unknown} [body] @param {Params} [params] @param {Options} [options] */
  post: (path, body, params, options) => json("POST", path, params, body, options),
  /** @param {string} path @param {unknown} [body] @param {Params} [params] @param {Options} [options] */
  put: (path, body, params, options) => json("PUT", path, params, body, options),
  /** @param {string} path @param {unknown} [body] @param {Params} [params] @param {Options} [options] */
  patch: (path, body, params, options) => json("PATCH", path, params, body, options),
  /** @param {string} path @param {Params} [params] @param {unknown} [body] */
  delete: (path, params, body) => json("DELETE", path, params, body),
  stream,
  send,
};

/** @param {string} method @param {string} path @param {Params} [params] @param {unknown} [body] @param {Options} [options] @returns {Promise<any>} */
async function json(method, path, params, body, { signal } = {}) {
  const response = await send(method, api.url(path, params), body, signal);
  const text = await connected(response.text(), method, signal);
  return text === "" ? null : parse(text);
}

/**
 * Yields the lines of an NDJSON response. Leaving the loop closes the connection.
 * @param {string} path @param {Params} [params] @param {Options & { body?: unknown }} [options] @returns {AsyncGenerator<any, void>}
 */
async function* stream(path, params, { signal, body } = {}) {
  const response = await send(body === undefined ? "GET" : "POST", api.url(path, params), body, signal);
  if (!response.body) return;
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  try {
    let partial = "";
    for (;;) {
      const { value } = await connected(reader.read(), "GET", signal);
      if (value === undefined) break;
      const lines = value.split("\n");
      lines[0] = partial + lines[0];
      partial = lines.pop() ?? "";
      for (const line of lines) {
        signal?.throwIfAborted();
        if (line.trim()) yield parse(line);
      }
    }
    if (partial.trim()) yield parse(partial);
  } finally {
    reader.cancel().catch(() => {});
  }
}

/** @param {string} method @param {string} url @param {unknown} body @param {AbortSignal} [signal] */
async function send(method, url, body, signal) {
  // Another site cannot set this header, so the node takes it as proof against CSRF.
  const headers = new Headers({ "X-Requested-With": "kastle-console" });
  if (body !== undefined) headers.set("Content-Type", "application/json");
  const response = await connected(fetch(url, { method, headers, signal, body: JSON.stringify(body) }), method, signal);
  if (response.ok) return response;
  const error = (await response.json().catch(() => null))?.error;
  if (error?.code === "LOGIN_REQUIRED") sessionEvents.dispatchEvent(new Event("expired"));
  throw new ApiError(response.status, error?.code ?? "HTTP_ERROR", error?.message ?? `The node or a proxy responded with HTTP status ${response.status}.`);
}

/** Explains a network error. @template T @param {Promise<T>} transfer @param {string} method @param {AbortSignal} [signal] */
async function connected(transfer, method, signal) {
  try {
    return await transfer;
  } catch (error) {
    if (signal?.aborted) throw error;
    const advice = method === "GET" ? "Check that it is running, or open the console of another node." : "The request may have taken effect, so check before you repeat it.";
    throw new ApiError(0, "UNREACHABLE", `The node is unreachable. ${advice}`);
  }
}

/** @param {string} text */
function parse(text) {
  try {
    return JSON.parse(text);
  } catch {
    throw new ApiError(0, "INVALID_RESPONSE", "The response is not valid JSON. If a proxy requires a login, reload the page.");
  }
}
