// The form that selects records. Its whole state is in the URL, under the names of the API's parameters.

import { Button, Checkbox, fromTimeInput, html, Select, TextField, timeZoneName, toTimeInput, useLayoutEffect, useQuery, useState } from "../ui.js";

/** @typedef {import("../ui.js").Query} Query */

/** The parameters of the form, with the values that the URL omits. */
const DEFAULTS = {
  search: "", field: "any", path: "", match: "contains", case_sensitive: "",
  from: "newest", offset: "", time: "", partitions: "", limit: "50", uncommitted: "", live: "", key_format: "auto", value_format: "auto",
};
/** The parameters of a search for exactly one key. */
export const KEY_SEARCH = { field: "key", match: "exact", case_sensitive: "true" };

/** @param {Record<string, string>} labels */
const options = (labels) => Object.entries(labels).map(([value, label]) => ({ value, label }));
const FIELDS = options({ any: "Anywhere", key: "Key", value: "Value", headers: "Headers" });
const MATCHES = options({ contains: "Contains", exact: "Is exactly", regex: "Regular expression" });
const STARTS = options({ newest: "Newest", oldest: "Oldest", offset: "Offset", time: "Time" });
const FORMATS = options({ auto: "Automatic", text: "Text", hex: "Hex", int16: "16-bit integer", int32: "32-bit integer", int64: "64-bit integer", float: "Float", double: "Double" });

/** The chosen formats, which links, details and exports pass on. @param {Query} query */
export const formatParams = ({ key_format, value_format }) => ({ key_format: key_format || undefined, value_format: value_format || undefined });

/** @param {Query} query @returns {typeof DEFAULTS} */
function valuesOf(query) {
  return /** @type {typeof DEFAULTS} */ (Object.fromEntries(Object.entries(DEFAULTS).map(([key, value]) => [key, query[key] || value])));
}

/** Converts the URL to the body of a request. @param {Query} query @returns {import("./records-stream.js").ScanParams} */
export function scanParams(query) {
  const { live, limit, case_sensitive, uncommitted, ...texts } = valuesOf(query);
  const given = Object.fromEntries(Object.entries(texts).filter(([, value]) => value !== ""));
  return { topic: query.name ?? "", ...given, limit: Number(limit) || 50, case_sensitive: case_sensitive === "true", uncommitted: uncommitted === "true" };
}

/** The URL has an instant, so that a link means the same in every time zone. @param {string} time */
function toLocalInput(time) {
  return toTimeInput(/^\d+$/.test(time) ? Number(time) : Date.parse(time));
}

/** @param {{ onRefresh: () => void }} props */
export function RecordsForm({ onRefresh }) {
  const [query, setQuery] = useQuery();
  const current = JSON.stringify(valuesOf(query));
  const fromUrl = () => ({ ...valuesOf(query), time: toLocalInput(query.time ?? "") });
  const [draft, setDraft] = useState(fromUrl);
  useLayoutEffect(() => setDraft(fromUrl()), [current]);

  /** @param {Partial<typeof DEFAULTS>} changes */
  function apply(changes) {
    const next = { ...draft, ...changes };
    setDraft(next);
    if (next.from !== "offset") next.offset = "";
    const isSameTime = next.time === toLocalInput(query.time ?? "");
    const instant = fromTimeInput(next.time);
    const time = next.from !== "time" || Number.isNaN(instant.getTime()) ? "" : isSameTime ? query.time : instant.toISOString();
    const values = valuesOf({ ...next, time, offset: next.offset.replace(/[\s,]/g, ""), partitions: next.partitions.trim() });
    if ((values.from === "offset" && !values.offset) || (values.from === "time" && !values.time)) {
      if (!values.live) return;
      values.from = "newest";
    }
    if (JSON.stringify(values) === current) return onRefresh();
    const changed = Object.entries(values).map(([key, value]) => [key, value === /** @type {Query} */ (DEFAULTS)[key] ? null : value]);
    setQuery(Object.fromEntries(changed), { push: true });
  }
  /** @param {keyof typeof DEFAULTS} key */
  const typed = (key) => ({ value: draft[key], onChange: (/** @type {string} */ value) => setDraft((old) => ({ ...old, [key]: value })) });
  /** @param {keyof typeof DEFAULTS} key */
  const chosen = (key) => ({ value: draft[key], onChange: (/** @type {string} */ value) => apply({ [key]: value }) });
  /** @param {Event} event */
  function submit(event) {
    event.preventDefault();
    apply({});
  }
  /** @param {{ currentTarget: HTMLButtonElement }} event */
  function findKey({ currentTarget }) {
    if (draft.search) return apply({ ...KEY_SEARCH, path: "", live: "" });
    setDraft({ ...draft, ...KEY_SEARCH, path: "" });
    currentTarget.form?.querySelector("input")?.focus();
  }
  const isLive = draft.live === "true";
  return html`<form class="records-form" role="search" aria-label="Records" onSubmit=${submit}>
    <div class="records-fields">
      <div class="records-search"><${TextField} label="Search" type="search" placeholder=${draft.field === "key" ? "The key to find" : "Text in keys, values or headers"} ...${typed("search")} /></div>
      <${Select} label="In" options=${FIELDS} ...${typed("field")} />
      <${TextField} label="JSON field" placeholder="customer.city" size="16" ...${typed("path")} />
      <${Select} label="Match" options=${MATCHES} ...${typed("match")} />
      <${Checkbox} label="Match case" checked=${draft.case_sensitive === "true"} onChange=${(/** @type {boolean} */ on) => typed("case_sensitive").onChange(on ? "true" : "")} />
    </div>
    <div class="records-fields">
      ${!isLive && html`<${Select} label="Start from" options=${STARTS} ...${chosen("from")} />`}
      ${!isLive && draft.from === "offset" && html`<${TextField} label="Offset" required inputmode="numeric" size="12" ...${typed("offset")} />`}
      ${!isLive && draft.from === "time" && html`<${TextField} label=${`Time in ${timeZoneName()}`} required type="datetime-local" step="1" ...${typed("time")} />`}
      <${TextField} label="Partitions" placeholder="All, or 0,2,5-7" size="14" ...${typed("partitions")} />
      ${!isLive && html`<${Select} label="Page size" options=${[...new Set(["20", "50", "100", "500", draft.limit])]} ...${chosen("limit")} />`}
      <${Select} label="Keys as" options=${FORMATS} ...${chosen("key_format")} />
      <${Select} label="Values as" options=${FORMATS} ...${chosen("value_format")} />
      <${Checkbox} label="Include uncommitted" checked=${draft.uncommitted === "true"} onChange=${(/** @type {boolean} */ on) => apply({ uncommitted: on ? "true" : "" })} />
    </div>
    <div class="records-fields">
      <${Button} type="submit" kind="primary" icon="search">Search<//>
      <${Button} kind="ghost" icon="key" onClick=${findKey}>Find key<//>
      <${Button} kind="ghost" icon=${isLive ? "stop" : "play"} onClick=${() => apply({ live: isLive ? "" : "true" })}>${isLive ? "Stop following" : "Follow live"}<//>
    </div>
  </form>`;
}
