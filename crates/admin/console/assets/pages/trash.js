// The trash: one row for each topic and cause, which the server groups, searches, sorts and pages.

import { html, useApi, useQuery, useState, useTableQuery, href, format } from "../ui.js";
import { Badge, Button, Card, Empty, KeyValues, Load, Notices, PageHeader, Pager, SearchBox, Table, Text, Time, Toolbar } from "../ui.js";
import { PAGE_SIZE, pageParams } from "./topic-common.js";
import { Purge, Restore } from "./trash-actions.js";

/**
 * @typedef {import("./trash-actions.js").Group} Group
 * @typedef {import("./trash-actions.js").Selection} Selection
 * @typedef {import("./trash-actions.js").Listing<Group>} Groups
 * @typedef {{ id: string, broker: number, partition: number, start_offset: string, end_offset: string, size_bytes: number, time: number,
 *   path: string, is_remote: boolean }} Entry
 */

/** Each refresh reads the entries of all brokers. */
const REFRESH_MS = 30_000;
const ENTRIES_PAGE_SIZE = 10;

/** The label of each cause. Those that no command caused have a warning. @type {Map<string, [string, import("../ui.js").Tone?]>} */
const CAUSES = new Map([
  ["topic-deleted", ["Topic deleted", "info"]],
  ["records-deleted", ["Records deleted"]],
  ["retention-changed", ["Retention changed"]],
  ["node-config-changed", ["Config file changed", "warn"]],
  ["followed-leader", ["Followed the leader"]],
  ["compaction-changed", ["Compaction changed"]],
  ["tiering-disabled", ["Tiering disabled"]],
  ["truncated", ["Truncated", "warn"]],
  ["recovery", ["Log recovery", "warn"]],
  ["replaced", ["Replica replaced"]],
  ["stray", ["Stray replica", "warn"]],
  ["obsolete", ["Kept for a rollback"]],
  ["expired", ["Expired"]],
  ["reassigned", ["Replica moved"]],
  ["unconfirmed", ["Removed without confirmation"]],
  ["clock-in-doubt", ["Clock in doubt", "warn"]],
  ["expired-on-arrival", ["Expired on arrival", "warn"]],
]);

/** @param {Group} group @returns {Selection} */
const selectionOf = ({ topic, topic_id, cause }) => ({ topic, topic_id, cause });

/** @type {import("../ui.js").Column<Group>[]} */
const COLUMNS = [
  { key: "topic", label: "Topic", sortable: true, wide: true },
  { key: "cause", label: "Cause", sortable: true, render: ({ cause }) => html`<${Badge} tone=${CAUSES.get(cause)?.[1]} title=${cause}>${CAUSES.get(cause)?.[0] ?? cause}<//>` },
  { key: "partitions", label: "Partitions", numeric: true },
  { key: "records", label: "Records", sortable: true, numeric: true },
  { key: "size", label: "Size", title: "Of all replicas", sortable: true, numeric: true, render: (group) => format.bytes(group.size_bytes) },
  { key: "time", label: "Removed", sortable: true, render: (group) => html`<${Time} ms=${group.time} relative />` },
  { key: "expires", label: "Expires", sortable: true, render: (group) => (group.expires_at === null ? "Never" : html`<${Time} ms=${group.expires_at} relative />`) },
];

