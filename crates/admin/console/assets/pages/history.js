// The history page: the changes of the cluster, newest first, with their causes and the principals that made them.

import { Badge, Button, Card, Checkbox, Empty, format, fromTimeInput, href, html, Icon, KeyValues, Load, Notice, Notices, PageHeader, Pager, SearchBox, Select, Table, Text, TextField, Time, Toolbar, toTimeInput, useApi, useMemo, useQuery, useTableQuery, visible } from "../ui.js";

/** @typedef {{ name: string, before: string | null, after: string | null }} Field */
/**
 * @typedef {{ time: number | null, offset: string | null, kind: string, name: string | null, partition: number | null, action: string, fields: Field[], count: number,
 *   details: string[], cause: { text: string } | null, changed_by: { principal: string, address: string, node_id: number } | null }} Change
 */
/**
 * @typedef {{ items: Change[], total: number, routine_count: number, start_time: number | null, is_from_beginning: boolean, partitions_start_time: number | null,
 *   audit: { read: number[], disabled: number[], unavailable: number[], start_time: number | null }, notices: { message: string }[] }} History
 */

const PAGE_SIZE = 50;
const REFRESH_MS = 60_000;
/** The number of a change's fields or details that its row shows before it is expanded. */
const LINES_MAX = 3;
/** Internal identifiers, which only the expanded row shows. */
const MINOR_FIELDS = ["id", "directories", "incarnation", "epoch"];
/** @type {Record<string, string>} */
const KINDS = {
  topic: "Topic", partition: "Partition", config: "Config", group: "Group", user: "User", acl: "ACL", quota: "Quota", token: "Delegation token",
  broker: "Broker", controller: "Controller", quorum: "Quorum", feature: "Feature", "client-metrics": "Client metrics",
};
/** @type {Record<string, [string, import("../ui.js").Tone]>} */
const ACTIONS = {
  created: ["Created", "ok"], deleted: ["Deleted", "bad"], configured: ["Configured", "info"], changed: ["Changed", "neutral"],
  offsets_reset: ["Offsets reset", "warn"], offsets_deleted: ["Offsets deleted", "bad"], records_deleted: ["Records deleted", "bad"],
};
const PERIODS = [{ value: "", label: "Any time" }, { value: "1", label: "Last hour" }, { value: "24", label: "Last 24 hours" }, { value: "168", label: "Last 7 days" }, { value: "custom", label: "Custom range" }];

export function HistoryPage() {
  const [query] = useQuery();
  const { search, page, onPage } = useTableQuery("time");
  const { kind, name, topic, group, hours, until } = query;
  const since = useMemo(() => (Number(hours) > 0 ? Math.round(Date.now() - Number(hours) * 3_600_000) : query.since), [hours, query.since]);
  const params = { kind, name, topic, group, since, until, search: search || null, routine: query.routine === "true" || null, offset: (page - 1) * PAGE_SIZE, limit: PAGE_SIZE };
  /** @type {import("../ui.js").Resource<History>} */
  const history = useApi("history", params, { refreshMs: page === 1 ? REFRESH_MS : undefined });
  const { data } = history;
  const empty = html`<${Empty} icon="history" title="No change matches the filters" />`;
  const show = (/** @type {History} */ loaded) => html`<${Card} flush class="history-list">
      <${Table} label="Changes" rows=${loaded.items} rowKey=${rowKey(loaded.items)} columns=${COLUMNS} empty=${empty} expand=${(/** @type {Change} */ change) => html`<${Details} change=${change} />`} />
      <${Pager} page=${page} pageSize=${PAGE_SIZE} total=${loaded.total} onPage=${onPage} />
    <//>`;
  return html`<${PageHeader} title="History" description=${data && extent(data)}>
      <${Button} icon="refresh" busy=${history.loading} onClick=${history.reload}>Refresh<//>
    <//>
    ${data && html`<${AuditNotice} audit=${data.audit} /><${Notices} notices=${data.notices} />`}
    ${history.error?.status !== 403 && html`<${Filters} routineCount=${data?.routine_count} />`}
    <${Load} resource=${history.error?.status === 400 ? { ...history, data: undefined } : history}>${show}<//>`;
}

