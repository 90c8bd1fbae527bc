// The partitions of a topic, which the server sorts and pages.

import { html, href, useApi, useQuery, useTableQuery, format, Badge, Card, Checkbox, Empty, Load, Notices, Pager, Table, Toolbar } from "../ui.js";
import { PAGE_SIZE, pageParams, refreshMs } from "./topic-common.js";

/**
 * @typedef {object} Partition
 * @property {number} partition
 * @property {number | null} leader
 * @property {number[]} replicas
 * @property {number[]} isr
 * @property {number[]} offline_replicas
 * @property {string | null} start_offset
 * @property {string | null} end_offset
 * @property {string | null} local_start_offset
 * @property {string | null} remote_end_offset
 * @property {number | null} records
 * @property {number | null} size_bytes
 * @property {number | null} remote_size_bytes
 * @typedef {{ items: Partition[], total: number, notices: import("./topic-common.js").Notice[] }} PartitionList
 */

/** @param {{ topic: import("./topic-common.js").TopicDetails }} props */
export function Partitions({ topic }) {
  const [query, setQuery] = useQuery();
  const table = useTableQuery({ key: "partition", descending: false });
  const unhealthy = query.unhealthy === "true";
  const params = { name: topic.name, unhealthy, ...pageParams(table) };
  /** @type {import("../api.js").Resource<PartitionList>} */
  const list = useApi("topic/partitions", params, { refreshMs: refreshMs(topic.partitions) });
  return html`<${Load} resource=${list}>${(/** @type {PartitionList} */ data) => html`
    <${Notices} notices=${data.notices.filter((notice) => topic.notices.every((shown) => shown.message !== notice.message))} />
    <${Card} flush>
      <${Toolbar}>
        <${Checkbox} label="Only offline and under-replicated" checked=${unhealthy} onChange=${(/** @type {boolean} */ on) => setQuery({ unhealthy: on ? "true" : null, page: null })} />
      <//>
      <${Table} label="Partitions" rows=${data.items} columns=${columns(topic)} rowKey=${(/** @type {Partition} */ it) => it.partition}
        sort=${table.sort} onSort=${table.onSort} busy=${list.loading} empty=${html`<${Empty} title="All partitions are healthy" icon="check" />`} />
      <${Pager} page=${table.page} pageSize=${PAGE_SIZE} total=${data.total} onPage=${table.onPage} />
    <//>`}<//>`;
}

/** @param {import("./topic-common.js").TopicDetails} topic @returns {import("../ui.js").Column<Partition>[]} */
function columns(topic) {
  /** @param {"start_offset" | "end_offset" | "local_start_offset" | "remote_end_offset"} key @param {string} label */
  const offset = (key, label) => ({ key, label, numeric: true, render: (/** @type {Partition} */ it) => format.count(it[key]) });
  /** @param {Partition} it */
  const isrTone = (it) => (it.leader === null || it.isr.length < (topic.min_insync_replicas ?? 1) ? "text-bad" : "text-warn");
  return [
    { key: "partition", label: "Partition", sortable: true, render: (it) => html`<a href=${href("/topic/records", { name: topic.name, partitions: it.partition })}>${it.partition}</a>` },
    { key: "leader", label: "Leader", sortable: true, render: (it) => (it.leader === null ? html`<${Badge} tone="bad">No leader<//>` : html`<a href=${href("/broker", { id: it.leader })}>Broker ${it.leader}</a>`) },
    { key: "replicas", label: "Replicas", render: (it) => html`<${Replicas} partition=${it} />` },
    { key: "isr", label: "ISR", sortable: true, render: (it) => html`<span class=${`nowrap ${it.isr.length < it.replicas.length ? isrTone(it) : ""}`}>${it.isr.length} of ${it.replicas.length}</span>` },
    offset("start_offset", "Start offset"),
    ...(topic.is_tiered ? [offset("local_start_offset", "Local from"), offset("remote_end_offset", "Uploaded to")] : []),
    offset("end_offset", "End offset"),
    { key: "records", label: "Records", sortable: true, numeric: true, render: (it) => format.count(it.records) },
    { key: "size", label: topic.is_tiered ? "Local size" : "Size", sortable: true, numeric: true, render: (it) => format.bytes(it.size_bytes) },
    ...(topic.is_tiered ? [{ key: "remote", label: "Remote size", numeric: true, render: (/** @type {Partition} */ it) => format.bytes(it.remote_size_bytes) }] : []),
  ];
}

/** @param {{ partition: Partition }} props */
function Replicas({ partition }) {
  const replica = (/** @type {number} */ id) => {
    if (partition.offline_replicas.includes(id)) return html`<${Badge} tone="bad">${id} (offline)<//>`;
    if (!partition.isr.includes(id)) return html`<${Badge} tone="warn">${id} (out of sync)<//>`;
    return id === partition.leader ? html`<${Badge} tone="info" title="Leader">${id}<//>` : html`<${Badge}>${id}<//>`;
  };
  return html`<span class="topic-replicas">${partition.replicas.map(replica)}</span>`;
}
