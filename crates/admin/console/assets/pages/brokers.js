// The list of the brokers, and one broker's charts, log directories, listeners and configs.

import { Badge, Button, Card, Checkbox, Empty, format, href, html, Load, LocalTable, Notice, Notices, PageHeader, sentence, Stat, Stats, Table, Tabs, Text, Time, useApi, useState } from "../ui.js";
import { BrokerBadges, BrokerTable, DiskMeter, fullestDisk, RETRY_MS, samplesRefreshMs, useOverview } from "./brokers-table.js";
import { Charts, useWindow, WindowChoice } from "./overview-charts.js";
import { Problems } from "./overview-health.js";

/** @template R @typedef {import("../ui.js").Column<R>} Column */
/** @typedef {import("./overview-types.js").Broker} Broker */
/** @typedef {import("./overview-types.js").BrokerConfig} BrokerConfig */
/** @typedef {import("./overview-types.js").BrokerDetails} BrokerDetails */
/** @typedef {import("./overview-types.js").Overview} Overview */
/** @typedef {import("../ui.js").Resource<import("./overview-types.js").Traffic>} TrafficResource */

/** The interval is long because a broker lists all its partitions or configs. */
const DETAILS_REFRESH_MS = 60_000;
/** @param {{ notices?: unknown[] } | undefined} data */
const detailsRefreshMs = (data) => (!data || data.notices?.length ? RETRY_MS : DETAILS_REFRESH_MS);
const RESTART_REFRESH_MS = 5000;
const TABS = { storage: "Log directories", charts: "Charts", listeners: "Listeners", configs: "Configs" };
/** @type {Record<string, string>} */
const SOURCES = { broker: "Set for this broker", cluster: "Set for all brokers", file: "Configuration file", default: "Default", unknown: "Unknown" };
/** @type {Record<string, string>} */
const ROLES = { clients: "Clients", inter_broker: "Clients and replication", controller: "Metadata quorum" };

export function BrokersPage() {
  const overview = useOverview();
  /** @type {TrafficResource} */
  const traffic = useApi(overview.data?.can_describe_cluster ? "overview/traffic" : null, { window_ms: 30_000 }, { refreshMs: samplesRefreshMs });
  const content = (/** @type {Overview} */ data) => html`<${Notices} notices=${[...data.notices, ...(traffic.data?.notices ?? [])]} />
    ${!data.can_describe_cluster && html`<${Notice}>Rates and disks need Describe on the cluster. The counts cover the topics that you may describe.<//>`}
    <${NodeProblems} overview=${data} />
    <${Card} flush><${BrokerTable} overview=${data} traffic=${traffic.data} isDetailed /><//>`;
  return html`<${PageHeader} title="Brokers" /><${Load} resource=${overview}>${content}<//>`;
}

/** @param {{ query: import("../ui.js").Query }} props */
export function BrokerPage({ query }) {
  const overview = useOverview();
  const broker = overview.data?.brokers.find(({ id }) => String(id) === query.id);
  const tab = Object.keys(TABS).find((id) => id === query.tab) ?? "storage";
  const windowMs = useWindow();
  const params = { broker: query.id, window_ms: tab === "charts" ? windowMs : 30_000 };
  /** @type {TrafficResource} */
  const traffic = useApi(broker && overview.data?.can_describe_cluster ? "overview/traffic" : null, params, { refreshMs: samplesRefreshMs });
  const tabs = Object.entries(TABS).map(([id, label]) => ({ id, label, href: href("/broker", { id: query.id, tab: id }) }));
  /** @param {Overview} data */
  function content(data) {
    if (!broker) return html`<${Card}><${Empty} icon="search" title="Not found">The cluster has no broker with this id.<//><//>`;
    const charts = html`<${Notices} notices=${traffic.data?.notices} /><${Charts} traffic=${traffic} windowMs=${windowMs} isBroker />`;
    return html`<${NodeProblems} overview=${data} id=${broker.id} />
      ${data.can_describe_cluster && broker.state !== "down" && html`<${RestartSafety} id=${broker.id} />`}
      <${BrokerTiles} broker=${broker} traffic=${traffic.data} />
      <${Tabs} current=${tab} tabs=${tabs} />
      ${!data.can_describe_cluster && tab !== "configs"
        ? html`<${Card}><${Empty} icon="lock" title="Access denied">This needs Describe on the cluster.<//><//>`
        : tab === "charts"
          ? charts
          : html`<${tab === "configs" ? Configs : Details} id=${broker.id} tab=${tab} />`}`;
  }
  const facts = [broker?.address, broker?.rack && `rack ${broker.rack}`, broker?.release].filter(Boolean).join(" · ");
  return html`<${PageHeader}
      title="Broker ${query.id ?? ""}"
      crumbs=${[{ label: "Brokers", href: href("/brokers") }]}
      badges=${broker && html`<${BrokerBadges} broker=${broker} overview=${overview.data} />`}
      description=${facts && html`<${Text} value=${facts} />`}
    >${broker && tab === "charts" && html`<${WindowChoice} />`}${broker && html`<${Button} icon="activity" href=${href("/logs", { id: broker.id })}>Recent log<//>`}<//>
    <${Load} resource=${overview}>${content}<//>`;
}

