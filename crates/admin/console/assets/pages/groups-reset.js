// The offset reset: a form, and then a preview whose offsets are committed unchanged.

import { api, Badge, Button, Confirm, Dialog, format, fromTimeInput, html, LocalTable, Notice, Segmented, Stat, Stats, Text, TextField, timeZoneName, toast, useState, visible } from "../ui.js";

/**
 * @typedef {{ topic: string, partition: number, old: string | null, new: string, start: string, end: string, skipped: number | null, repeated: number | null,
 *   adjustment: keyof typeof ADJUSTMENTS | null }} Change
 * @typedef {{ group: string, members: number, skipped: number, repeated: number, partitions: Change[] }} Preview
 * @typedef {{ topic: string, partitions: string }} Selection
 * @typedef {{ strategy: string, time: string, offset: string, shift: string, scope: string, selections: Selection[] }} Form
 */

const STRATEGIES = [
  { value: "earliest", label: "Earliest", hint: "Consume all records that the log still has." },
  { value: "latest", label: "Latest", hint: "Skip all records, and consume only new ones." },
  { value: "time", label: "Time", hint: "Continue at the first record at or after a time." },
  { value: "offset", label: "Offset", hint: "Continue at the same offset in each selected partition." },
  { value: "shift", label: "Shift", hint: "Move each committed offset by a number of records." },
];
const SCOPES = [{ value: "all", label: "All with a committed offset" }, { value: "chosen", label: "Choose" }];
const ADJUSTMENTS = { before_start: "Raised to log start", after_end: "Lowered to log end", no_record_since: "No later record: log end" };
/** The largest range of partitions, as the server limits a reset. */
const RANGE_MAX = 15_000;

/** @param {{ id: string, topics: string[], members?: number | null, onReset: () => void, onClose: () => void }} props */
export function ResetDialog({ id, topics, members, onReset, onClose }) {
  const selections = [{ topic: topics[0] ?? "", partitions: "" }];
  const [form, setForm] = useState(/** @type {Form} */ ({ strategy: "earliest", time: "", offset: "", shift: "", scope: topics.length > 0 ? "all" : "chosen", selections }));
  const [preview, setPreview] = useState(/** @type {Preview | null} */ (null));
  const change = (/** @type {Partial<Form>} */ changes) => setForm((old) => ({ ...old, ...changes }));
  async function load() {
    setPreview(await api.post("group/reset-preview", request(id, form)));
    return false;
  }
  if (preview) return html`<${PreviewDialog} preview=${preview} onBack=${() => setPreview(null)} onReset=${onReset} onClose=${onClose} />`;
  const hint = STRATEGIES.find(({ value }) => value === form.strategy)?.hint;
  return html`<${Dialog} title="Reset offsets" submitLabel="Preview" onSubmit=${load} onClose=${onClose}>
    <${MembersNotice} members=${members} />
    <${Segmented} label="New position" value=${form.strategy} options=${STRATEGIES} hint=${hint} onChange=${(/** @type {string} */ strategy) => change({ strategy })} />
    <${ValueField} key=${form.strategy} form=${form} change=${change} />
    <${Segmented} label="Partitions to reset" value=${form.scope} options=${SCOPES} onChange=${(/** @type {string} */ scope) => change({ scope })} />
    ${form.scope === "chosen" && html`<${Selections} selections=${form.selections} topics=${topics} change=${change} />`}
  <//>`;
}

/** @param {{ members?: number | null }} props */
function MembersNotice({ members }) {
  if (!members) return null;
  return html`<${Notice} tone="warn" title="The group has ${format.plural(members, "member")}">You can preview a reset, but all members must stop before you apply it.<//>`;
}

/** @param {{ form: Form, change: (changes: Partial<Form>) => void }} props */
function ValueField({ form, change }) {
  const set = (/** @type {string} */ value) => change({ [form.strategy]: value });
  if (form.strategy === "time") {
    const time = fromTimeInput(form.time);
    const hint = `In the time zone ${timeZoneName()}.${Number.isNaN(time.getTime()) ? "" : ` That is ${time.toISOString()}.`}`;
    return html`<${TextField} label="Date and time" type="datetime-local" step="1" required value=${form.time} hint=${hint} onChange=${set} />`;
  }
  if (form.strategy === "offset") return html`<${TextField} label="New offset" required inputmode="numeric" value=${form.offset} onChange=${set} />`;
  if (form.strategy !== "shift") return null;
  return html`<${TextField} label="Records" required value=${form.shift} hint="A positive number skips records, and a negative one consumes them again." onChange=${set} />`;
}

