// The current page and its state, stored in the URL's fragment as `#/path?query`.
//
// The server never sees the fragment, so it needs no fallback route, and a reverse proxy can add a prefix.

import { Store } from "./store.js";

/** @typedef {string | number | bigint | boolean | null | undefined} Param */
/** @typedef {Record<string, Param | Param[]>} Params */
/** @typedef {Record<string, string | undefined>} Query */

export const route = new Store(parse());
addEventListener("hashchange", () => route.set(parse()));

function parse() {
  const [, path, search] = /^#?([^?]*)\??(.*)$/s.exec(location.hash) ?? [];
  /** @type {Query} */
  const query = Object.fromEntries(new URLSearchParams(search));
  return { path: path || "/", query };
}

/** Encodes parameters, with the leading `?`. An array repeats its key. @param {Params} [params] */
export function queryString(params = {}) {
  const search = new URLSearchParams();
  for (const [key, values] of Object.entries(params)) {
    for (const value of [values].flat()) {
      if (value !== null && value !== undefined && value !== false) search.append(key, String(value));
    }
  }
  const text = search.toString();
  return text && `?${text}`;
}

/** @param {string} path @param {Params} [params] */
export function href(path, params) {
  return `#${path}${queryString(params)}`;
}

/** @param {string} path @param {Params} [params] @param {{ replace?: boolean }} [options] */
export function navigate(path, params, { replace = false } = {}) {
  const target = href(path, params);
  if (replace || target === location.hash) history.replaceState(null, "", target);
  else history.pushState(null, "", target);
  route.set(parse());
}

/** Merges parameters into the URL. Only `push` adds a history entry. @param {Params} changes @param {{ push?: boolean }} [options] */
function setQuery(changes, { push = false } = {}) {
  const { path, query } = parse();
  navigate(path, { ...query, ...changes }, { replace: !push });
}

/** @returns {[Query, typeof setQuery]} */
export function useQuery() {
  return [route.use().query, setQuery];
}
