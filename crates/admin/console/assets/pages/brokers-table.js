// The state of the cluster, and the table of its brokers, which the overview and the broker pages share.

import { Badge, format, href, html, LocalTable, Meter, Text, useApi } from "../ui.js";

/** @typedef {import("./overview-types.js").Broker} Broker */
/** @typedef {import("./overview-types.js").Disk} Disk */
/** @typedef {import("./overview-types.js").Overview} Overview */

const REFRESH_MS = 15_000;
/** The interval while a part is missing that will soon be there. */
export const RETRY_MS = 4000;

/** Returns the refresh interval of a response with samples. @param {any} data */
export function samplesRefreshMs(data) {
  return !data || data.notices.some((/** @type {{ message: string }} */ { message }) => message.includes("just started")) ? RETRY_MS : REFRESH_MS;
}

/** @type {Record<string, { label: string, tone: import("../ui.js").Tone, title: string }>} */
const STATES = {
  serving: { label: "Serving", tone: "ok", title: "The broker serves clients" },
  stopping: { label: "Stopping", tone: "warn", title: "The broker hands over its partitions before it stops" },
  fenced: { label: "Fenced", tone: "bad", title: "The controller has fenced the broker, so it leads no partition" },
  unresponsive: { label: "Unresponsive", tone: "bad", title: "The broker does not respond, but is not fenced" },
  down: { label: "Down", tone: "bad", title: "The broker is fenced and does not respond" },
};

/**
 * Loads the state of the cluster. Until every broker has responded or timed out, it has only one broker's metadata.
 * @returns {import("../ui.js").Resource<Overview>}
 */
export function useOverview() {
  const quick = useApi("overview", { probe: "false" });
  const probed = useApi("overview", {}, { refreshMs: REFRESH_MS });
  return probed.data || probed.error ? probed : { ...probed, data: quick.data };
}

/** Returns the used share of a disk, if it is known. @param {Disk} disk */
function used({ total_bytes: total, free_bytes: free }) {
  return total === null || free === null ? null : 1 - free / total;
}

/** Returns the used share of a broker's fullest disk, if it is known. @param {Broker} broker */
export function fullestDisk({ disks }) {
  const shares = (disks ?? []).map(used).filter((share) => share !== null);
  return shares.length > 0 ? Math.max(...shares) : null;
}

/** @param {{ broker: Broker, overview: Overview }} props */
export function BrokerBadges({ broker, overview }) {
  const { label, tone, title } = STATES[broker.state];
  return html`<span class="broker-badges">
    <${Badge} tone=${tone} title=${title}>${label}<//>
    ${broker.id === overview.controller_id && html`<${Badge} tone="info" title="The active controller">Controller<//>`}
  </span>`;
}

/** @param {{ disk: Disk, broker: number }} props */
export function DiskMeter({ disk, broker }) {
  const share = used(disk);
  if (disk.is_offline) return html`<${Badge} tone="bad" title=${disk.path}>Log directory offline<//>`;
  if (share === null) return format.UNKNOWN;
  return html`<div class="disk-meter" title=${disk.path}>
    <${Meter} label="Disk of ${disk.path} on broker ${broker}" value=${share} text="${format.percent(share)}, ${format.bytes(disk.free_bytes)} free" />
  </div>`;
}

/** @param {{ overview: Overview, traffic?: import("./overview-types.js").Traffic, isDetailed?: boolean }} props */
export function BrokerTable({ overview, traffic, isDetailed }) {
  const { brokers, can_describe_cluster: hasStatistics } = overview;
  const has = (/** @type {keyof Broker} */ field) => brokers.some((broker) => broker[field] !== null);
  /** @type {(key: "bytes_in" | "bytes_out", label: string) => import("../ui.js").Column<Broker>} */
  const rate = (key, label) => {
    const value = (/** @type {Broker} */ { id }) => traffic?.brokers.find((it) => it.id === id)?.[key];
    return { key, label, numeric: true, sortable: true, value, render: (broker) => format.byteRate(value(broker)) };
  };
  /** @type {(import("../ui.js").Column<Broker> | false | undefined)[]} */
  const columns = [
    {
      key: "id",
      label: "Broker",
      sortable: true,
      render: ({ id, address }) => html`<div class="broker-name">
        <${Text} value="Broker ${id}" href=${href("/broker", { id })} truncate />
        ${isDetailed && address && html`<span class="muted"><${Text} value=${address} mono truncate /></span>`}
      </div>`,
    },
    { key: "state", label: "State", sortable: true, render: (broker) => html`<${BrokerBadges} broker=${broker} overview=${overview} />` },
    has("rack") && { key: "rack", label: "Rack", sortable: true },
    isDetailed && has("release") && { key: "release", label: "Version", sortable: true, render: ({ release }) => html`<span title=${release}><${Text} value=${release?.split(" (")[0]} /></span>` },
    { key: "leaders", label: "Leaders", numeric: true, sortable: true },
    { key: "replicas", label: "Replicas", numeric: true, sortable: true },
    hasStatistics && rate("bytes_in", "Produced"),
    hasStatistics && rate("bytes_out", "Consumed"),
    hasStatistics && {
      key: "disks",
      label: "Disk use",
      sortable: true,
      value: fullestDisk,
      render: ({ id, disks }) => disks?.map((disk) => html`<${DiskMeter} disk=${disk} broker=${id} />`) ?? format.UNKNOWN,
    },
  ];
  return html`<${LocalTable} label="Brokers" rows=${brokers} rowKey="id" columns=${columns} defaultSort="id" pageSize=${isDetailed ? 100 : 12} />`;
}
