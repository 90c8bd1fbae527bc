// One group: the causes of its lag, its lag over time, its partitions, members and rebalances.

import {
  api, Badge, Button, Card, Confirm, Denied, Empty, format, href, html, Icon, Load, LocalTable, navigate, Notice, Notices, PageHeader, Pager, SearchBox, sentence, Stat, Stats, Table, Tabs,
  Text, TimeChart, Time, toast, Toolbar, unavailableReason, useApi, useQuery, useSession, useState, useTableQuery, visible,
} from "../ui.js";
import { ResetDialog } from "./groups-reset.js";
import { lagRecords, lagTime, PAGE_SIZE, pageParams, PartitionList, StateBadge, TopicLink, typeName } from "./groups-shared.js";

/**
 * @typedef {"error" | "warning" | "info" | "ok"} Severity
 * @typedef {{ kind: string, severity: Severity, message: string, advice: string | null }} Finding
 * @typedef {{ id: string, client_id: string, host: string, instance_id: string | null, assignment: import("./groups-shared.js").TopicPartitions[],
 *   lag_records: number | null, lag_seconds: number | null }} Member
 * @typedef {{ topic: string, partition: number, status: string, committed: string | null, start: string | null, end: string | null, stable: string | null,
 *   lag_records: number | null, lag_seconds: number | null, has_only_markers: boolean, owner_count: number | null,
 *   owner: { id: string, client_id: string, host: string } | null }} Partition
 * @typedef {{ time_ms: number, epoch: number, member_id: string, client_id: string, host: string, reason: string, advice: string | null }} Rebalance
 * @typedef {{ topic: string, records: (number | null)[], seconds: (number | null)[] }} LagSeries
 * @typedef {{ id: string, type: string, protocol: string | null, state: string, coordinator: number, assignor: string | null, member_count: number | null,
 *   topics: string[], partition_count: number, lag_records: number | null, is_lag_partial: boolean, lag_seconds: number | null, unreadable_topics: string[],
 *   diagnosis: { severity: Severity, summary: string, findings: Finding[] }, members: Member[] | null, partitions: { items: Partition[], total: number },
 *   rebalances: Rebalance[] | null, history: { times: number[], total: LagSeries, topics: LagSeries[] }, notices: import("./groups-shared.js").Notice[] }} Group
 */

const HOUR_MS = 3_600_000;
const TONES = { error: "bad", warning: "warn", info: "info", ok: "ok" };
/** The page that continues the investigation of a finding. @type {Record<string, [string, string] | undefined>} */
const FINDING_LINKS = { open_transaction: ["Show transactions", "/transactions"], offline: ["Show brokers", "/brokers"] };
/** @type {Record<string, [import("../ui.js").Tone, string] | undefined>} */
const STATUSES = {
  never_committed: ["neutral", "No commit"],
  before_start: ["bad", "Before log start"],
  after_end: ["warn", "Beyond log end"],
  offline: ["bad", "No leader"],
  unknown: ["neutral", "Unknown"],
};

export function GroupPage() {
  const [query] = useQuery();
  const table = useTableQuery("partition");
  const [isResetting, setResetting] = useState(false);
  const [isDeleting, setDeleting] = useState(false);
  const id = query.id ?? "";
  /** @type {import("../ui.js").Resource<Group>} */
  const resource = useApi("group", { id, ...pageParams(table) }, { refreshMs: 10_000 });
  const group = resource.data;
  const badges = group && html`<${StateBadge} state=${group.state} /><${Badge}>${visible(typeName(group))}<//>`;
  return html`<${PageHeader} title=${id} copy crumbs=${[{ label: "Groups", href: href("/groups") }]} badges=${badges}>
      <${Button} icon="history" href=${href("/history", { group: id })}>History<//>
      ${group && hasConsumers(group) && html`<${Button} icon="refresh" needs="change" onClick=${() => setResetting(true)}>Reset offsets<//>`}
      ${group && html`<${Button} kind="danger" needs="change" onClick=${() => setDeleting(true)}>Delete group<//>`}
    <//>
    <${Load} resource=${resource}>${(/** @type {Group} */ data) => html`
      <${Notices} notices=${data.notices} />
      <${Diagnosis} group=${data} />
      <${Summary} group=${data} />
      ${hasConsumers(data) && html`<${Charts} history=${data.history} />`}
      <${Sections} group=${data} table=${table} />`}
    <//>
    ${isResetting && html`<${ResetDialog} id=${id} topics=${group?.topics ?? []} members=${group?.member_count} onReset=${resource.reload} onClose=${() => setResetting(false)} />`}
    ${isDeleting && html`<${DeleteGroup} id=${id} members=${group?.member_count} onClose=${() => setDeleting(false)} />`}`;
}

/** @param {{ id: string, members?: number | null, onClose: () => void }} props */
function DeleteGroup({ id, members, onClose }) {
  async function remove() {
    await api.delete("group", { id });
    toast(`Deleted the group ${visible(id)}`);
    navigate("/groups");
  }
  return html`<${Confirm} title=${`Delete ${id}`} name=${id} submitLabel="Delete group" onSubmit=${remove} onClose=${onClose}>
    <p>This deletes the group with its committed offsets, and cannot be undone. Consumers that join it later start where their offset reset policy says, so they skip records or read them again.</p>
    ${!!members && html`<${Notice} tone="warn" title="The group has ${format.plural(members, "member")}">Stop them first. Only an empty group can be deleted.<//>`}
  <//>`;
}

