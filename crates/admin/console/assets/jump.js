// The search that jumps to a page, a topic or a group. `/` and Ctrl+K open it.

import { useModal } from "./components/dialog.js";
import { SECTIONS } from "./routes.js";
import { href, html, Icon, sentence, Text, useApi, useDebounced, useId, useLayoutEffect, useState } from "./ui.js";

/** @typedef {{ kind: string, icon: string, name: string, href: string }} Result */

/** The results of each kind. */
const RESULTS_MAX = 6;

export function Jump() {
  const [open, setOpen] = useState(false);
  useLayoutEffect(() => {
    /** @param {KeyboardEvent} event */
    function pressed(event) {
      const isTyping = event.target instanceof Element && event.target.matches("input:not([type=radio], [type=checkbox]), textarea, select");
      const isShortcut = event.ctrlKey || event.metaKey ? event.key === "k" : event.key === "/" && !isTyping;
      if (!isShortcut || document.querySelector("dialog[open]")) return;
      event.preventDefault();
      setOpen(true);
    }
    document.addEventListener("keydown", pressed);
    return () => document.removeEventListener("keydown", pressed);
  }, []);
  return html`<button type="button" class="jump-button" aria-keyshortcuts="/ Control+K" onClick=${() => setOpen(true)}>
      <${Icon} name="search" />Jump to…<kbd aria-hidden="true">/</kbd>
    </button>
    ${open && html`<${JumpDialog} onClose=${() => setOpen(false)} />`}`;
}

/** @param {string} text */
function useResults(text) {
  const needle = text.trim().toLowerCase();
  const search = useDebounced(needle, 150);
  /** @type {import("./ui.js").Resource<{ items: { name: string }[], total: number }>} */
  const topics = useApi(search ? "topics" : null, { search, limit: RESULTS_MAX });
  /** @type {import("./ui.js").Resource<{ items: { id: string }[], total: number }>} */
  const groups = useApi(search ? "groups" : null, { search, limit: RESULTS_MAX });
  /** @type {Result[]} */
  const all = [
    ...SECTIONS.map(({ label, icon, path }) => ({ kind: "Page", icon, name: label, href: href(path) })),
    ...(topics.data?.items ?? []).map(({ name }) => ({ kind: "Topic", icon: "topics", name, href: href("/topic", { name }) })),
    ...(groups.data?.items ?? []).map(({ id }) => ({ kind: "Group", icon: "groups", name: id, href: href("/group", { id }) })),
  ];
  // Responses to the previous text stay until the next ones arrive, so they are filtered again.
  const results = all.filter(({ name }) => name.toLowerCase().includes(needle));
  results.sort((a, b) => Number(b.name.toLowerCase() === needle) - Number(a.name.toLowerCase() === needle));
  for (const [kind, { data }] of /** @type {const} */ ([["topics", topics], ["groups", groups]])) {
    if (data && data.total > RESULTS_MAX) results.push({ kind: "List", icon: "search", name: `All matching ${kind}`, href: href(`/${kind}`, { search: text.trim() }) });
  }
  return { results, isLoading: search !== needle || topics.loading || groups.loading, error: topics.error ?? groups.error };
}

/** @param {{ onClose: () => void }} props */
function JumpDialog({ onClose }) {
  const id = useId();
  const ref = useModal();
  const [{ text, position }, setState] = useState({ text: "", position: 0 });
  const { results, isLoading, error } = useResults(text);
  const active = Math.min(position, results.length - 1);
  useLayoutEffect(() => document.getElementById(`${id}-${active}`)?.scrollIntoView({ block: "nearest" }), [active]);
  /** @param {Result} result */
  function go(result) {
    onClose();
    location.hash = result.href;
  }
  /** @param {KeyboardEvent} event */
  function pressed(event) {
    const step = { ArrowDown: 1, ArrowUp: results.length - 1, Enter: 0 }[event.key];
    if (step === undefined || results.length === 0 || event.isComposing) return;
    event.preventDefault();
    if (event.key === "Enter") go(results[active]);
    else setState({ text, position: (active + step) % results.length });
  }
  const option = (/** @type {Result} */ result, /** @type {number} */ index) =>
    html`<li id="${id}-${index}" role="option" aria-selected=${index === active} onClick=${() => go(result)}>
      <${Icon} name=${result.icon} /><${Text} value=${result.name} truncate /><span class="muted small">${result.kind}</span>
    </li>`;
  const status = error ? sentence(error.message) : results.length > 0 ? "" : isLoading ? "Searching…" : "No page, topic or group matches.";
  const clicked = (/** @type {Event} */ event) => event.target === ref.current && onClose();
  const typed = (/** @type {{ currentTarget: HTMLInputElement }} */ event) => setState({ text: event.currentTarget.value, position: 0 });
  return html`<dialog ref=${ref} class="dialog jump" aria-label="Jump to" onClose=${onClose} onClick=${clicked}>
    <input role="combobox" aria-label="Page, topic or group" placeholder="Search pages, topics and groups" autocomplete="off" spellcheck=${false}
      aria-controls=${id} aria-expanded=${results.length > 0} aria-activedescendant=${active >= 0 ? `${id}-${active}` : undefined}
      value=${text} onInput=${typed} onKeyDown=${pressed} />
    <ul id=${id} role="listbox" aria-label="Results" hidden=${results.length === 0}>${results.map(option)}</ul>
    <p class="muted" role="status">${status}</p>
  </dialog>`;
}
