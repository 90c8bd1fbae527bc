// The overview of the cluster. Its parts load independently, so one that is slow or denied leaves the others.

import { api, Badge, Card, Empty, format, href, html, Load, Meter, Notice, Notices, PageHeader, Stat, Stats, Table, Text, useApi, useLoad, useSession } from "../ui.js";
import { BrokerTable, fullestDisk, samplesRefreshMs, useOverview } from "./brokers-table.js";
import { Charts, useWindow, WindowChoice } from "./overview-charts.js";
import { HealthCard } from "./overview-health.js";

export { BrokerPage, BrokersPage } from "./brokers.js";

/** @template R @typedef {import("../ui.js").Column<R>} Column */
/** @typedef {import("./overview-types.js").Overview} Overview */
/** @typedef {import("./overview-types.js").Activity} Activity */

/** @type {Record<string, [string, import("../ui.js").Tone]>} */
const VOTER_STATES = {
  leader: ["Active controller", "info"],
  in_sync: ["In sync", "ok"],
  lagging: ["Lagging", "warn"],
  unresponsive: ["Unresponsive", "bad"],
  disk_replaced: ["Disk replaced", "bad"],
};

export function OverviewPage() {
  const session = useSession();
  const overview = useOverview();
  const windowMs = useWindow();
  const hasCharts = overview.data?.can_describe_cluster;
  /** @type {import("../ui.js").Resource<import("./overview-types.js").Traffic>} */
  const traffic = useApi(hasCharts ? "overview/traffic" : null, { window_ms: windowMs }, { refreshMs: samplesRefreshMs });
  // The tiles reload with the charts, so that both show the same moment.
  /** @type {import("../ui.js").Resource<Activity>} */
  const activity = useLoad((signal) => api.get("overview/activity", {}, { signal }), [windowMs], { refreshMs: samplesRefreshMs });
  const description = html`Cluster <span class="mono">${session.cluster_id}</span>, as seen from node ${session.node_id}`;
  const content = (/** @type {Overview} */ data) => html`<${HealthCard} health=${data.health} />
    <${Notices} notices=${[...data.notices, ...(traffic.data?.notices ?? []), ...(activity.data?.notices ?? [])]} />
    ${data.migration && html`<${MigrationNotice} migration=${data.migration} />`}
    <${Tiles} overview=${data} activity=${activity.data} />
    ${hasCharts
      ? html`<${Charts} traffic=${traffic} windowMs=${windowMs} />`
      : html`<${Notice}>Charts, disks and the quorum need Describe on the cluster. This page covers the topics and groups that you may describe.<//>`}
    <${Card} title="Brokers" flush><${BrokerTable} overview=${data} traffic=${traffic.data} /><//>
    ${data.reassignment_count > 0 && html`<${Reassignments} overview=${data} />`}
    <${Load} resource=${activity}>${(/** @type {Activity} */ it) => html`<div class="grid-2"><${LaggingGroups} activity=${it} /><${BusiestTopics} activity=${it} /></div>`}<//>
    ${data.quorum && html`<${QuorumCard} quorum=${data.quorum} />`}`;
  return html`<${PageHeader} title="Overview" description=${description}>${hasCharts && html`<${WindowChoice} />`}<//>
    <${Load} resource=${overview}>${content}<//>`;
}

/** @param {{ overview: Overview, activity?: Activity }} props */
function Tiles({ overview: { brokers, counts, can_describe_cluster }, activity }) {
  const serving = brokers.filter((broker) => broker.state === "serving").length;
  const fullest = brokers.map((broker) => ({ broker, used: fullestDisk(broker) ?? -1 })).sort((a, b) => b.used - a.used)[0];
  const disk = fullest?.used >= 0 ? fullest : undefined;
  const rates = activity?.rates;
  const degraded = [
    counts?.offline_partitions && `${format.count(counts.offline_partitions)} offline`,
    counts?.under_replicated_partitions && `${format.count(counts.under_replicated_partitions)} under-replicated`,
  ].filter(Boolean);
  return html`<${Stats}>
    <${Stat} label="Brokers" value="${serving} of ${brokers.length}" hint="serving clients" tone=${serving < brokers.length ? "bad" : undefined} href=${href("/brokers")} />
    <${Stat} label="Topics" value=${format.count(counts?.topics)} hint=${counts?.is_complete === false ? "that you may describe" : "with internal topics"} href=${href("/topics")} />
    <${Stat}
      label="Partitions"
      value=${format.count(counts?.partitions)}
      hint=${degraded.join(", ") || (counts && "all in sync")}
      tone=${counts?.offline_partitions ? "bad" : degraded.length > 0 ? "warn" : undefined}
    />
    <${Stat} label="Produced" value=${format.byteRate(rates?.bytes_in)} hint=${rates && format.rate(rates.records_in, "records")} />
    <${Stat} label="Consumed" value=${format.byteRate(rates?.bytes_out)} hint=${activity && `${format.plural(activity.group_count, "group")} with offsets`} href=${href("/groups")} />
    ${can_describe_cluster &&
    html`<${Stat}
      label="Fullest disk"
      value=${format.percent(disk?.used)}
      hint=${disk && `on broker ${disk.broker.id}`}
      tone=${!disk || disk.used < 0.75 ? undefined : disk.used < 0.9 ? "warn" : "bad"}
      href=${disk && href("/broker", { id: disk.broker.id })}
    />`}
  <//>`;
}