/** Identifies a row across refreshes, also among equal rows. @param {Change[]} changes */
function rowKey(changes) {
  const base = (/** @type {Change} */ change) => JSON.stringify([change.offset, change.time, change.action, change.name]);
  const keys = changes.map(base);
  return (/** @type {Change} */ change) => `${base(change)}${changes.indexOf(change) - keys.indexOf(base(change))}`;
}

/** Says how far back the history reaches. @param {History} history */
function extent({ start_time, is_from_beginning, partitions_start_time, audit }) {
  return [
    is_from_beginning ? `All changes since the cluster was created${start_time ? `, on ${format.time(start_time)}` : ""}.` : start_time ? `The metadata log reaches back to ${format.time(start_time)}.` : "The metadata log has no changes.",
    partitions_start_time && `Leader and ISR changes are listed from ${format.time(partitions_start_time)}.`,
    audit.start_time && `The audit logs reach back to ${format.time(audit.start_time)}.`,
  ].filter(Boolean).join(" ");
}

/** @param {{ audit: History["audit"] }} props */
function AuditNotice({ audit }) {
  if (audit.disabled.length === 0) return null;
  const title = audit.read.length === 0 ? "The audit log is off" : `The audit log is off on ${audit.disabled.length === 1 ? "broker" : "brokers"} ${audit.disabled.join(", ")}`;
  return html`<${Notice} title=${title}>
    Set <code>audit.log.file</code> on every node and restart it. The history then shows which user made each later change, and includes offset resets, deleted records and deleted groups.
  <//>`;
}

/** @param {{ routineCount?: number }} props */
function Filters({ routineCount }) {
  const [query, setQuery] = useQuery();
  const { search, onSearch } = useTableQuery("time");
  const set = (/** @type {import("../router.js").Params} */ change) => setQuery({ ...change, page: null });
  const period = query.since || query.until ? "custom" : (query.hours ?? "");
  const kinds = [{ value: "", label: "All kinds" }, ...Object.entries(KINDS).map(([value, label]) => ({ value, label }))];
  const chip = (/** @type {string} */ key) =>
    query[key] !== undefined &&
    html`<span class="history-chip"><span>${key === "name" ? "Name" : KINDS[key]}</span><${Text} value=${query[key]} truncate mono /><${Button} small kind="ghost" icon="close" label=${`Remove the ${key} filter`} onClick=${() => set({ [key]: null })} /></span>`;
  const time = (/** @type {"since" | "until"} */ key, /** @type {string} */ label) =>
    html`<${TextField} label=${label} type="datetime-local" value=${toTimeInput(Number(query[key])).slice(0, -3)} onChange=${(/** @type {string} */ text) => set({ [key]: fromTimeInput(text).getTime() || null })} />`;
  return html`<${Toolbar}>
      <${SearchBox} label="Search changes" placeholder="Search names, values and users" value=${search} onSearch=${onSearch} />
      ${["topic", "group", "name"].map(chip)}
      <${Select} label="Kind" hideLabel options=${kinds} value=${query.kind ?? ""} onChange=${(/** @type {string} */ kind) => set({ kind: kind || null })} />
      <${Select} label="Period" hideLabel options=${PERIODS} value=${period} onChange=${(/** @type {string} */ hours) => set({ hours: hours || null, since: null, until: null })} />
      <${Checkbox} label=${`Show routine changes${routineCount ? ` (${format.count(routineCount)})` : ""}`} title="ISR changes, automatic leader balancing, and record deletions by Kafka Streams"
        checked=${query.routine === "true"} onChange=${(/** @type {boolean} */ checked) => set({ routine: checked ? "true" : null })} />
    <//>
    ${period === "custom" && html`<${Toolbar}>${time("since", "From")}${time("until", "To")}<//>`}`;
}