/** @param {{ selections: Selection[], topics: string[], change: (changes: Partial<Form>) => void }} props */
function Selections({ selections, topics, change }) {
  /** @param {Selection} selection @param {number} index */
  function row(selection, index) {
    const set = (/** @type {keyof Selection} */ key) => (/** @type {string} */ value) =>
      change({ selections: selections.map((it) => (it === selection ? { ...it, [key]: value } : it)) });
    const remove = () => change({ selections: selections.filter((it) => it !== selection) });
    return html`<div class="reset-selection">
      <${TextField} label="Topic" hideLabel=${index > 0} required value=${selection.topic} suggestions=${topics} onChange=${set("topic")} />
      <${TextField} label="Partitions" hideLabel=${index > 0} placeholder="All, or 0, 2-5" value=${selection.partitions} onChange=${set("partitions")} />
      <${Button} icon="trash" label="Remove the topic" disabled=${selections.length === 1} onClick=${remove} />
    </div>`;
  }
  const add = () => change({ selections: [...selections, { topic: topics.find((name) => selections.every((it) => it.topic !== name)) ?? "", partitions: "" }] });
  return html`${selections.map(row)}<div><${Button} small icon="plus" onClick=${add}>Add a topic<//></div>`;
}

/** Builds the request for a preview, or throws the reason why the form is invalid. @param {string} group @param {Form} form */
function request(group, form) {
  const { strategy } = form;
  const value = strategy === "time" ? fromTimeInput(form.time).getTime() : strategy === "offset" || strategy === "shift" ? integer(form[strategy]) : undefined;
  const topics = form.scope === "all" ? undefined : form.selections.map(({ topic, partitions }) => ({ topic: topic.trim(), partitions: partitionNumbers(partitions) }));
  return { group, strategy, value, topics };
}

/** Accepts the separators with which the page shows offsets, and keeps all 64 bits. @param {string} text */
function integer(text) {
  const trimmed = text.trim();
  if (!/^[+-]?(\d{1,18}|\d{1,3}(,\d{3}){1,5})$/.test(trimmed)) throw new Error(`“${trimmed}” is not a whole number`);
  return trimmed.replaceAll(",", "");
}

/** Parses "0, 2-5". An empty text selects all partitions. @param {string} text */
function partitionNumbers(text) {
  if (/^\s*(all)?\s*$/i.test(text)) return undefined;
  return text.replace(/\s*[-–]\s*/g, "-").split(/[\s,]+/).filter(Boolean).flatMap((part) => {
    const [, first, last = first] = /^(\d{1,9})(?:-(\d{1,9}))?$/.exec(part) ?? [];
    const length = Number(last) - Number(first) + 1;
    if (!(length > 0 && length <= RANGE_MAX)) throw new Error(`“${part}” is not a partition or a range such as 2-5`);
    return Array.from({ length }, (_, index) => Number(first) + index);
  });
}

/** @param {Change} change */
function effect({ old, skipped, repeated, adjustment, start, end }) {
  const text = skipped ? `Skips ${format.count(skipped)}` : repeated ? `Reads ${format.count(repeated)} again` : old === null ? "First offset" : "None";
  return html`<div class="row">
    <span class=${skipped ? "text-bad" : repeated ? undefined : "muted"}>${text}</span>
    ${adjustment && html`<${Badge} tone="warn" title="The log has the offsets ${start} to ${end}">${ADJUSTMENTS[adjustment]}<//>`}
  </div>`;
}

/** @type {import("../ui.js").Column<Change>[]} */
const COLUMNS = [
  { key: "topic", label: "Topic", render: (it) => html`<${Text} value=${it.topic} truncate />` },
  { key: "partition", label: "Partition", numeric: true },
  { key: "old", label: "Old offset", numeric: true },
  { key: "new", label: "New offset", numeric: true },
  { key: "effect", label: "Effect", wide: true, render: effect },
];

/** @param {{ preview: Preview, onBack: () => void, onReset: () => void, onClose: () => void }} props */
function PreviewDialog({ preview, onBack, onReset, onClose }) {
  const { group, members, skipped, repeated, partitions } = preview;
  const adjusted = partitions.filter((it) => it.adjustment).length;
  const uncounted = partitions.filter((it) => it.old === null).length;
  async function apply() {
    await api.post("group/reset", preview);
    toast(`Reset ${format.plural(partitions.length, "partition")} of ${visible(group)}.`);
    onReset();
  }
  return html`<${Confirm} wide title=${`Reset the offsets of ${group || "the group with the empty ID"}`} name=${members > 0 ? undefined : group}
    submitLabel="Reset offsets" submitDisabled=${members > 0} footer=${html`<${Button} icon="chevron-left" onClick=${onBack}>Back<//><span class="spacer" />`}
    onSubmit=${apply} onClose=${onClose}>
    <${MembersNotice} members=${members} />
    <${Stats}>
      <${Stat} label="Partitions" value=${format.count(partitions.length)} hint=${uncounted > 0 && `${format.count(uncounted)} without an old offset to count from`} />
      <${Stat} label="Records skipped" value=${format.count(skipped)} tone=${skipped > 0 ? "bad" : undefined} />
      <${Stat} label="Records read again" value=${format.count(repeated)} />
    <//>
    ${adjusted > 0 && html`<${Notice} tone="warn">The requested position is outside the log in ${format.plural(adjusted, "partition")}. The preview shows the nearest offset instead.<//>`}
    <div><${LocalTable} label="New offsets" rows=${partitions} columns=${COLUMNS} pageSize=${10} /></div>
  <//>`;
}
