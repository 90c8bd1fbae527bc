// Notices, and the states of a page without data: loading, empty, denied and failed.

import * as format from "../format.js";
import { html } from "../html.js";
import { Button } from "./button.js";
import { Icon } from "./icons.js";
import { visible } from "./text.js";

/** @typedef {import("../html.js").Children} Children */
/** @typedef {import("../api.js").ApiError} ApiError */

/** Turns a message of the server, which may quote a user's text, into a sentence. @param {string} message */
export function sentence(message) {
  const text = visible(message.trim().replaceAll("\n", " "));
  // A config key or a name at the start keeps its case.
  return text.replace(/^[a-z](?=[a-z]*[ :,])/, (first) => first.toUpperCase()) + (/[.?!]$/.test(text) ? "" : ".");
}

/** @param {{ tone?: import("../html.js").Tone, title?: Children, actions?: Children, children?: Children }} props */
export function Notice({ tone = "info", title, actions, children }) {
  return html`<div class="notice tone-${tone}" role=${tone === "bad" ? "alert" : "status"}>
    <${Icon} name=${tone} />
    <div class="notice-text">${title && html`<strong class="notice-title">${title}</strong>`}${children}</div>
    ${actions}
  </div>`;
}

/** Lists the parts of a page that could not be loaded. @param {{ notices?: (string | { message: string })[] | null }} props */
export function Notices({ notices }) {
  const messages = [...new Set(notices?.map((notice) => sentence(typeof notice === "string" ? notice : notice.message)))];
  if (messages.length === 0) return null;
  return html`<${Notice} tone="warn">${messages.map((message) => html`<p>${message}</p>`)}<//>`;
}

/** @param {{ error?: (Error & { code?: string }) | null }} props */
export function ErrorNotice({ error }) {
  if (!error) return null;
  return html`<${Notice} tone="bad">${sentence(error.message)}<//>`;
}

/** @param {{ title?: Children, icon?: string, children?: Children }} props */
export function Empty({ title, icon = "empty", children }) {
  return html`<div class="empty">
    <span class="empty-icon"><${Icon} name=${icon} /></span>
    ${title && html`<p class="empty-title">${title}</p>`}
    ${children && html`<div class="empty-text">${children}</div>`}
  </div>`;
}

/** @param {{ title?: string }} props */
export function Loading({ title = "Loading…" }) {
  return html`<div class="loading" role="status"><span class="spinner" />${title}</div>`;
}

/** @param {{ title?: Children, error?: ApiError, children?: Children }} props */
export function Denied({ title = "Access denied", error, children }) {
  return html`<${Empty} icon="lock" title=${title}>${children ?? (error && sentence(error.message))}<//>`;
}

/**
 * Renders `children(data)` once there is data, with a notice if it is stale.
 * @template T
 * @param {{ resource: import("../api.js").Resource<T>, children: (data: T) => Children }} props
 */
export function Load({ resource: { data, error, loading, updatedMs, reload }, children }) {
  const retry = html`<${Button} small icon="refresh" busy=${loading} onClick=${reload}>Retry<//>`;
  if (data !== undefined) {
    const stale = error && html`<${Notice} tone="warn" title="Showing data from ${format.clock(updatedMs)}" actions=${retry}>${sentence(error.message)}<//>`;
    return html`${stale}${children(data)}`;
  }
  if (!error) return html`<${Loading} />`;
  if (error.status === 403) return html`<div class="card"><${Denied} error=${error} /></div>`;
  if (error.status === 404) return html`<div class="card"><${Empty} icon="search" title="Not found">${sentence(error.message)}<//></div>`;
  return html`<${Notice} tone="bad" title="Cannot load the data" actions=${retry}>${sentence(error.message)}<//>`;
}
