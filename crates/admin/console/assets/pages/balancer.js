// The balancer's plan: its totals, each broker's load before and after it, and its moves.

import { Badge, Card, Empty, format, html, Load, LocalTable, Notice, PageHeader, Select, sentence, Stat, Stats, Text, useApi, useQuery } from "../ui.js";
import { TopicLink } from "./groups-shared.js";

/**
 * @typedef {{ replicas: number, leaders: number, bytes: number, produce_rate: number, fetch_rate: number, disk_percent: number | null }} Usage
 * @typedef {{ id: number, rack: string | null, state: string, before: Usage, after: Usage }} Broker
 * @typedef {{ topic: string, partition: number, kind: string, from: number, to: number, directory: string | null, bytes: number,
 *   copied_bytes: number | null, reason: string }} Move
 * @typedef {{ mode: string, state: string, pause: string | null, running_moves: number, replica_moves: number, leader_moves: number,
 *   bytes: number, duration_ms: number, moves: Move[], brokers: Broker[], problems: { is_urgent: boolean, message: string, fix: string }[] }} Plan
 * @typedef {{ value: keyof Usage, label: string, text: (value: number | null) => string }} Measure
 */

/** @type {Record<string, import("../html.js").Tone>} */
const TONES = { balanced: "ok", planned: "info", moving: "info", paused: "warn", blocked: "bad" };

/** @type {Measure[]} */
const MEASURES = [
  { value: "bytes", label: "Stored bytes", text: format.bytes },
  { value: "replicas", label: "Replicas", text: format.count },
  { value: "leaders", label: "Leaders", text: format.count },
  { value: "produce_rate", label: "Produce traffic", text: format.byteRate },
  { value: "fetch_rate", label: "Fetch traffic", text: format.byteRate },
  { value: "disk_percent", label: "Fullest disk", text: (value) => format.percent(value === null ? null : value / 100) },
];

/** @type {import("../ui.js").Column<Move>[]} */
const COLUMNS = [
  { key: "topic", label: "Topic", sortable: true, render: (it) => html`<${TopicLink} name=${it.topic} />` },
  { key: "partition", label: "Partition", numeric: true },
  { key: "kind", label: "Moves", sortable: true },
  { key: "from", label: "From", numeric: true, sortable: true },
  { key: "to", label: "To", numeric: true, sortable: true, render: (it) => (it.from === it.to ? html`<${Text} value=${it.directory ?? ""} mono />` : it.to) },
  { key: "bytes", label: "Size", numeric: true, sortable: true, render: (it) => format.bytes(it.bytes) },
  { key: "copied_bytes", label: "Copied", numeric: true, render: (it) => format.bytes(it.copied_bytes) },
  { key: "reason", label: "Cause", wide: true, render: (it) => html`<${Text} value=${sentence(it.reason)} />` },
];

export function BalancerPage() {
  /** @type {import("../ui.js").Resource<Plan>} */
  const plan = useApi("balancer", {}, { refreshMs: 10_000 });
  const badges = plan.data && html`<${Badge} tone=${TONES[plan.data.state] ?? "neutral"}>${plan.data.state}<//>`;
  return html`<${PageHeader} title="Balancer" badges=${badges} description="The controller replaces lost replicas, keeps racks and disks in order, and evens out the load." />
    <${Load} resource=${plan}>${(/** @type {Plan} */ data) =>
      data.mode === "off"
        ? html`<${Card}><${Empty} icon="activity" title="The balancer is off">To see a plan, run <span class="mono">kastle balancer mode recommend</span>.<//><//>`
        : html`<${PlanView} plan=${data} />`}
    <//>`;
}

/** @param {{ plan: Plan }} props */
function PlanView({ plan }) {
  const planned = plan.replica_moves + plan.leader_moves;
  const isCut = plan.moves.length < planned + plan.running_moves;
  return html`<div class="stack">
    ${plan.state === "planned" && html`<${Notice}>Nothing moves in this mode. To run the plan, run <span class="mono">kastle balancer mode automatic</span>.<//>`}
    ${plan.state === "paused" && html`<${Notice} tone="warn" title="Paused"><${Text} value=${sentence(plan.pause ?? "")} /><//>`}
    ${plan.problems.map(
      (it) => html`<${Notice} tone=${it.is_urgent ? "bad" : "info"}><p><${Text} value=${sentence(it.message)} /></p><p><${Text} value=${sentence(it.fix)} /></p><//>`,
    )}
    <${Stats}>
      <${Stat} label="Mode" value=${plan.mode} />
      <${Stat} label="Planned moves" value=${format.count(planned)} hint=${`${format.count(plan.running_moves)} running`} />
      <${Stat} label="To copy" value=${format.bytes(plan.bytes)} hint=${format.plural(plan.replica_moves, "planned replica")} />
      <${Stat} label="Expected duration" value=${format.duration(plan.duration_ms)} />
    <//>
    <${BeforeAndAfter} brokers=${plan.brokers} />
    <${Card} title="Moves" description=${isCut && `The first ${format.count(plan.moves.length)}`} flush>
      <${LocalTable} label="Moves" rows=${plan.moves.map((it, id) => ({ ...it, id }))} rowKey="id" columns=${COLUMNS} pageSize=${20} empty="No move is planned" />
    <//>
  </div>`;
}

/** @param {{ brokers: Broker[] }} props */
function BeforeAndAfter({ brokers }) {
  const [query, setQuery] = useQuery();
  const measure = MEASURES.find((it) => it.value === query.load) ?? MEASURES[0];
  const values = (/** @type {Broker} */ it) => [it.before[measure.value], it.after[measure.value]];
  const max = Math.max(1, ...brokers.flatMap(values).map((value) => value ?? 0));
  const width = (/** @type {number | null} */ value) => ({ width: `${(100 * (value ?? 0)) / max}%` });
  const select = html`<${Select} label="Load" hideLabel value=${measure.value} options=${MEASURES} onChange=${(/** @type {string} */ load) => setQuery({ load })} />`;
  const key = html`<span class="balance-bar balance-key" /> Now <span class="balance-bar balance-key after" /> After the plan`;
  return html`<${Card} title="Before and after" description=${key} actions=${select}>
    <div class="balance">
      ${brokers.map((it) => {
        const [before, after] = values(it);
        return html`<span>Broker ${it.id} ${it.state !== "active" && html`<${Badge} tone="warn">${it.state}<//>`}</span>
          <div class="balance-bars" aria-hidden="true"><div class="balance-bar" style=${width(before)} /><div class="balance-bar after" style=${width(after)} /></div>
          <span class="nowrap">${measure.text(before)}${before !== after && ` → ${measure.text(after)}`}</span>`;
      })}
    </div>
  <//>`;
}
