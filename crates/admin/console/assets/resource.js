// Hooks that load data for a component and run its actions.
//
// A hook has at most one request in flight, sends none from a hidden tab, and aborts it when the component is removed.

import { api, ApiError } from "./api.js";
import { useCallback, useEffect, useLayoutEffect, useRef, useState } from "./vendor/preact.js";

/** @template T @typedef {import("./api.js").Resource<T>} Resource */
/** @template T @typedef {number | null | ((data: T | undefined) => number)} Refresh An interval, or a constant function of the latest data. */

/** A node that takes longer is reported as unresponsive. The server's own timeouts are shorter. */
const LOAD_TIMEOUT_MS = 45_000;
/** The delay after a transient error, also without a refresh interval. It doubles with each further error, up to the maximum. */
const RETRY_MS = 2000;
const RETRY_MS_MAX = 30_000;

/**
 * Loads a route of the API. A `null` path loads nothing.
 * @template [T=any]
 * @param {string | null} path @param {import("./router.js").Params} [params] @param {{ refreshMs?: Refresh<T> }} [options]
 * @returns {Resource<T>}
 */
export function useApi(path, params, options) {
  const url = path === null ? null : api.url(path, params);
  return useLoad(path === null ? null : (signal) => api.get(path, params, { signal }), [url], options);
}

/**
 * Runs `load` whenever `deps` change, and then every `refreshMs`.
 * @template T
 * @param {((signal: AbortSignal) => Promise<T>) | null} load @param {unknown[]} deps @param {{ refreshMs?: Refresh<T> }} [options]
 * @returns {Resource<T>}
 */
export function useLoad(load, deps, { refreshMs } = {}) {
  const idle = { data: undefined, error: undefined, loading: false, updatedMs: undefined };
  const [state, setState] = useState(/** @type {Omit<Resource<T>, "reload">} */ ({ ...idle, loading: load !== null }));
  const restart = useRef(() => {});
  useLayoutEffect(() => {
    if (load === null) return setState(idle);
    let isCurrent = false;
    let latest = /** @type {T | undefined} */ (undefined);
    let retryMs = 0;
    const poller = poll(() => retryMs || (typeof refreshMs === "function" ? refreshMs(latest) : refreshMs), async (signal) => {
      try {
        const data = await withTimeout(load, signal);
        if (signal.aborted) return;
        isCurrent = true;
        latest = data;
        retryMs = 0;
        setState({ data, error: undefined, loading: false, updatedMs: Date.now() });
      } catch (thrown) {
        if (signal.aborted) return;
        const error = ApiError.from(thrown);
        retryMs = error.isTransient ? Math.min(RETRY_MS_MAX, retryMs * 2 || RETRY_MS) : 0;
        // Data of other parameters, or of a resource that is now deleted or denied, must not stay on the page.
        const keep = isCurrent && error.isTransient;
        setState((old) => ({ ...(keep ? old : idle), error, loading: false }));
      }
    });
    restart.current = () => {
      setState((old) => (old.loading ? old : { ...old, loading: true }));
      poller.run();
    };
    restart.current();
    return () => {
      restart.current = () => {};
      poller.stop();
    };
  }, [...deps, refreshMs]);
  return { ...state, reload: useCallback(() => restart.current(), []) };
}

/**
 * Tracks the progress and the error of a user's action. `run` returns `undefined` if the action fails.
 * @template {unknown[]} A @template R
 * @param {(...args: A) => Promise<R> | R} action
 */
export function useAction(action) {
  const [state, setState] = useState(/** @type {{ busy: boolean, error?: ApiError }} */ ({ busy: false }));
  const running = useRef(false);
  /** @param {A} args */
  async function run(...args) {
    // A double click must not repeat a change.
    if (running.current) return undefined;
    running.current = true;
    setState({ busy: true });
    try {
      const result = await action(...args);
      setState({ busy: false });
      return result;
    } catch (thrown) {
      setState({ busy: false, error: ApiError.from(thrown) });
      return undefined;
    } finally {
      running.current = false;
    }
  }
  return { ...state, run, reset: () => setState({ busy: running.current }) };
}

/** Returns `value` once it has not changed for `delayMs`. @template T @param {T} value */
export function useDebounced(value, delayMs = 250) {
  const [settled, setSettled] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(() => value), delayMs);
    return () => clearTimeout(timer);
  }, [value]);
  return settled;
}

/** Repeats `task` while the tab is visible. @param {() => number | null | undefined} interval @param {(signal: AbortSignal) => Promise<void>} task */
function poll(interval, task) {
  let controller = new AbortController();
  let timer = 0;
  let isDue = false;
  const runIfDue = () => void (isDue && !document.hidden && run());
  async function run() {
    controller.abort();
    controller = new AbortController();
    const { signal } = controller;
    clearTimeout(timer);
    isDue = false;
    await task(signal);
    const intervalMs = interval();
    if (signal.aborted || !intervalMs) return;
    timer = window.setTimeout(() => {
      isDue = true;
      runIfDue();
    }, intervalMs);
  }
  function stop() {
    controller.abort();
    clearTimeout(timer);
    document.removeEventListener("visibilitychange", runIfDue);
  }
  document.addEventListener("visibilitychange", runIfDue);
  return { run, stop };
}

/** @template T @param {(signal: AbortSignal) => Promise<T>} load @param {AbortSignal} signal */
async function withTimeout(load, signal) {
  const timeout = AbortSignal.timeout(LOAD_TIMEOUT_MS);
  try {
    return await load(AbortSignal.any([signal, timeout]));
  } catch (error) {
    throw timeout.aborted ? new ApiError(0, "UNRESPONSIVE", `The node did not respond within ${LOAD_TIMEOUT_MS / 1000} s.`) : error;
  }
}
