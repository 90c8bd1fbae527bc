// Short messages about completed actions, which screen readers announce.

import { html } from "../html.js";
import { Store } from "../store.js";
import { Icon } from "./icons.js";

/** @typedef {{ id: number, message: import("../html.js").Children, tone: import("../html.js").Tone }} Toast */

/** More would cover the page. */
const TOASTS_MAX = 3;
/** The browser tests recognize the timer by this value. */
const VISIBLE_MS = 6001;

const toasts = new Store(/** @type {Toast[]} */ ([]));
let lastId = 0;

/** Shows a message. An error stays until it is dismissed. @param {Toast["message"]} message @param {Toast["tone"]} [tone] */
export function toast(message, tone = "ok") {
  const id = ++lastId;
  toasts.set([...toasts.value.filter((old) => old.message !== message), { id, message, tone }].slice(-TOASTS_MAX));
  if (tone !== "bad") setTimeout(() => dismiss(id), VISIBLE_MS);
}

export function clearToasts() {
  toasts.set([]);
}

/** @param {number} id */
function dismiss(id) {
  toasts.set(toasts.value.filter((other) => other.id !== id));
}

export function Toasts() {
  return html`<div class="toasts" role="status" aria-atomic="false">
    ${toasts.use().map(
      ({ id, message, tone }) => html`<div key=${id} class="toast tone-${tone}">
        <${Icon} name=${tone} />
        <span>${message}</span>
        <button type="button" class="icon-button" aria-label="Dismiss" onClick=${() => dismiss(id)}><${Icon} name="close" /></button>
      </div>`,
    )}
  </div>`;
}
