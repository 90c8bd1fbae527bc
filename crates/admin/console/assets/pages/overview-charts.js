// The charts of the cluster or of one broker, and the choice of their time range.

import { Card, html, Load, Segmented, TimeChart, useQuery } from "../ui.js";

/** @typedef {import("./overview-types.js").Traffic} Traffic */
/** @typedef {{ title: string, description: string, unit: string, series: Partial<Record<import("./overview-types.js").SeriesName, string>> }} Chart */

const MINUTES = ["5", "15", "60"];

/** @type {Chart[]} */
const CHARTS = [
  { title: "Throughput", description: "Without replication", unit: "byteRate", series: { bytes_in: "Produced", bytes_out: "Consumed" } },
  { title: "Records and requests", description: "Per second", unit: "rate", series: { records_in: "Records produced", requests: "Requests" } },
  { title: "Produce latency", description: "With the wait for replicas", unit: "ms", series: { produce_p50_ms: "Median", produce_p99_ms: "99th percentile" } },
  { title: "Fetch latency", description: "Without the wait for new records", unit: "ms", series: { fetch_p50_ms: "Median", fetch_p99_ms: "99th percentile" } },
];
/** @type {Chart[]} */
const BROKER_CHARTS = [
  { title: "Connections", description: "Of clients and other nodes", unit: "count", series: { connections: "Open" } },
  { title: "Disk use", description: "Of the fullest log directory", unit: "percent", series: { disk_used: "Used" } },
];

/** Returns the time range that the URL selects, in milliseconds. */
export function useWindow() {
  const [{ minutes }] = useQuery();
  return (MINUTES.find((it) => it === minutes) ? Number(minutes) : 60) * 60_000;
}

export function WindowChoice() {
  const [, setQuery] = useQuery();
  const options = MINUTES.map((value) => ({ value, label: value === "60" ? "1 hour" : `${value} min` }));
  const change = (/** @type {string} */ minutes) => setQuery({ minutes: minutes === "60" ? null : minutes });
  return html`<${Segmented} label="Time range" hideLabel options=${options} value=${useWindow() / 60_000} onChange=${change} />`;
}

/** @param {{ traffic: import("../ui.js").Resource<Traffic>, windowMs: number, isBroker?: boolean }} props */
export function Charts({ traffic, windowMs, isBroker }) {
  /** @param {Traffic | undefined} data */
  const charts = (data) => html`<div class="grid-2">
    ${[...CHARTS, ...(isBroker ? BROKER_CHARTS : [])].map(({ title, description, unit, series }) => {
      const lines = Object.entries(series).map(([name, label]) => ({ label, values: data?.[/** @type {keyof Chart["series"]} */ (name)] ?? [] }));
      return html`<${Card} key=${title} title=${title} description=${description}>
        <${TimeChart} label=${title} times=${data?.times ?? []} series=${lines} unit=${unit} spanMs=${windowMs} height=${160} />
      <//>`;
    })}
  </div>`;
  // Empty charts hold the place of the loading ones, so that the rest of the page does not jump.
  return traffic.error ? html`<${Load} resource=${traffic}>${charts}<//>` : charts(traffic.data);
}