/** @param {Group} group */
function hasConsumers({ protocol }) {
  return !protocol || protocol === "consumer";
}

/** This is not a live region, because its numbers change with every refresh. @param {{ group: Group }} props */
function Diagnosis({ group: { diagnosis } }) {
  /** @param {Finding} finding */
  const item = ({ kind, severity, message, advice }) => {
    const link = FINDING_LINKS[kind];
    return html`<li class="tone-${TONES[severity]}">
      <${Icon} name=${TONES[severity]} /><span class="sr-only">${severity}:</span>
      <div>
        <p>${visible(message)}</p>
        ${advice && html`<p class="muted">${advice} ${link && html`<a href=${href(link[1])}>${link[0]}</a>`}</p>`}
      </div>
    </li>`;
  };
  const isUnexplained = diagnosis.severity === "warning" && diagnosis.findings.every(({ severity }) => severity === "info");
  return html`<section class="card diagnosis tone-${TONES[diagnosis.severity]}" aria-label="Diagnosis">
    <h2>${visible(diagnosis.summary)}</h2>
    ${diagnosis.findings.length > 0 && html`<ul>${diagnosis.findings.map(item)}</ul>`}
    ${isUnexplained && html`<p class="muted">Keep this page open: within a minute, it reports any member whose offsets do not advance.</p>`}
  </section>`;
}

/** @param {{ group: Group }} props */
function Summary({ group }) {
  const sampled = group.lag_seconds === null && group.lag_records ? group.history.total.seconds.at(-1) || null : null;
  const timeHint = sampled ? "at the last sample" : group.unreadable_topics.length > 0 ? "only of topics that you may read" : "oldest unconsumed record";
  return html`<${Stats}>
    <${Stat} label="Lag" value=${lagRecords(group)} hint="records" />
    <${Stat} label="Lag in time" value=${lagTime({ lag_seconds: sampled ?? group.lag_seconds })} hint=${timeHint} />
    <${Stat} label="Members" value=${format.count(group.member_count)} hint=${group.assignor && `${visible(group.assignor)} assignor`} />
    <${Stat} label="Partitions" value=${format.count(group.partition_count)} hint=${`in ${format.plural(group.topics.length, "topic")}`} />
    <${Stat} label="Coordinator" value=${`Broker ${group.coordinator}`} href=${href("/broker", { id: group.coordinator })} />
  <//>`;
}

/** @param {{ history: Group["history"] }} props */
function Charts({ history: { times, total, topics } }) {
  const shown = topics.length > 1 ? [{ ...total, topic: "All topics" }, ...topics.slice(0, 5)] : [{ ...total, topic: topics[0]?.topic ?? "All topics" }];
  /** @param {string} label @param {"records" | "seconds"} key @param {string} unit */
  const chart = (label, key, unit) => html`<${Card} title=${label} description="Last hour">
    <${TimeChart} label=${label} times=${times} series=${shown.map((it) => ({ label: it.topic, values: it[key] }))} unit=${unit} spanMs=${HOUR_MS} height=${150} />
  <//>`;
  return html`<div class="grid-2">${chart("Lag in records", "records", "count")}${chart("Lag in time", "seconds", "seconds")}</div>`;
}

/** @param {{ group: Group, table: ReturnType<typeof useTableQuery> }} props */
function Sections({ group, table }) {
  const [query] = useQuery();
  const hidden = unavailableReason(useSession(), "details") ?? "The coordinator did not describe the group.";
  const tabs = [
    { id: "partitions", label: "Partitions", count: group.partition_count },
    { id: "members", label: "Members", count: group.member_count },
    { id: "rebalances", label: "Rebalances", count: group.rebalances?.length },
  ].map((tab) => ({ ...tab, href: href("/group", { id: group.id, tab: tab.id }) }));
  const current = tabs.find((tab) => tab.id === query.tab)?.id ?? (hasConsumers(group) ? "partitions" : "members");
  const content =
    current === "partitions"
      ? html`<${Partitions} group=${group} table=${table} />`
      : current === "members"
        ? group.members && html`<${Members} members=${group.members} />`
        : group.rebalances && html`<${Rebalances} rebalances=${group.rebalances} />`;
  return html`<${Tabs} label="Group sections" current=${current} tabs=${tabs} />
    <${Card} flush>${content ?? html`<${Denied} title="Not available">${sentence(hidden)}<//>`}<//>`;
}

/** @param {{ client_id: string, host: string }} client */
function clientCell({ client_id, host }) {
  return html`<${Text} value=${client_id} truncate /> <span class="muted nowrap">${visible(host.replace(/^\//, ""))}</span>`;
}