export function TrashPage() {
  const [query] = useQuery();
  const table = useTableQuery({ key: "time", descending: true });
  /** @type {import("../api.js").Resource<Groups>} */
  const list = useApi("trash", { topic: query.topic, search: table.search, ...pageParams(table) }, { refreshMs: REFRESH_MS });
  const [restoring, setRestoring] = useState(/** @type {Selection | null} */ (null));
  const [purging, setPurging] = useState(/** @type {Partial<Selection> | null} */ (null));
  /** @param {Group} group */
  const actions = (group) => html`<span class="topic-config-actions">
    <${Button} small needs="change" onClick=${() => setRestoring(selectionOf(group))}>Restore<//>
    <${Button} small kind="danger" needs="change" onClick=${() => setPurging({ topic: group.topic, topic_id: group.topic_id })}>Purge<//>
  </span>`;
  const empty = html`<${Empty} icon="trash" title=${table.search ? "No topic matches the search" : "Nothing is in the trash"}>
    Deleted topics and records appear here until they expire, if you have the Describe permission for the topic.
  <//>`;
  const content = (/** @type {Groups} */ data) => html`<div class="stack">
    <${Notices} notices=${data.notices} />
    <${Card} flush>
      <${Toolbar}>
        ${query.topic
          ? html`<span>Only <${Text} value=${query.topic} mono /></span><a href=${href("/trash")}>Show all topics</a>`
          : html`<${SearchBox} label="Search topics" value=${table.search} onSearch=${table.onSearch} />`}
        <span class="spacer" />
        ${!table.search && html`<span class="muted">${format.plural(data.selected.records, "record")}, ${format.bytes(data.selected.size_bytes)} with replicas</span>`}
      <//>
      <${Table} label="Trash" rows=${data.items} columns=${[...COLUMNS, { key: "actions", label: "Actions", hideLabel: true, render: actions }]}
        rowKey=${(/** @type {Group} */ group) => `${group.topic} ${group.topic_id} ${group.cause}`} sort=${table.sort} onSort=${table.onSort}
        busy=${list.loading} empty=${empty} expand=${(/** @type {Group} */ group) => html`<${Entries} group=${group} onRestore=${setRestoring} />`} />
      <${Pager} page=${table.page} pageSize=${PAGE_SIZE} total=${data.total} onPage=${table.onPage} />
    <//>
  </div>`;
  // Beside a filtered list, the button would seem to purge only that list.
  const isAll = !query.topic && !table.search && !!list.data?.total;
  return html`<${PageHeader} title="Trash" description="Deleted topics and records that can still be restored. When disk space runs low, the oldest are erased before they expire.">
      ${isAll && html`<${Button} kind="danger" needs="change" onClick=${() => setPurging({})}>Purge all<//>`}
    <//>
    <${Load} resource=${list}>${content}<//>
    ${restoring && html`<${Restore} selection=${restoring} onRestored=${list.reload} onClose=${() => setRestoring(null)} />`}
    ${purging && html`<${Purge} selection=${purging} onPurged=${list.reload} onClose=${() => setPurging(null)} />`}`;
}

/** @param {{ group: Group, onRestore: (selection: Selection) => void }} props */
function Entries({ group, onRestore }) {
  const [page, setPage] = useState(1);
  /** @type {import("../api.js").Resource<import("./trash-actions.js").Listing<Entry>>} */
  const list = useApi("trash/entries", { ...selectionOf(group), offset: (page - 1) * ENTRIES_PAGE_SIZE, limit: ENTRIES_PAGE_SIZE });
  /** @param {Entry} entry */
  const restore = (entry) => html`<${Button} small needs="change" onClick=${() => onRestore({ topic: group.topic, topic_id: group.topic_id, entry_id: entry.id })}>Restore entry<//>`;
  /** @type {import("../ui.js").Column<Entry>[]} */
  const columns = [
    { key: "partition", label: "Partition", numeric: true },
    { key: "broker", label: "Broker", numeric: true, render: (entry) => (entry.is_remote ? "remote" : entry.broker) },
    { key: "start_offset", label: "Start offset", numeric: true },
    { key: "end_offset", label: "End offset", numeric: true },
    { key: "size", label: "Size", numeric: true, render: (entry) => format.bytes(entry.size_bytes) },
    { key: "time", label: "Removed", render: (entry) => html`<${Time} ms=${entry.time} />` },
    { key: "path", label: "Path", wide: true, render: (entry) => html`<${Text} value=${entry.path} mono truncate copy />` },
  ];
  if (!group.is_deleted_topic) columns.push({ key: "actions", label: "Actions", hideLabel: true, render: restore });
  return html`<div class="stack">
    <${KeyValues} items=${[
      ["Topic ID", html`<${Text} value=${group.topic_id} mono copy />`],
      ["Removed by", html`<${Text} value=${group.principal} />`],
      group.detail && ["Reason", html`<${Text} value=${group.detail} />`],
    ]} />
    <${Load} resource=${list}>${(/** @type {NonNullable<typeof list.data>} */ data) => html`<div>
      <${Table} label="Entries" rows=${data.items} columns=${columns} busy=${list.loading} empty="No reachable broker has an entry" />
      <${Pager} page=${page} pageSize=${ENTRIES_PAGE_SIZE} total=${data.total} onPage=${setPage} />
    </div>`}<//>
  </div>`;
}
