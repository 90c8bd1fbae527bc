// The topic list, which the server searches, sorts and pages.

import { html, useApi, useQuery, useState, useTableQuery, href, format } from "../ui.js";
import { Badge, Button, Card, Checkbox, Empty, Load, Notices, PageHeader, Pager, SearchBox, Stat, Stats, Table, Text, Toolbar } from "../ui.js";
import { Health, PAGE_SIZE, hasPolicy, pageParams, recordCount, refreshMs, retention, tabHref } from "./topic-common.js";
import { CreateTopic } from "./topic-create.js";
import { RestoreOffer } from "./trash-actions.js";

export { TopicPage } from "./topic.js";

/**
 * @typedef {import("./topic-common.js").Topic} Topic
 * @typedef {object} TopicList
 * @property {Topic[]} items
 * @property {number} total
 * @property {{ topics: number, internal_topics: number, partitions: number, offline_partitions: number, under_replicated_partitions: number }} cluster
 * @property {import("./topic-common.js").Notice[]} notices
 */

/** @param {TopicList | undefined} list */
const refreshList = (list) => refreshMs(list?.cluster.partitions);

/** @type {import("../ui.js").Column<Topic>[]} */
const COLUMNS = [
  { key: "name", label: "Name", sortable: true, render: (topic) => html`<${Name} topic=${topic} />` },
  { key: "health", label: "Health", sortable: true, render: (topic) => html`<${Health} topic=${topic} />` },
  { key: "partitions", label: "Partitions", sortable: true, numeric: true, render: (topic) => format.count(topic.partitions) },
  { key: "replication_factor", label: "RF", title: "Replication factor", sortable: true, numeric: true, render: (topic) => topic.replication_factor },
  { key: "size", label: "Size", title: "Of one replica, on the brokers' disks", sortable: true, numeric: true, render: (topic) => format.bytes(topic.size_bytes) },
  { key: "records", label: "Records", sortable: true, numeric: true, render: (topic) => recordCount(topic, format.compact) },
  { key: "bytes_in", label: "In", sortable: true, numeric: true, render: (topic) => format.byteRate(topic.bytes_in_per_second) },
  { key: "bytes_out", label: "Out", sortable: true, numeric: true, render: (topic) => format.byteRate(topic.bytes_out_per_second) },
  { key: "retention", label: "Retention", sortable: true, render: (topic) => html`<${Retention} topic=${topic} />` },
  { key: "lag", label: "Groups, lag", sortable: true, numeric: true, render: (topic) => html`<${Groups} topic=${topic} />` },
];

export function TopicsPage() {
  const [query, setQuery] = useQuery();
  const table = useTableQuery({ key: "name", descending: false });
  const [isCreating, setCreating] = useState(false);
  const internal = query.internal === "true";
  const params = { search: table.search, internal, ...pageParams(table) };
  /** @type {import("../api.js").Resource<TopicList>} */
  const list = useApi("topics", params, { refreshMs: refreshList });
  // The topics with problems are the interesting ones.
  const onSort = (/** @type {import("../ui.js").Sort} */ sort) => table.onSort(sort.key === "health" && table.sort.key !== "health" ? { ...sort, descending: true } : sort);
  const deleted = query.deleted && query.deleted_id && { topic: query.deleted, topic_id: query.deleted_id, cause: "topic-deleted" };
  const restored = () => {
    setQuery({ deleted: null, deleted_id: null });
    list.reload();
  };

  const content = (/** @type {TopicList} */ data) => html`<div class="stack">
    <${Notices} notices=${data.notices} />
    <${Summary} cluster=${data.cluster} />
    <${Card} flush class="topic-list">
      <${Toolbar}>
        <${SearchBox} label="Search topics" value=${table.search} onSearch=${table.onSearch} />
        <${Checkbox} label="Show internal topics" checked=${internal} onChange=${(/** @type {boolean} */ on) => setQuery({ internal: on ? "true" : null, page: null })} />
      <//>
      <${Table} label="Topics" rows=${data.items} columns=${COLUMNS} rowKey=${(/** @type {Topic} */ topic) => topic.name}
        sort=${table.sort} onSort=${onSort} busy=${list.loading} empty=${html`<${NoTopics} search=${table.search} />`} />
      <${Pager} page=${table.page} pageSize=${PAGE_SIZE} total=${data.total} onPage=${table.onPage} />
    <//>
  </div>`;
  return html`<${PageHeader} title="Topics">
      <${Button} kind="primary" icon="plus" needs="change" onClick=${() => setCreating(true)}>Create topic<//>
    <//>
    ${deleted && html`<${RestoreOffer} selection=${deleted} onRestored=${restored} />`}
    <${Load} resource=${list}>${content}<//>
    ${isCreating && html`<${CreateTopic} onClose=${() => setCreating(false)} />`}`;
}

/** @param {{ cluster: TopicList["cluster"] }} props */
function Summary({ cluster }) {
  /** @param {string} label @param {number} count @param {string} tone */
  const problem = (label, count, tone) => html`<${Stat} label=${label} value=${format.count(count)} tone=${count ? tone : undefined}
    href=${count ? href("/topics", { sort: "health", order: "desc", internal: "true" }) : undefined} />`;
  return html`<${Stats}>
    <${Stat} label="Topics" value=${format.count(cluster.topics - cluster.internal_topics)}
      hint=${cluster.internal_topics ? `and ${format.count(cluster.internal_topics)} internal` : undefined} />
    <${Stat} label="Partitions" value=${format.count(cluster.partitions)} hint=${cluster.internal_topics ? "including internal topics" : undefined} />
    ${problem("Under-replicated partitions", cluster.under_replicated_partitions, "warn")}
    ${problem("Offline partitions", cluster.offline_partitions, "bad")}
  <//>`;
}

/** @param {{ topic: Topic }} props */
function Name({ topic }) {
  return html`<span class="topic-name">
    <${Text} value=${topic.name} href=${tabHref(topic.name, "overview")} />
    ${topic.is_internal && html`<${Badge}>internal<//>`}
  </span>`;
}

/** @param {{ topic: Topic }} props */
function Retention({ topic }) {
  const isCompacted = hasPolicy(topic, "compact");
  return html`<span class="topic-retention">
    ${(!isCompacted || hasPolicy(topic, "delete")) && html`<span class="nowrap">${retention(topic)}</span>`}
    ${isCompacted && html`<${Badge} tone="info" title=${`cleanup.policy=${topic.cleanup_policy}`}>compact<//>`}
    ${topic.is_tiered && html`<${Badge} tone="info">tiered<//>`}
  </span>`;
}

/** @param {{ topic: Topic }} props */
function Groups({ topic }) {
  if (!topic.group_count) return html`<span class="muted">${topic.group_count === null ? "–" : "None"}</span>`;
  const more = topic.group_count - topic.groups.length;
  return html`<div class="topic-groups">
    ${topic.groups.map((group) => html`<div>
      <${Text} value=${group.id} href=${href("/group", { id: group.id })} truncate />
      <${Badge} title=${`Lag: ${format.plural(group.lag_records, "record")}`}>${format.compact(group.lag_records)}<//>
    </div>`)}
    ${more > 0 && html`<a class="small" href=${tabHref(topic.name, "groups")}>${format.count(more)} more</a>`}
  </div>`;
}

/** @param {{ search: string }} props */
function NoTopics({ search }) {
  return search
    ? html`<${Empty} title="No topic matches the search" icon="search">Check the spelling, or show internal topics.<//>`
    : html`<${Empty} title="No topics">Topics that you have the Describe permission for appear here.<//>`;
}