/** Shows the problems of one node, or of any. @param {{ overview: Overview, id?: number }} props */
function NodeProblems({ overview, id }) {
  const problems = overview.health?.problems.filter(({ nodes }) => (id === undefined ? nodes.length > 0 : nodes.includes(id))) ?? [];
  return problems.length > 0 && html`<section class="card health" aria-label="Problems"><${Problems} problems=${problems} /></section>`;
}

/** An earlier result is not shown after a failed check, because it may no longer be true. @param {{ id: number }} props */
function RestartSafety({ id }) {
  /** @type {import("../ui.js").Resource<{ is_safe: boolean, reason: string | null }>} */
  const { data, error } = useApi("broker/restart", { id }, { refreshMs: RESTART_REFRESH_MS });
  if (error) return html`<${Notice} tone="warn" title="Unknown whether a restart is safe">${sentence(error.message)}<//>`;
  if (!data) return html`<${Notice} title="Checking whether the broker can be stopped">This covers its partitions and the metadata quorum.<//>`;
  return data.is_safe
    ? html`<${Notice} tone="ok" title="Safe to restart">Its partitions and the metadata quorum stay available without it. Restart one node at a time.<//>`
    : html`<${Notice} tone="warn" title="Not safe to restart">${sentence(data.reason ?? "")}<//>`;
}

/** @param {{ broker: Broker, traffic?: import("./overview-types.js").Traffic }} props */
function BrokerTiles({ broker, traffic }) {
  const rates = traffic?.brokers[0];
  return html`<${Stats}>
    <${Stat} label="Leaders" value=${format.count(broker.leaders)} hint="of ${format.plural(broker.replicas, "replica")}" />
    <${Stat} label="Produced" value=${format.byteRate(rates?.bytes_in)} hint=${rates && format.rate(rates.records_in, "records")} />
    <${Stat} label="Consumed" value=${format.byteRate(rates?.bytes_out)} />
    <${Stat} label="Connections" value=${format.count(traffic?.connections.at(-1))} />
    <${Stat} label="Fullest disk" value=${format.percent(fullestDisk(broker))} />
  <//>`;
}

/** @param {{ id: number, tab: string }} props */
function Details({ id, tab }) {
  const details = useApi("broker", { id }, { refreshMs: detailsRefreshMs });
  const content = (/** @type {BrokerDetails} */ { log_dirs: dirs, listeners, integrity, notices }) => html`<${Notices} notices=${notices} />
    ${tab === "storage" && integrity && html`<${IntegrityTiles} integrity=${integrity} />`}
    ${tab === "storage" ? dirs?.map((dir) => html`<${LogDir} key=${dir.path} dir=${dir} broker=${id} />`) : (listeners || notices.length === 0) && html`<${Listeners} listeners=${listeners} />`}`;
  return html`<${Load} resource=${details}>${content}<//>`;
}

/** @param {{ integrity: import("./overview-types.js").Integrity }} props */
function IntegrityTiles({ integrity }) {
  const { scrub_age_ms: age, scrub_remaining_replicas: remaining } = integrity;
  const progress = remaining > 0 ? `running, ${format.plural(remaining, "replica")} left` : undefined;
  return html`<${Stats}>
    <${Stat} label="Damaged replicas" value=${format.count(integrity.damaged_replicas)} />
    <${Stat} label="Repairs" value=${format.count(integrity.repairs)} hint="since the broker started" />
    <${Stat} label="Last scrub" value=${age === null ? "None yet" : `${format.duration(age)} ago`} hint=${progress} />
  <//>`;
}