/** @type {import("../ui.js").Column<Change>[]} */
const COLUMNS = [
  { key: "time", label: "Time", render: (change) => html`<${Time} ms=${change.time} />` },
  { key: "action", label: "Action", render: (change) => html`<${Badge} tone=${ACTIONS[change.action]?.[1]}>${ACTIONS[change.action]?.[0] ?? change.action}<//>` },
  { key: "name", label: "Resource", render: (change) => html`<${Resource} change=${change} />` },
  { key: "fields", label: "Change", wide: true, render: (change) => html`<${Summary} change=${change} />` },
  {
    key: "changed_by",
    label: "Changed by",
    render: ({ changed_by: by }) => (by ? html`<${Text} value=${by.principal} href=${href("/access", { name: by.principal })} />` : html`<${Text} />`),
  },
];

/** Links to the history of the resource, which exists even if the resource no longer does. @param {{ change: Change }} props */
function Resource({ change: { kind, name, partition, count } }) {
  if (name === null) return html`<span class="nowrap">${format.plural(count, "partition")}</span>`;
  const filter = kind === "topic" || kind === "partition" ? { topic: name } : kind === "group" ? { group: name } : { kind, name };
  const text = name === "" && kind === "broker" ? "defaults" : partition === null ? name : `${name}-${partition}`;
  return html`<div class="history-resource">
    <span class="muted">${kind === "partition" && count > 1 ? `${format.plural(count, "partition")} of` : KINDS[kind]}</span>${" "}
    ${kind !== "quorum" && kind !== "acl" && html`<${Text} value=${text} href=${href("/history", filter)} />`}
  </div>`;
}

/** @param {{ change: Change }} props */
function Summary({ change }) {
  const major = change.fields.filter((field) => !MINOR_FIELDS.includes(field.name));
  const fields = major.length === 0 && change.action === "changed" ? change.fields : major;
  const lines = [
    ...(change.kind === "acl" ? [html`<${Text} value=${change.name} />`] : []),
    ...(change.action === "deleted" ? [] : fields.map((field) => html`<${FieldChange} field=${field} action=${change.action} />`)),
    ...change.details.map((detail) => html`<${Text} value=${detail} />`),
  ];
  const more = lines.length + (change.count > 1 && change.details.length > 0 ? change.count - change.details.length : 0) - LINES_MAX;
  return html`<div class="history-summary">
    ${lines.slice(0, LINES_MAX).map((line) => html`<span>${line}</span>`)}
    ${more > 0 && html`<span class="muted">and ${format.count(more)} more</span>`}
    ${change.cause && html`<p class="muted small">Cause: ${visible(change.cause.text)}</p>`}
  </div>`;
}

/** @param {{ field: Field, action: string }} props */
function FieldChange({ field: { name, before, after }, action }) {
  const value = (/** @type {string | null} */ text) => (text === null ? html`<i class="muted">none</i>` : html`<${Text} value=${text} mono />`);
  const label = html`<span class="muted"><${Text} value=${name} /></span>${" "}`;
  if (name.startsWith("SCRAM") && (after === null || after === "[hidden]")) return html`${label}${after === null ? "removed" : "password set"}`;
  if (action === "created" || action === "deleted") return html`${label}${value(after ?? before)}`;
  return html`${label}${value(before)} <${Icon} name="arrow-right" /><span class="sr-only">to</span> ${value(after)}`;
}

/** @param {{ change: Change }} props */
function Details({ change }) {
  const { changed_by: by, details, fields } = change;
  const lines = [...fields.map((field) => html`<${FieldChange} field=${field} action=${change.action} />`), ...details.map((detail) => html`<${Text} value=${detail} />`)];
  const omitted = details.length > 0 ? change.count - details.length : 0;
  const items = [
    ["Time", html`<${Time} ms=${change.time} millis />`],
    change.kind === "acl" && ["ACL", html`<${Text} value=${change.name} />`],
    ["Source", change.offset === null ? "Audit log" : `Metadata log, offset ${change.offset}`],
    change.cause && ["Cause", visible(change.cause.text)],
    ["Changed by", by ? html`<${Text} value=${by.principal} /> from ${by.address}, through broker ${by.node_id}` : "Unknown: the cluster made this change itself, or no audit log identifies its request with certainty"],
    lines.length > 0 && ["Values", html`<div class="history-lines">${lines.map((line) => html`<div>${line}</div>`)}${omitted > 0 && html`<div class="muted">and ${format.count(omitted)} more</div>`}</div>`],
  ];
  return html`<${KeyValues} items=${items} />`;
}
