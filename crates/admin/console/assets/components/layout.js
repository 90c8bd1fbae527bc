// The structure of a page: its header, cards, tiles, tabs and lists of properties.

import * as format from "../format.js";
import { classes, html } from "../html.js";
import { useLayoutEffect } from "../vendor/preact.js";
import { Icon } from "./icons.js";
import { CopyButton, Text, visible } from "./text.js";

/** @typedef {import("../html.js").Children} Children */
/** @typedef {import("../html.js").Tone} Tone */

/** @param {string} title */
export function useTitle(title) {
  useLayoutEffect(() => {
    document.title = `${visible(title)} · Kastle`;
  }, [title]);
}

/** @param {{ title: string, crumbs?: { label: string, href: string }[], badges?: Children, description?: Children, copy?: boolean, children?: Children }} props */
export function PageHeader({ title, crumbs, badges, description, copy, children }) {
  useTitle(title);
  return html`<header class="page-header">
    <div class="page-heading">
      ${crumbs &&
      html`<nav class="crumbs" aria-label="Breadcrumbs">
        ${crumbs.map((crumb) => html`<${Text} value=${crumb.label} href=${crumb.href} truncate /><${Icon} name="chevron-right" />`)}
      </nav>`}
      <div class="row">
        <h1><${Text} value=${title} /></h1>
        ${copy && html`<${CopyButton} text=${title} label="Copy the name" />`}${badges}
      </div>
      ${description && html`<p class="muted">${description}</p>`}
    </div>
    ${children && html`<div class="row">${children}</div>`}
  </header>`;
}

/** @param {{ title?: Children, description?: Children, actions?: Children, flush?: boolean, class?: string, children?: Children }} props */
export function Card({ title, description, actions, flush, class: extra, children }) {
  return html`<section class=${classes("card", flush && "flush", extra)}>
    ${(title || actions) &&
    html`<div class="card-header">
      <div>${title && html`<h2>${title}</h2>`}${description && html`<p class="muted small">${description}</p>`}</div>
      ${actions && html`<div class="row">${actions}</div>`}
    </div>`}
    <div class="card-body">${children}</div>
  </section>`;
}

/** @param {{ children?: Children }} props */
export function Stats({ children }) {
  return html`<div class="stats">${children}</div>`;
}

/** @param {{ label: string, value: Children, hint?: Children, tone?: Tone, href?: string, children?: Children }} props */
export function Stat({ label, value, hint, tone, href, children }) {
  return html`<${href ? "a" : "div"} class="stat" href=${href}>
    <div class="stat-label">${label}</div>
    <div class=${classes("stat-value", tone && `text-${tone}`)}>${value ?? format.UNKNOWN}</div>
    ${hint && html`<div class="stat-hint">${hint}</div>`}${children}
  <//>`;
}

/** @param {{ tone?: Tone, title?: string, icon?: string, children?: Children }} props */
export function Badge({ tone, title, icon, children }) {
  return html`<span class="badge tone-${tone ?? "neutral"}" title=${title}>${icon && html`<${Icon} name=${icon} />`}${children}</span>`;
}

/** @param {{ value: number, max?: number, label: string, text?: string, tone?: Tone }} props */
export function Meter({ value, max = 1, label, text, tone }) {
  const ratio = max > 0 ? Math.min(1, Math.max(0, value / max)) : 0;
  const color = tone ?? (ratio >= 0.9 ? "bad" : ratio >= 0.75 ? "warn" : "info");
  const shown = text ?? format.percent(ratio);
  return html`<div class="meter tone-${color}" role="meter" aria-label=${label} aria-valuenow=${Math.round(ratio * 100)} aria-valuetext=${shown || undefined}>
    <div class="meter-track"><div class="meter-fill" style=${{ width: `${ratio * 100}%` }} /></div>
    ${shown && html`<span class="meter-text">${shown}</span>`}
  </div>`;
}

/** @param {{ label?: string, current: string, tabs: { id: string, label: string, href: string, count?: number | null }[] }} props */
export function Tabs({ label = "Sections", current, tabs }) {
  return html`<nav class="tabs" aria-label=${label}>
    ${tabs.filter(Boolean).map(
      (tab) => html`<a key=${tab.id} href=${tab.href} aria-current=${tab.id === current ? "page" : undefined}>
        ${tab.label}${typeof tab.count === "number" && html` <span class="tab-count">${format.count(tab.count)}</span>`}
      </a>`,
    )}
  </nav>`;
}

/** @param {{ items: ([Children, Children] | null | undefined | false)[] }} props */
export function KeyValues({ items }) {
  return html`<dl class="key-values">${items.map((item) => item && html`<dt>${item[0]}</dt><dd>${item[1] ?? format.UNKNOWN}</dd>`)}</dl>`;
}

/** @param {{ children?: Children }} props */
export function Toolbar({ children }) {
  return html`<div class="toolbar">${children}</div>`;
}
