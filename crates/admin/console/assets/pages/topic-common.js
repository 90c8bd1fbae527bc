// Types, formatters and small components that the topic pages share.

import { html, href, format, Badge } from "../ui.js";

/**
 * @typedef {object} Topic A row of the topic list. A value that is denied or unavailable is null.
 * @property {string} name
 * @property {string} id
 * @property {boolean} is_internal
 * @property {number} partitions
 * @property {number} replication_factor
 * @property {number} offline_partitions
 * @property {number} under_replicated_partitions
 * @property {number | null} size_bytes
 * @property {number | null} replicated_size_bytes
 * @property {number | null} remote_size_bytes
 * @property {number | null} records
 * @property {string | null} cleanup_policy
 * @property {string | null} retention_ms
 * @property {string | null} retention_bytes
 * @property {number | null} min_insync_replicas
 * @property {boolean | null} is_tiered
 * @property {boolean | null} is_protected
 * @property {number | null} records_in_per_second
 * @property {number | null} bytes_in_per_second
 * @property {number | null} bytes_out_per_second
 * @property {number | null} group_count
 * @property {{ id: string, lag_records: number | null }[]} groups
 */

/**
 * @typedef {{ code: string, message: string }} Notice
 * @typedef {object} TopicOnly
 * @property {number | null} under_min_isr_partitions
 * @property {{ alter: boolean, alter_configs: boolean, delete: boolean, describe_configs: boolean }} permissions
 * @property {Notice[]} notices
 * @typedef {Topic & TopicOnly} TopicDetails
 */

/** The partition count from which a page refreshes slowly, because each refresh reads all partitions. */
const MANY_PARTITIONS = 1_000;
/** Kafka's value for "never" in configs that have no -1. */
const LONG_MAX = "9223372036854775807";

/** @param {number | undefined} partitions */
export const refreshMs = (partitions) => ((partitions ?? 0) > MANY_PARTITIONS ? 60_000 : 10_000);

export const PAGE_SIZE = 50;

/** Returns the API's parameters for the state of a table. @param {ReturnType<typeof import("../ui.js").useTableQuery>} table */
export const pageParams = ({ sort, page }) => ({ sort: sort.key, order: sort.descending ? "desc" : "asc", offset: (page - 1) * PAGE_SIZE, limit: PAGE_SIZE });

/** @param {string} name @param {string} tab */
export const tabHref = (name, tab) =>
  tab === "records" ? href("/topic/records", { name }) : href("/topic", { name, tab: tab === "overview" ? null : tab });

/** @param {Topic} topic @param {"compact" | "delete"} policy */
export const hasPolicy = (topic, policy) => topic.cleanup_policy?.includes(policy) ?? false;

/**
 * Returns the meaning of a duration or size, or null if the config has no unit.
 * @param {string} key @param {string | null} value
 */
export function readable(key, value) {
  if (value === null || !/^-?\d+$/.test(value)) return null;
  if (value === LONG_MAX || (value === "-1" && key.includes("retention."))) return "unlimited";
  if (value === "-2" && key.startsWith("local.")) return `same as ${key.slice("local.".length)}`;
  if (Number(value) <= 0) return null;
  if (key.endsWith(".ms")) return format.duration(Number(value));
  return key.endsWith(".bytes") ? format.bytes(Number(value)) : null;
}

/** @param {Topic} topic */
export function retention(topic) {
  if (topic.cleanup_policy === null) return "–";
  if (!hasPolicy(topic, "delete")) return hasPolicy(topic, "compact") ? "Latest per key" : "Unlimited";
  const limits = [
    [topic.retention_ms, format.duration],
    [topic.retention_bytes, format.bytes],
  ];
  const texts = /** @type {[string | null, (value: number) => string][]} */ (limits)
    .filter(([value]) => value !== null && value !== LONG_MAX && Number(value) >= 0)
    .map(([value, show]) => show(Number(value)));
  return texts.join(" or ") || "Unlimited";
}

/**
 * Compaction leaves gaps between offsets, so a compacted topic has at most this many records.
 * @param {Topic} topic @param {(count: number | null) => string} show
 */
export const recordCount = (topic, show) => `${topic.records && hasPolicy(topic, "compact") ? "≤ " : ""}${show(topic.records)}`;

/** @param {{ topic: Topic & Partial<TopicOnly> }} props */
export function Health({ topic }) {
  if (topic.offline_partitions) return html`<${Badge} tone="bad">${format.count(topic.offline_partitions)} offline<//>`;
  if (topic.under_min_isr_partitions) return html`<${Badge} tone="bad">${format.count(topic.under_min_isr_partitions)} below minimum ISR<//>`;
  if (topic.under_replicated_partitions) return html`<${Badge} tone="warn">${format.count(topic.under_replicated_partitions)} under-replicated<//>`;
  return html`<${Badge} tone="ok">Healthy<//>`;
}

/**
 * Returns the reason why the user cannot perform an action, if there is one.
 * @param {boolean} isAllowed @param {string} operation
 */
export const missing = (isAllowed, operation) => (isAllowed ? undefined : `You need the ${operation} permission on this topic.`);
