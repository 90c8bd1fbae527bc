// The list of all groups.

import { Card, Empty, format, href, html, Load, Notices, PageHeader, Pager, SearchBox, Select, Table, Text, Toolbar, useApi, useQuery, useTableQuery } from "../ui.js";
import { lagRecords, lagTime, PAGE_SIZE, pageParams, StateBadge, TopicLink, typeName } from "./groups-shared.js";

export { GroupPage } from "./groups-detail.js";

/**
 * @typedef {{ id: string, type: string, protocol: string | null, state: string, members: number | null, topics: string[], topic_count: number | null,
 *   lag_records: number | null, is_lag_partial: boolean, lag_seconds: number | null }} GroupRow
 * @typedef {{ items: GroupRow[], total: number, states: Record<string, number>, notices: import("./groups-shared.js").Notice[] }} GroupList
 */

const TYPES = [{ value: "", label: "All types" }, "classic", "consumer", "share", "streams"];

/** @type {import("../ui.js").Column<GroupRow>[]} */
const COLUMNS = [
  { key: "id", label: "Group", sortable: true, render: ({ id }) => html`<${Text} value=${id} href=${href("/group", { id })} truncate />` },
  { key: "state", label: "State", sortable: true, render: ({ state }) => html`<${StateBadge} state=${state} />` },
  { key: "lag_records", label: "Lag", numeric: true, sortable: true, title: "Records after the committed offsets", render: lagRecords },
  { key: "lag_seconds", label: "Lag in time", numeric: true, sortable: true, title: "Age of the oldest unconsumed record at the last sample", render: lagTime },
  { key: "members", label: "Members", numeric: true, sortable: true },
  { key: "type", label: "Type", sortable: true, render: (group) => html`<${Text} value=${typeName(group)} truncate />` },
  { key: "topics", label: "Topics", sortable: true, wide: true, render: topicsCell },
];

/** @param {GroupRow} group */
function topicsCell({ topics, topic_count }) {
  if (topics.length === 0) return html`<span class="muted">${topic_count === 0 ? "None" : format.UNKNOWN}</span>`;
  const more = (topic_count ?? 0) - topics.length;
  return html`<div class="group-topics">
    ${topics.map((name) => html`<${TopicLink} name=${name} />`)}${more > 0 && html`<span class="muted nowrap">and ${format.count(more)} more</span>`}
  </div>`;
}

export function GroupsPage() {
  const [query, setQuery] = useQuery();
  const table = useTableQuery({ key: "lag_records", descending: true });
  /** @type {import("../ui.js").Resource<GroupList>} */
  const list = useApi("groups", { ...pageParams(table), type: query.type, state: query.state }, { refreshMs: 20_000 });
  const counts = { ...(query.state ? { [query.state]: 0 } : {}), ...list.data?.states };
  const states = Object.entries(counts).map(([value, count]) => ({ value, label: `${value} (${format.count(count)})` }));
  const total = Object.values(counts).reduce((sum, count) => sum + count, 0);
  const filter = (/** @type {string} */ key) => (/** @type {string} */ value) => setQuery({ [key]: value || null, page: null });
  /** @param {GroupList} data */
  const empty = (data) =>
    total > 0 || data.notices.length > 0
      ? "No group matches"
      : html`<${Empty} icon="groups" title="No groups">A group appears when a consumer joins it or commits an offset, if you may describe it.<//>`;
  return html`<${PageHeader} title="Groups" description=${total > 0 && format.plural(total, "group")} />
    <${Load} resource=${list}>${(/** @type {GroupList} */ data) => html`
      <${Notices} notices=${data.notices} />
      <${Card} flush>
        <${Toolbar}>
          <${SearchBox} label="Search groups" value=${table.search} onSearch=${table.onSearch} />
          <${Select} label="State" hideLabel value=${query.state ?? ""} options=${[{ value: "", label: "All states" }, ...states]} onChange=${filter("state")} />
          <${Select} label="Type" hideLabel value=${query.type ?? ""} options=${TYPES} onChange=${filter("type")} />
        <//>
        <${Table} label="Groups" rows=${data.items} rowKey="id" columns=${COLUMNS} sort=${table.sort} onSort=${table.onSort} busy=${list.loading} empty=${empty(data)} />
        <${Pager} page=${table.page} pageSize=${PAGE_SIZE} total=${data.total} onPage=${table.onPage} />
      <//>`}
    <//>`;
}
