// The mirrors with their topics, lags and problems, and the actions that pause them or make their topics writable.

import {
  api, Badge, Button, Card, Confirm, Dialog, Empty, format, html, KeyValues, Load, LocalTable, Notice, PageHeader, sentence, Stat, Stats, Text, toast, useApi, useState,
} from "../ui.js";
import { TopicLink } from "./groups-shared.js";

/**
 * @typedef {{ state: string, lag_records: number | null, lag_ms: number | null, last_lag_records: number | null, contact_ms: number | null,
 *   open_transactions: number }} Progress
 * @typedef {Progress & { name: string, partitions: number }} Topic
 * @typedef {Progress & { name: string, source: string, groups: number, offsets_synced_ms: number | null, topics: Topic[],
 *   problems: { is_error: boolean, message: string, fix: string }[] }} Mirror
 * @typedef {"pause" | "resume" | "promote" | "failover"} Action
 * @typedef {{ mirror: string, action: Action, topic?: string }} Change
 */

/** @type {Record<string, import("../html.js").Tone>} */
const TONES = { failed: "bad", stalled: "warn", paused: "warn", comparing: "info", promoting: "info", mirroring: "ok" };

/** @type {Record<Action, { label: string, done: string, effect: string }>} */
const ACTIONS = {
  pause: { label: "Pause", done: "Paused", effect: "Copying stops, and the topics stay read-only. The source may delete records in the meantime." },
  resume: { label: "Resume", done: "Resumed", effect: "Copying continues, and reports of missed offsets are dismissed. No record is removed." },
  promote: {
    label: "Promote",
    done: "Promoted",
    effect: "Stop the source's producers and consumers first. If all records and group offsets are here, copying ends and the topics accept writes. You cannot undo this.",
  },
  failover: {
    label: "Fail over",
    done: "Failed over",
    effect: "Copying ends at once, and the topics accept writes. Records that are not copied yet stay behind. Start consumers with auto.offset.reset=earliest. You cannot undo this.",
  },
};

/** @param {Progress} it */
const isCopying = (it) => !["promoting", "promoted"].includes(it.state);

/** @param {Progress} it */
const stateBadge = (it) => html`<${Badge} tone=${TONES[it.state] ?? "neutral"}>${it.state}<//>`;

/** @param {Progress} it @param {string} known */
const lagText = (it, known) => (it.lag_records === null && isCopying(it) ? "Unknown" : known);

