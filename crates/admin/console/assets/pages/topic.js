// The page of one topic, with its overview and its consuming groups.

import { html, href, useApi, useQuery, useState, format } from "../ui.js";
import { Badge, Card, Empty, Fragment, KeyValues, Load, LocalTable, Notice, Notices, Stat, Stats, Text, TimeChart, sentence } from "../ui.js";
import { hasPolicy, recordCount, refreshMs, retention, tabHref } from "./topic-common.js";
import { Configs } from "./topic-configs.js";
import { LoadedTopicHeader, useTopic } from "./topic-header.js";
import { Partitions } from "./topic-partitions.js";

/**
 * @typedef {import("./topic-common.js").TopicDetails} TopicDetails
 * @typedef {import("./topic-common.js").Notice[]} NoticeList
 * @typedef {{ times: number[], bytes_in: (number | null)[], bytes_out: (number | null)[], records_in: (number | null)[], notices: NoticeList }} Traffic
 * @typedef {{ local_records: number | null, remote_records: number | null, pending_records: number | null, stalls: string[], notices: NoticeList }} Tiering
 * @typedef {{ id: string, type: string, state: string, members: number | null, lag_records: number | null, is_lag_partial: boolean, partitions: number }} Group
 */

const HOUR_MS = 3_600_000;
/** @type {Map<string, (props: { topic: TopicDetails, onChange: () => void }) => import("../ui.js").Children>} */
const TABS = new Map([
  ["overview", Overview],
  ["partitions", Partitions],
  ["groups", Groups],
  ["configs", Configs],
]);

export function TopicPage() {
  const [query] = useQuery();
  const name = query.name ?? "";
  const tab = query.tab && TABS.has(query.tab) ? query.tab : "overview";
  const resource = useTopic(name);
  // An action, or a new topic of the same name, loads the tab again.
  const [actions, setActions] = useState(0);
  return html`<${LoadedTopicHeader} name=${name} tab=${tab} resource=${resource} onChange=${() => setActions((count) => count + 1)} />
    <${Load} resource=${resource}>${(/** @type {TopicDetails} */ topic) => html`<${Fragment} key=${`${topic.id} ${actions}`}>
      <${Notices} notices=${topic.notices} />
      <${TABS.get(tab)} topic=${topic} onChange=${resource.reload} />
    <//>`}<//>`;
}

/** @param {{ topic: TopicDetails }} props */
function Overview({ topic }) {
  const [largest] = topic.groups;
  const items = [
    ["Partitions", html`<a href=${tabHref(topic.name, "partitions")}>${format.count(topic.partitions)}</a>`],
    ["Replication factor", topic.replication_factor],
    ["Minimum ISR", topic.min_insync_replicas],
    ["Cleanup policy", topic.cleanup_policy === "" ? "none" : topic.cleanup_policy],
    ["Retention", retention(topic)],
    ["Topic ID", html`<${Text} value=${topic.id} mono copy />`],
  ];
  return html`<${Problems} topic=${topic} />
    <${Stats}>
      <${Stat} label="Records" value=${recordCount(topic, format.count)} href=${tabHref(topic.name, "records")}
        hint=${hasPolicy(topic, "compact") ? "includes those that compaction removed" : undefined} />
      <${Stat} label=${topic.is_tiered ? "Local size" : "Size"} value=${format.bytes(topic.size_bytes)}
        hint=${topic.replicated_size_bytes !== null && `${format.bytes(topic.replicated_size_bytes)} with replicas`} />
      <${Stat} label="Produced" value=${format.byteRate(topic.bytes_in_per_second)} hint=${topic.records_in_per_second !== null && format.rate(topic.records_in_per_second, "records")} />
      <${Stat} label="Consumed" value=${format.byteRate(topic.bytes_out_per_second)} />
      <${Stat} label="Largest lag" value=${format.count(largest?.lag_records)} href=${tabHref(topic.name, "groups")}
        hint=${largest ? html`<${Text} value=${largest.id} truncate />` : topic.group_count === 0 && "no groups"} />
    <//>
    <${Charts} name=${topic.name} />
    <div class="grid-2">
      <${Card} title="Details"><${KeyValues} items=${items} /><//>
      ${topic.is_tiered ? html`<${TieredStorage} topic=${topic} />` : html`<${LargestLags} topic=${topic} />`}
    </div>`;
}

/** @param {{ topic: TopicDetails }} props */
function Problems({ topic }) {
  const link = html`<a href=${href("/topic", { name: topic.name, tab: "partitions", unhealthy: "true" })}>Show the partitions</a>`;
  /** @param {number | null} count @param {"bad" | "warn"} tone @param {string} state @param {string} effect */
  const problem = (count, tone, state, effect) =>
    !!count && html`<${Notice} tone=${tone} title=${`${format.plural(count, "partition is", "partitions are")} ${state}`}>${effect} ${link}<//>`;
  return html`${problem(topic.offline_partitions, "bad", "offline", "Clients cannot produce to or consume from a partition without a leader.")}
    ${problem(topic.under_min_isr_partitions, "bad", "below the minimum ISR", "Producers with acks=all fail until more replicas are in sync.") ||
    problem(topic.under_replicated_partitions, "warn", "under-replicated", "A replica is offline, or still catching up after a restart or reassignment.")}`;
}