/** @param {Partition} partition */
function statusCell({ status, start, end, stable, has_only_markers }) {
  const [tone, label] = STATUSES[status] ?? [];
  return html`<div class="row">
    ${label && html`<${Badge} tone=${tone} title=${start !== null ? `The log starts at offset ${start}` : undefined}>${label}<//>`}
    ${stable !== null && stable !== end && html`<${Badge} tone="info" title="The last stable offset is ${stable}">Open transaction<//>`}
    ${has_only_markers && html`<${Badge} title="The lag consists of transaction markers">Only markers<//>`}
  </div>`;
}

/** @param {Partition} partition */
function ownerCell({ owner, owner_count: count }) {
  if (owner) return clientCell(owner);
  return html`<span class="muted">${count === null ? format.UNKNOWN : count === 0 ? "Unassigned" : format.plural(count, "member")}</span>`;
}

/** @param {{ group: Group, table: ReturnType<typeof useTableQuery> }} props */
function Partitions({ group, table }) {
  /** @param {Partition} it */
  const committed = (it) =>
    it.committed !== null && it.status === "in_range" && it.lag_records && !it.has_only_markers
      ? html`<a href=${href("/topic/records", { name: it.topic, partitions: it.partition, from: "offset", offset: it.committed })} title="Show the records from this offset">${format.count(it.committed)}</a>`
      : format.count(it.committed);
  /** @type {import("../ui.js").Column<Partition>[]} */
  const columns = [
    { key: "partition", label: "Topic", sortable: true, render: (it) => html`<${TopicLink} name=${it.topic} />` },
    { key: "index", label: "Partition", numeric: true, value: (it) => it.partition },
    { key: "lag_records", label: "Lag", numeric: true, sortable: true },
    { key: "lag_seconds", label: "Lag in time", numeric: true, sortable: true, render: lagTime },
    { key: "committed", label: group.type === "share" ? "Start offset" : "Committed", numeric: true, render: committed },
    { key: "end", label: "Log end", numeric: true },
    { key: "owner", label: "Owner", sortable: true, render: ownerCell },
    { key: "status", label: "Notes", wide: true, render: statusCell },
  ];
  const { items, total } = group.partitions;
  const key = (/** @type {Partition} */ it) => `${it.topic}-${it.partition}`;
  return html`<${Toolbar}><${SearchBox} label="Search topics and owners" value=${table.search} onSearch=${table.onSearch} /><//>
    <${Table} label="Partitions" rows=${items} rowKey=${key} columns=${columns} sort=${table.sort} onSort=${table.onSort}
      empty=${group.partition_count > 0 ? "No partition matches" : "No committed offsets or assigned partitions"} />
    <${Pager} page=${table.page} pageSize=${PAGE_SIZE} total=${total} onPage=${table.onPage} />`;
}

/** @param {{ members: Member[] }} props */
function Members({ members }) {
  /** @type {(import("../ui.js").Column<Member> | false)[]} */
  const columns = [
    { key: "client_id", label: "Client ID", sortable: true, render: (it) => html`<${Text} value=${it.client_id} truncate />` },
    { key: "host", label: "Host", sortable: true, render: (it) => html`<span class="nowrap">${visible(it.host.replace(/^\//, ""))}</span>` },
    members.some((it) => it.instance_id !== null) && { key: "instance_id", label: "Instance ID", sortable: true, render: (it) => html`<${Text} value=${it.instance_id} truncate />` },
    { key: "lag_records", label: "Lag", numeric: true, sortable: true },
    { key: "lag_seconds", label: "Lag in time", numeric: true, sortable: true, render: lagTime },
    { key: "assignment", label: "Assigned partitions", value: (it) => it.assignment.map(({ topic }) => topic).join(" "), render: (it) => html`<${PartitionList} topics=${it.assignment} />` },
    { key: "id", label: "Member ID", wide: true, render: (it) => html`<${Text} value=${it.id} mono truncate />` },
  ];
  return html`<${LocalTable} label="Members" rows=${members} rowKey="id" columns=${columns} search="Search members" defaultSort="client_id" empty="The group has no members" />`;
}

/** @param {{ rebalances: Rebalance[] }} props */
function Rebalances({ rebalances }) {
  /** @type {import("../ui.js").Column<Rebalance>[]} */
  const columns = [
    { key: "time_ms", label: "Time", render: (it) => html`<${Time} ms=${it.time_ms} />` },
    { key: "reason", label: "Cause", wide: true, render: (it) => html`${sentence(it.reason)}${it.advice && html`<div class="muted small">${sentence(it.advice)}</div>`}` },
    { key: "member", label: "Member", render: (it) => (it.host ? clientCell(it) : html`<${Text} value=${it.member_id || null} mono truncate />`) },
    { key: "epoch", label: "After epoch", numeric: true },
  ];
  const empty = html`<${Empty} title="No rebalance is recorded">A coordinator keeps the last 16 rebalances until it restarts or the group moves to another broker.<//>`;
  return html`<${Table} label="Rebalances" rows=${rebalances} columns=${columns} empty=${empty} />`;
}
