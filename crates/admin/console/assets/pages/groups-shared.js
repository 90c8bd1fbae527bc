// Types and cells that the pages of groups and transactions share.

import { Badge, format, href, html, Text } from "../ui.js";

/** @typedef {{ code: string, message: string }} Notice */
/** @typedef {{ topic: string, partitions: number[] }} TopicPartitions */

export const PAGE_SIZE = 50;
/** The age of a record from which its group is late, as in the diagnosis. */
const LATE_SECONDS = 30;
/** The number of topics that a cell lists before the rest is folded. */
const TOPICS_SHOWN = 4;

/** @type {Record<string, import("../ui.js").Tone>} */
const STATE_TONES = { Stable: "ok", Empty: "neutral", Dead: "neutral" };

/** Converts the state of a table to the parameters of a list. @param {{ search: string, sort: import("../ui.js").Sort, page: number }} table */
export function pageParams({ search, sort, page }) {
  return { search: search || null, sort: sort.key, order: sort.descending ? "desc" : "asc", offset: (page - 1) * PAGE_SIZE, limit: PAGE_SIZE };
}

/** @param {{ state: string }} props */
export function StateBadge({ state }) {
  return html`<${Badge} tone=${STATE_TONES[state] ?? "warn"}>${state}<//>`;
}

/** Names the type of a group, with the protocol of one that does not consist of consumers. @param {{ type: string, protocol: string | null }} group */
export function typeName({ type, protocol }) {
  return protocol === null || protocol === "consumer" ? type : `${type} (${protocol || "offsets only"})`;
}

/** @param {{ lag_records: number | null, is_lag_partial?: boolean }} lag */
export function lagRecords({ lag_records, is_lag_partial }) {
  return `${is_lag_partial && lag_records !== null ? "≥ " : ""}${format.count(lag_records)}`;
}

/** @param {{ lag_seconds: number | null }} lag */
export function lagTime({ lag_seconds: seconds }) {
  if (seconds === null) return format.UNKNOWN;
  // Whole seconds are rounded down, as in the diagnosis.
  const ms = (seconds < 1 ? seconds : Math.floor(seconds)) * 1000;
  return html`<span class=${seconds >= LATE_SECONDS ? "nowrap text-warn" : "nowrap"}>${seconds === 0 ? "0 s" : format.duration(ms)}</span>`;
}

/** @param {{ name: string }} props */
export function TopicLink({ name }) {
  return html`<${Text} value=${name} href=${href("/topic", { name })} truncate />`;
}

/** Formats partition numbers, such as "0–3, 7". @param {number[]} numbers */
export function ranges(numbers) {
  /** @type {number[][]} */
  const runs = [];
  for (const number of [...numbers].sort((a, b) => a - b)) {
    const run = runs.at(-1);
    if (run && run.at(-1) === number - 1) run.push(number);
    else runs.push([number]);
  }
  return runs.map((run) => (run.length > 2 ? `${run[0]}–${run.at(-1)}` : run.join(", "))).join(", ");
}

/** @param {{ topics: TopicPartitions[] }} props */
export function PartitionList({ topics }) {
  if (topics.length === 0) return html`<span class="muted">None</span>`;
  const line = (/** @type {TopicPartitions} */ { topic, partitions }) => html`<div><${TopicLink} name=${topic} /> <span class="muted">${partitions.length === 1 ? "partition" : "partitions"} ${ranges(partitions)}</span></div>`;
  const rest = topics.slice(TOPICS_SHOWN);
  return html`${topics.slice(0, TOPICS_SHOWN).map(line)}
  ${rest.length > 0 && html`<details><summary class="muted">${format.plural(rest.length, "more topic")}</summary>${rest.map(line)}</details>`}`;
}