/** @param {{ dir: import("./overview-types.js").LogDir, broker: number }} props */
function LogDir({ dir, broker }) {
  /** @type {Column<import("./overview-types.js").Replica>[]} */
  const columns = [
    {
      key: "topic",
      label: "Largest partitions",
      wide: true,
      render: ({ topic, is_future }) => html`<${Text} value=${topic} href=${href("/topic", { name: topic })} truncate /> ${is_future && html`<${Badge}>Moving here<//>`}`,
    },
    { key: "partition", label: "Partition", numeric: true },
    { key: "size", label: "Size", numeric: true, render: (it) => format.bytes(it.size_bytes) },
    { key: "share", label: "Share of the logs", numeric: true, render: (it) => format.percent(it.size_bytes / (dir.size_bytes || 1)) },
  ];
  const sizes = `${format.bytes(dir.size_bytes)} in ${format.plural(dir.partition_count, "partition")}, on a disk of ${format.bytes(dir.total_bytes)}`;
  return html`<${Card} title=${html`<${Text} value=${dir.path} />`} description=${!dir.is_offline && sizes} actions=${html`<${DiskMeter} disk=${dir} broker=${broker} />`} flush>
    <${Table} label="Largest partitions in ${dir.path}" rows=${dir.largest} columns=${columns} empty=${dir.is_offline ? "The contents are unavailable" : "No partitions"} />
  <//>`;
}

/** @param {{ listeners: BrokerDetails["listeners"] }} props */
function Listeners({ listeners }) {
  if (!listeners) {
    return html`<${Card}><${Empty} icon="lock" title="Unavailable">This needs DescribeConfigs on the cluster, a console that shows details, and a broker that runs Kastle.<//><//>`;
  }
  /** @type {Column<import("./overview-types.js").Listener>[]} */
  const columns = [
    { key: "name", label: "Name" },
    { key: "address", label: "Advertised address", render: ({ address }) => html`<${Text} value=${address} mono copy />` },
    { key: "protocol", label: "Protocol" },
    { key: "role", label: "Used for", render: ({ role }) => ROLES[role] },
    { key: "certificate", label: "Certificate expires", render: ({ certificate_expires_at: ms }) => (ms === null ? format.UNKNOWN : html`<${Time} ms=${ms} />`) },
  ];
  return html`<${Card} flush><${Table} label="Listeners" rows=${listeners} columns=${columns} /><//>`;
}

/** @param {{ id: number }} props */
function Configs({ id }) {
  // A denied request is not repeated, because each one adds a line to the audit log.
  const [isDenied, setDenied] = useState(false);
  const resource = useApi("broker/configs", { id }, { refreshMs: isDenied ? null : detailsRefreshMs });
  if (resource.error?.status === 403 && !isDenied) setDenied(true);
  const [hidesDefaults, setHidesDefaults] = useState(false);
  /** @type {Column<BrokerConfig>[]} */
  const columns = [
    { key: "name", label: "Name", sortable: true, render: ({ name }) => html`<${Text} value=${name} mono />` },
    { key: "value", label: "Value", render: (it) => (it.is_sensitive ? html`<span class="muted">Hidden</span>` : html`<${Text} value=${it.value} mono />`) },
    { key: "source", label: "Source", sortable: true, render: ({ source }) => html`<${Badge} tone=${source === "default" ? "neutral" : "info"}>${SOURCES[source]}<//>` },
    { key: "mode", label: "Changes", render: (it) => html`<span class="muted nowrap">${it.is_read_only ? "With a restart" : "At run time"}</span>` },
  ];
  const toolbar = html`<${Checkbox} label="Hide defaults" checked=${hidesDefaults} onChange=${setHidesDefaults} />`;
  /** @param {{ configs: BrokerConfig[] }} data */
  function content({ configs }) {
    const isDefault = (/** @type {BrokerConfig} */ { source }) => Number(source === "default");
    const rows = configs.filter((it) => !hidesDefaults || !isDefault(it)).sort((a, b) => isDefault(a) - isDefault(b));
    return html`<${Card} flush><${LocalTable} label="Configs" rows=${rows} rowKey="name" columns=${columns} search="Search configs" toolbar=${toolbar} /><//>`;
  }
  return html`<${Load} resource=${resource}>${content}<//>`;
}