export function MirrorsPage() {
  /** @type {import("../ui.js").Resource<{ items: Mirror[] }>} */
  const list = useApi("mirrors", {}, { refreshMs: 5000 });
  const [change, setChange] = useState(/** @type {Change | null} */ (null));
  const selected = list.data?.items.find((it) => it.name === change?.mirror);
  return html`<${PageHeader} title="Mirrors" description="A mirror copies topics from another cluster, with their offsets. They are read-only until they are promoted." />
    <${Load} resource=${list}>${(/** @type {{ items: Mirror[] }} */ { items }) =>
      items.length === 0
        ? html`<${Card}><${Empty} icon="copy" title="No mirror exists">Create one with <span class="mono">kastle mirrors create</span>.<//><//>`
        : items.map((mirror) => html`<${MirrorCard} key=${mirror.name} mirror=${mirror} onChange=${setChange} />`)}
    <//>
    ${change && selected && html`<${ChangeDialog} mirror=${selected} change=${change} onChanged=${list.reload} onClose=${() => setChange(null)} />`}`;
}

/** @param {{ mirror: Mirror, onChange: (change: Change) => void }} props */
function MirrorCard({ mirror, onChange }) {
  /** @param {Action} action @param {string} [topic] */
  const button = (action, topic) =>
    html`<${Button} small kind=${action === "failover" && !topic ? "danger" : undefined} needs="change" onClick=${() => onChange({ mirror: mirror.name, action, topic })}>${ACTIONS[action].label}<//>`;
  /** @type {import("../ui.js").Column<Topic>[]} */
  const columns = [
    { key: "name", label: "Topic", sortable: true, wide: true, render: (it) => html`<${TopicLink} name=${it.name} />` },
    { key: "state", label: "State", sortable: true, render: stateBadge },
    { key: "partitions", label: "Partitions", numeric: true, sortable: true },
    { key: "lag_records", label: "Lag", numeric: true, sortable: true, render: (it) => lagText(it, format.count(it.lag_records)) },
    { key: "lag_ms", label: "Lag in time", numeric: true, sortable: true, render: (it) => format.duration(it.lag_ms) },
    { key: "actions", label: "Actions", hideLabel: true, render: (it) => isCopying(it) && html`<span class="nowrap">${button("promote", it.name)} ${button("failover", it.name)}</span>` },
  ];
  const has = (/** @type {string[]} */ ...states) => mirror.topics.some((it) => states.includes(it.state));
  const actions = html`${has("mirroring", "stalled") && button("pause")}${has("paused", "failed") && button("resume")}
    ${mirror.topics.some(isCopying) && html`${button("promote")}${button("failover")}`}`;
  return html`<${Card} title=${html`<${Text} value=${mirror.name} /> ${stateBadge(mirror)}`} description=${html`From <${Text} value=${mirror.source} truncate />`} actions=${actions}>
    <div class="stack">
      ${mirror.problems.map(
        (it) => html`<${Notice} tone=${it.is_error ? "bad" : "warn"}><p><${Text} value=${sentence(it.message)} /></p><p><${Text} value=${sentence(it.fix)} /></p><//>`,
      )}
      ${mirror.topics.some(isCopying) && html`<${Stats}>
        <${Stat} label="Lag" value=${lagText(mirror, format.plural(mirror.lag_records, "offset"))} hint=${mirror.contact_ms !== null && `Last contact ${format.ago(mirror.contact_ms)}`} />
        <${Stat} label="Lag in time" value=${format.duration(mirror.lag_ms)} />
        <${Stat} label="Synced groups" value=${format.count(mirror.groups)} hint=${offsetsText(mirror)} />
      <//>`}
      <${LocalTable} label=${`Topics of ${mirror.name}`} rows=${mirror.topics} rowKey="name" columns=${columns} pageSize=${20} search="Search topics" empty="No topic matches" />
    </div>
  <//>`;
}

/** @param {Mirror} mirror */
function offsetsText({ offsets_synced_ms }) {
  return offsets_synced_ms === null ? "Offsets may not have been synced" : `Offsets as of ${format.ago(offsets_synced_ms)}`;
}

/** @param {{ mirror: Mirror, change: Change, onChanged: () => void, onClose: () => void }} props */
function ChangeDialog({ mirror, change: { action, topic }, onChanged, onClose }) {
  const { label, done, effect } = ACTIONS[action];
  const subject = topic === undefined ? `mirror ${mirror.name}` : `topic ${topic}`;
  async function submit() {
    /** @type {{ warnings: string[] }} */
    const { warnings } = await api.post("mirrors/change", { name: mirror.name, action, topics: topic === undefined ? [] : [topic] });
    toast(`${done} ${subject}.`);
    warnings.forEach((warning) => toast(html`<${Text} value=${sentence(warning)} />`, "warn"));
    onChanged();
  }
  const { last_lag_records, contact_ms, open_transactions } = mirror.topics.find((it) => it.name === topic) ?? mirror;
  const isFailover = action === "failover";
  return html`<${isFailover ? Confirm : Dialog} title=${`${label} ${subject}`} name=${topic ?? mirror.name} submitLabel=${label} onSubmit=${submit} onClose=${onClose}>
    <p>${effect}</p>
    ${isFailover && html`<${KeyValues} items=${[
      ["Lag", last_lag_records === null ? "Unknown" : `${format.plural(last_lag_records, "offset")} at the last contact, ${format.ago(contact_ms)}`],
      ["Transactions to abort", format.count(open_transactions)],
      ["Groups", offsetsText(mirror)],
    ]} />`}
  <//>`;
}
