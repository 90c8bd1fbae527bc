// The recent log of one broker or controller, newest line first.

import { api, Badge, Button, Card, ErrorNotice, format, html, Load, PageHeader, SearchBox, Select, Table, Text, Time, Toolbar, useAction, useApi, useQuery, useSession, useState } from "../ui.js";

/** @typedef {{ time_ms: number, level: string, message: string, count: number }} Line */
/** @typedef {{ node_id: number, lines: Line[], total: number, start_time_ms: number | null }} Log */

const REFRESH_MS = 5000;
/** More lines make each refresh slow. A download has all. */
const LINES_MAX = 300;
const LEVELS = [
  { value: "", label: "All levels" },
  { value: "info", label: "Info and above" },
  { value: "warn", label: "Warnings and errors" },
  { value: "error", label: "Errors" },
];
/** @type {Record<string, import("../ui.js").Tone | undefined>} */
const TONES = { error: "bad", warn: "warn", info: "info" };

/** @type {import("../ui.js").Column<Line>[]} */
const COLUMNS = [
  { key: "time", label: "Time", render: (line) => html`<${Time} ms=${line.time_ms} millis />` },
  { key: "level", label: "Level", render: ({ level }) => html`<${Badge} tone=${TONES[level]}>${level.toUpperCase()}<//>` },
  {
    key: "message",
    label: "Message",
    render: ({ message, count }) => html`<div class="log-message"><${Text} value=${message} mono /> ${count > 1 && html`<${Badge}>${format.count(count)} times<//>`}</div>`,
  },
];

export function LogsPage() {
  const [query, setQuery] = useQuery();
  const { node_id: own } = useSession();
  const node = query.id ?? String(own);
  const filters = { node, level: query.level, search: query.search };
  // A denied request is not repeated, because each one adds a line to the audit log.
  const [isDenied, setDenied] = useState(false);
  const log = useApi("logs", { ...filters, limit: LINES_MAX }, { refreshMs: isDenied ? null : REFRESH_MS });
  if (log.error?.status === 403 && !isDenied) setDenied(true);
  /** @type {import("../ui.js").Resource<import("./overview-types.js").Overview>} */
  const { data: overview } = useApi("overview");
  const ids = [...(overview?.brokers ?? []), ...(overview?.quorum?.voters ?? [])].map(({ id }) => String(id));
  const nodes = [...new Set([node, ...ids])].sort((a, b) => Number(a) - Number(b)).map((id) => ({ value: id, label: `Node ${id}` }));
  const download = useAction(async () => save(await api.get("logs", filters)));
  /** @param {Log} data */
  function content({ lines, total, start_time_ms: start }) {
    const shown = total > lines.length ? `The last ${format.count(lines.length)} of ${format.plural(total, "line")}` : format.plural(total, "line");
    return html`<${Card} flush title=${shown} description=${start !== null && `The oldest line in memory is from ${format.time(start)}.`}>
      <${Table} label="Log" rows=${lines.toReversed()} columns=${COLUMNS} empty="No recent line matches" />
    <//>`;
  }
  return html`<${PageHeader} title="Logs"><${Button} icon="download" needs="details" busy=${download.busy} onClick=${download.run}>Download<//><//>
    <${Toolbar}>
      <${Select} label="Node" hideLabel options=${nodes} value=${node} onChange=${(/** @type {string} */ id) => setQuery({ id }, { push: true })} />
      <${Select} label="Level" hideLabel options=${LEVELS} value=${query.level ?? ""} onChange=${(/** @type {string} */ level) => setQuery({ level: level || null })} />
      <${SearchBox} label="Search the log" value=${query.search} onSearch=${(/** @type {string} */ search) => setQuery({ search: search || null })} />
    <//>
    <${ErrorNotice} error=${download.error} />
    <${Load} resource=${log}>${content}<//>`;
}

/** Saves the lines as `kastle logs` prints them. The node has escaped their control characters. @param {Log} log */
function save({ node_id, lines }) {
  const text = lines.map((it) => `${new Date(it.time_ms).toISOString()} ${it.level.toUpperCase().padStart(5)} ${it.message}${it.count > 1 ? ` repeated=${it.count}` : ""}\n`);
  const url = URL.createObjectURL(new Blob(text, { type: "text/plain" }));
  Object.assign(document.createElement("a"), { href: url, download: `kastle-node-${node_id}.log` }).click();
  setTimeout(() => URL.revokeObjectURL(url), 60_000);
}
