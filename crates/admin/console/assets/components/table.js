// Tables with sorting, paging and search, done either by the server or in the browser.

import * as format from "../format.js";
import { classes, html } from "../html.js";
import { useQuery } from "../router.js";
import { Fragment, useState } from "../vendor/preact.js";
import { Button } from "./button.js";
import { SearchBox } from "./form.js";
import { Icon } from "./icons.js";
import { Toolbar } from "./layout.js";
import { useScrollable } from "./scroll.js";
import { Empty } from "./states.js";
import { Text } from "./text.js";

/** @typedef {import("../html.js").Children} Children */
/** @typedef {{ key: string, descending?: boolean }} Sort */
/**
 * @template R
 * @typedef {{ key: string, label: string, render?: (row: R) => Children, value?: (row: R) => unknown, sortable?: boolean,
 *   numeric?: boolean, wide?: boolean, hideLabel?: boolean, title?: string }} Column
 */
/**
 * @template R
 * @typedef {{ label: string, rows: R[], columns: Column<R>[], rowKey?: string | ((row: R) => string | number), empty?: Children, sort?: Sort,
 *   onSort?: (sort: Sort) => void, expand?: (row: R) => Children, busy?: boolean }} TableProps
 */

const collator = new Intl.Collator("en", { numeric: true });

/** @template R @param {Column<R>} column @param {R} row @returns {unknown} */
function valueOf(column, row) {
  return column.value ? column.value(row) : /** @type {any} */ (row)[column.key];
}

/** @template R @param {TableProps<R>} props */
export function Table({ label, rows, columns: given, rowKey, empty = "Nothing to show", sort, onSort, expand, busy }) {
  const columns = given.filter(Boolean);
  /** @type {(row: any, index: number) => unknown} */
  const keyOf = (row, index) => (typeof rowKey === "function" ? rowKey(row) : rowKey ? row[rowKey] : index);
  return html`<div class="table-scroll" ref=${useScrollable()}>
      <table class=${classes("table", busy && "busy")} aria-label=${label}>
        <thead>
          <tr>
            ${expand && html`<th scope="col" class="expander"><span class="sr-only">Details</span></th>`}
            ${columns.map((column) => html`<${Heading} key=${column.key} column=${column} sort=${sort} onSort=${onSort} />`)}
          </tr>
        </thead>
        <tbody>
          ${rows.map((row, index) => html`<${Row} key=${keyOf(row, index)} row=${row} columns=${columns} expand=${expand} />`)}
        </tbody>
      </table>
    </div>
    ${rows.length === 0 && (typeof empty === "string" ? html`<${Empty} title=${empty} />` : empty)}`;
}

/** @template R @param {{ column: Column<R>, sort?: Sort, onSort?: (sort: Sort) => void }} props */
function Heading({ column, sort, onSort }) {
  const direction = sort?.key !== column.key ? undefined : sort.descending ? "descending" : "ascending";
  // The largest numbers are the interesting ones.
  const next = { key: column.key, descending: direction ? direction === "ascending" : Boolean(column.numeric) };
  const icon = direction ? { ascending: "up", descending: "down" }[direction] : "sort";
  return html`<th scope="col" class=${classes(column.numeric && "numeric", column.wide && "wide")} aria-sort=${direction} title=${column.title}>
    ${column.sortable && onSort
      ? html`<button type="button" onClick=${() => onSort(next)}>${column.label}<${Icon} name=${icon} /></button>`
      : html`<span class=${classes(column.hideLabel && "sr-only")}>${column.label}</span>`}
  </th>`;
}

/** @template R @param {{ row: R, columns: Column<R>[], expand?: (row: R) => Children }} props */
function Row({ row, columns, expand }) {
  const [open, setOpen] = useState(false);
  /** @param {Column<R>} column */
  function cell(column) {
    if (column.render) return column.render(row);
    const value = /** @type {string | number | null} */ (valueOf(column, row));
    return column.numeric ? format.count(value) : html`<${Text} value=${value} />`;
  }
  /** @param {MouseEvent} event */
  function click({ target }) {
    const isControl = target instanceof Element && target.closest("a, button, input, select, label, dialog");
    if (!isControl && !getSelection()?.toString()) setOpen(!open);
  }
  return html`<${Fragment}>
    <tr class=${classes(expand && "expandable", open && "open")} onClick=${expand && click}>
      ${expand &&
      html`<td class="expander">
        <button type="button" class="icon-button" aria-label="Details" aria-expanded=${open} onClick=${() => setOpen(!open)}><${Icon} name="chevron-right" /></button>
      </td>`}
      ${columns.map((column) => html`<td class=${classes(column.numeric && "numeric", column.wide && "wide")}>${cell(column)}</td>`)}
    </tr>
    ${open && expand && html`<tr class="detail"><td colspan=${columns.length + 1}><div class="detail-body">${expand(row)}</div></td></tr>`}
  <//>`;
}