/** @param {{ name: string }} props */
function Charts({ name }) {
  /** @type {import("../api.js").Resource<Traffic>} */
  const traffic = useApi("topic/traffic", { name }, { refreshMs: 30_000 });
  return html`<${Load} resource=${traffic}>${(/** @type {Traffic} */ data) => html`<div class="grid-2">
    <${Card} title="Throughput" description="Last hour">
      <${TimeChart} label="Throughput" unit="byteRate" spanMs=${HOUR_MS} times=${data.times}
        series=${[{ label: "Produced", values: data.bytes_in }, { label: "Consumed", values: data.bytes_out }]} />
    <//>
    <${Card} title="Records" description="Last hour">
      <${TimeChart} label="Records" unit="rate" spanMs=${HOUR_MS} times=${data.times} series=${[{ label: "Produced", values: data.records_in }]} />
    <//>
  </div>`}<//>`;
}

/** @param {{ topic: TopicDetails }} props */
function LargestLags({ topic }) {
  const items = topic.groups.map((group) => [html`<${Text} value=${group.id} href=${href("/group", { id: group.id })} />`, `${format.plural(group.lag_records, "record")} of lag`]);
  const all = !!topic.group_count && html`<a href=${tabHref(topic.name, "groups")}>Show ${format.plural(topic.group_count, "group")}</a>`;
  return html`<${Card} title="Groups with the most lag" actions=${all}>
    ${items.length ? html`<${KeyValues} items=${items} />` : html`<p class="muted">${topic.group_count === null ? "The groups are unknown." : "No group has committed offsets for this topic."}</p>`}
  <//>`;
}

/** @param {{ topic: TopicDetails }} props */
function TieredStorage({ topic }) {
  /** @type {import("../api.js").Resource<Tiering>} */
  const tiering = useApi("topic/tiering", { name: topic.name }, { refreshMs: refreshMs(topic.partitions) });
  /** @param {number | null} bytes @param {number | null} records */
  const tier = (bytes, records) => `${format.bytes(bytes)}, ${format.plural(records, "record")}`;
  return html`<${Card} title="Tiered storage" actions=${html`<a href=${tabHref(topic.name, "partitions")}>Show offsets</a>`}>
    <${Load} resource=${tiering}>${(/** @type {Tiering} */ data) => html`<div class="stack">
      ${data.stalls.length > 0 && html`<${Notice} tone="bad" title="Uploads are stalled">${data.stalls.map((stall) => html`<p>${sentence(stall)}</p>`)}<//>`}
      <${KeyValues} items=${[
        ["On brokers", tier(topic.size_bytes, data.local_records)],
        ["In remote storage", tier(topic.remote_size_bytes, data.remote_records)],
        ["Not uploaded yet", format.plural(data.pending_records, "record")],
      ]} />
    </div>`}<//>
  <//>`;
}

/** @type {import("../ui.js").Column<Group>[]} */
const GROUP_COLUMNS = [
  { key: "id", label: "Group", sortable: true, wide: true, render: (group) => html`<${Text} value=${group.id} href=${href("/group", { id: group.id })} />` },
  { key: "type", label: "Type", sortable: true },
  { key: "state", label: "State", sortable: true, render: (group) => html`<${Badge} tone=${/^stable$/i.test(group.state) ? "ok" : /^(empty|dead)$/i.test(group.state) ? "neutral" : "warn"}>${group.state}<//>` },
  { key: "members", label: "Members", sortable: true, numeric: true },
  { key: "partitions", label: "Partitions", sortable: true, numeric: true },
  { key: "lag_records", label: "Lag", sortable: true, numeric: true, render: (group) => `${group.is_lag_partial && group.lag_records !== null ? "≥ " : ""}${format.count(group.lag_records)}` },
];

/** @param {{ topic: TopicDetails }} props */
function Groups({ topic }) {
  /** @type {import("../api.js").Resource<{ groups: Group[], notices: NoticeList }>} */
  const list = useApi("groups/of-topic", { topic: topic.name }, { refreshMs: 30_000 });
  const empty = html`<${Empty} icon="groups" title="No groups consume this topic">Groups that you have the Describe permission for appear here.<//>`;
  return html`<${Load} resource=${list}>${(/** @type {NonNullable<typeof list.data>} */ data) => html`
    <${Notices} notices=${data.notices} />
    <${Card} flush>
      <${LocalTable} label="Groups" search="Search groups" rows=${data.groups} columns=${GROUP_COLUMNS} rowKey="id" defaultSort=${{ key: "lag_records", descending: true }} empty=${empty} />
    <//>`}<//>`;
}