/** @param {{ migration: import("./overview-types.js").Migration }} props */
function MigrationNotice({ migration: { source, phase, kafka_brokers: kafka, kastle_brokers: kastle } }) {
  if (source === "unknown") {
    return html`<${Notice} title="A migration or a rolling upgrade is in progress">
      The active controller runs Kafka or an earlier release of Kastle${kafka.length > 0 && `, as does broker ${kafka.join(", ")}`}. During a migration,${" "}
      <code>kastle migrate status</code> shows the next step and the way back.
    <//>`;
  }
  const store = source === "zookeeper" ? "ZooKeeper still stores" : "Kafka's controllers still store";
  const total = kafka.length + kastle.length;
  return html`<${Notice} title="Migration from Kafka in phase “${phase}”">
    <p>
      ${kafka.length > 0 ? `Kafka still runs on broker ${kafka.join(", ")}.` : "All brokers run Kastle."} ${store} the metadata.${" "}
      <code>kastle migrate status</code> shows the next step and the way back.
    </p>
    <${Meter} label="Brokers that run Kastle" value=${kastle.length} max=${total} tone="info" text="${kastle.length} of ${total} brokers" />
  <//>`;
}

/** @param {{ overview: Overview }} props */
function Reassignments({ overview: { reassignments, reassignment_count: count } }) {
  /** @type {Column<import("./overview-types.js").Reassignment>[]} */
  const columns = [
    { key: "topic", label: "Topic", render: (it) => html`<${Text} value=${it.topic} href=${href("/topic", { name: it.topic })} truncate />` },
    { key: "partition", label: "Partition", numeric: true },
    { key: "from", label: "From brokers", render: (it) => it.from.join(", ") },
    { key: "to", label: "To brokers", render: (it) => it.to.join(", ") },
    {
      key: "progress",
      label: "Copied",
      render: ({ topic, partition, copied_bytes: copied, total_bytes: total }) =>
        copied === null || total === null
          ? html`<span class="muted">Unknown until the leader and the new replicas respond</span>`
          : html`<${Meter} label="Progress of ${topic}-${partition}" value=${copied} max=${total} tone="info" text="${format.bytes(copied)} of ${format.bytes(total)}" />`,
    },
  ];
  const listed = count > reassignments.length ? `; the first ${reassignments.length} are listed` : "";
  return html`<${Card} title="Reassignments" description="${format.plural(count, "partition")} in progress${listed}" flush class="overview-long">
    <${Table} label="Reassignments" rows=${reassignments} columns=${columns} />
  <//>`;
}

/** @param {{ activity: Activity }} props */
function LaggingGroups({ activity: { groups, group_count: count, lagging_group_count: lagging, notices } }) {
  /** @type {Column<Activity["groups"][0]>[]} */
  const columns = [
    { key: "id", label: "Group", wide: true, render: ({ id }) => html`<${Text} value=${id} href=${href("/group", { id })} truncate />` },
    { key: "records", label: "Lag", numeric: true, render: ({ lag }) => format.count(lag.records) },
    { key: "seconds", label: "Oldest record", numeric: true, render: ({ lag }) => format.duration(lag.seconds === null ? null : lag.seconds * 1000) },
  ];
  const title = notices.length > 0 ? "No lag is known" : count > 0 ? "No group has lag" : "No group has committed offsets";
  return html`<${Card} title="Most consumer lag" description=${count > 0 ? `${format.count(lagging)} of ${format.plural(count, "group")} with lag` : "Of the committed offsets"} flush>
    <${Table} label="Groups with the most lag" rows=${groups} rowKey="id" columns=${columns} empty=${html`<${Empty} icon="groups" title=${title} />`} />
  <//>`;
}

/** @param {{ activity: Activity }} props */
function BusiestTopics({ activity: { topics, rates } }) {
  /** @type {Column<Activity["topics"][0]>[]} */
  const columns = [
    { key: "name", label: "Topic", wide: true, render: ({ name }) => html`<${Text} value=${name} href=${href("/topic", { name })} truncate />` },
    { key: "bytes_in", label: "Produced", numeric: true, render: (it) => format.byteRate(it.bytes_in) },
    { key: "bytes_out", label: "Consumed", numeric: true, render: (it) => format.byteRate(it.bytes_out) },
  ];
  return html`<${Card} title="Busiest topics" description="In the last 30 s" flush>
    <${Table} label="Busiest topics" rows=${topics} rowKey="name" columns=${columns} empty=${html`<${Empty} icon="activity" title=${rates ? "No traffic" : "No traffic is known"} />`} />
  <//>`;
}

/** @param {{ quorum: import("./overview-types.js").Quorum }} props */
function QuorumCard({ quorum: { voters, epoch } }) {
  /** @type {Column<import("./overview-types.js").Voter>[]} */
  const columns = [
    { key: "id", label: "Voter", render: ({ id }) => `Node ${id}` },
    { key: "state", label: "State", render: ({ state }) => html`<${Badge} tone=${VOTER_STATES[state][1]}>${VOTER_STATES[state][0]}<//>` },
    { key: "lag", label: "Lag in records", numeric: true },
    { key: "fetch", label: "Last contact", numeric: true, render: ({ last_fetch_ms_ago: ms }) => (ms === null ? "never" : ms < 2000 ? "now" : `${format.duration(ms)} ago`) },
  ];
  const spare = voters.filter(({ state }) => state === "leader" || state === "in_sync").length - Math.floor(voters.length / 2) - 1;
  const tolerance = spare > 0 ? `can lose ${format.plural(spare, "voter")}` : spare === 0 ? "cannot lose a voter" : "has lost its majority";
  return html`<${Card} title="Metadata quorum" description="Epoch ${epoch}; ${tolerance}" flush>
    <${Table} label="Voters" rows=${voters} rowKey="id" columns=${columns} />
  <//>`;
}