/** @param {{ page: number, pageSize: number, total: number, onPage: (page: number) => void }} props */
export function Pager({ page, pageSize, total, onPage }) {
  const pages = Math.max(1, Math.ceil(total / pageSize));
  if (pages === 1 && page <= 1) return null;
  const range = `${format.count((page - 1) * pageSize + 1)}–${format.count(Math.min(total, page * pageSize))} of ${format.count(total)}`;
  return html`<div class="pager">
    <span class="muted" role="status">${page > pages ? "This page is past the end of the list." : range}</span>
    <span class="spacer" />
    <${Button} small icon="chevron-left" label="Previous page" disabled=${page <= 1} onClick=${() => onPage(Math.min(pages, page - 1))} />
    <span>Page ${format.count(page)} of ${format.count(pages)}</span>
    <${Button} small icon="chevron-right" label="Next page" disabled=${page >= pages} onClick=${() => onPage(page + 1)} />
  </div>`;
}

/** Stores the search, order and page of a list in the URL. @param {Sort | string} defaultSort */
export function useTableQuery(defaultSort) {
  const [query, setQuery] = useQuery();
  const fallback = typeof defaultSort === "string" ? { key: defaultSort } : defaultSort;
  const page = Number(query.page);
  return {
    search: query.search ?? "",
    sort: query.sort ? { key: query.sort, descending: query.order === "desc" } : { descending: false, ...fallback },
    page: Number.isSafeInteger(page) && page > 1 ? page : 1,
    onSearch: (/** @type {string} */ text) => setQuery({ search: text || null, page: null }),
    onSort: (/** @type {Sort} */ sort) => setQuery({ sort: sort.key, order: sort.descending ? "desc" : null, page: null }),
    onPage: (/** @type {number} */ next) => setQuery({ page: next > 1 ? next : null }, { push: true }),
  };
}

/** @template R @param {TableProps<R> & { search?: string, pageSize?: number, defaultSort?: Sort | string, toolbar?: Children }} props */
export function LocalTable({ rows, search, pageSize = 50, defaultSort, toolbar, empty, ...props }) {
  const [view, setView] = useState({ text: "", page: 1, sort: typeof defaultSort === "string" ? { key: defaultSort } : defaultSort });
  const columns = props.columns.filter(Boolean);
  const needle = view.text.trim().toLowerCase();
  const matching = rows.filter((row) => !needle || columns.some((column) => String(valueOf(column, row) ?? "").toLowerCase().includes(needle)));
  const sorted = columns.find((column) => column.key === view.sort?.key);
  if (sorted) matching.sort((a, b) => compare(valueOf(sorted, a), valueOf(sorted, b), view.sort?.descending));
  const page = Math.max(1, Math.min(view.page, Math.ceil(matching.length / pageSize)));
  const onSearch = (/** @type {string} */ text) => setView({ ...view, text, page: 1 });
  return html`${(search || toolbar) && html`<${Toolbar}>${search && html`<${SearchBox} label=${search} value=${view.text} onSearch=${onSearch} />`}${toolbar}<//>`}
    <${Table}
      rowKey=${(/** @type {R} */ row) => rows.indexOf(row)}
      ...${props}
      rows=${matching.slice((page - 1) * pageSize, page * pageSize)}
      empty=${rows.length > 0 ? "Nothing matches the search" : empty}
      sort=${view.sort}
      onSort=${(/** @type {Sort} */ sort) => setView({ ...view, sort, page: 1 })}
    />
    <${Pager} page=${page} pageSize=${pageSize} total=${matching.length} onPage=${(/** @type {number} */ next) => setView({ ...view, page: next })} />`;
}

/** Orders unknown values last in both directions. @param {unknown} a @param {unknown} b @param {boolean} [descending] */
function compare(a, b, descending) {
  const [lacksA, lacksB] = [a === null || a === undefined, b === null || b === undefined];
  if (lacksA || lacksB) return Number(lacksA) - Number(lacksB);
  const order = typeof a === "number" && typeof b === "number" ? a - b : collator.compare(String(a), String(b));
  return descending ? -order : order;
}
