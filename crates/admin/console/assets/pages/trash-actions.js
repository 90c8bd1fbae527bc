// The dialogs that restore and purge the trash, the offer to undo a deletion, and the estimate in its confirmation.

import { html, api, href, toast, useApi, useDebounced, useState, format, fromTimeInput } from "../ui.js";
import { Button, Checkbox, Confirm, Dialog, ErrorNotice, KeyValues, Loading, Notice, Notices, Text, TextField } from "../ui.js";

/**
 * @typedef {{ topic: string, topic_id: string | null, cause?: string, entry_id?: string, since?: number }} Selection
 * @typedef {{ entries: number, partitions: number, records: number, size_bytes: number }} Amount
 * @typedef {Amount & { topic: string, topic_id: string | null, cause: string, is_deleted_topic: boolean, time: number, expires_at: number | null,
 *   principal: string | null, detail: string }} Group
 * @typedef {{ target: string, is_deleted_topic: boolean, is_in_place: boolean, is_incomplete: boolean, partitions: number, offline_partitions: number,
 *   missing_partitions: number, records: number, size_bytes: number, warnings: string[] }} Plan
 * @typedef {{ records: number, is_complete: boolean, size_bytes: number | null, notes: string[], trash_retention_ms: number | null,
 *   is_restore_deferred?: boolean }} Removal
 */
/** @template T @typedef {{ items: T[], total: number, selected: Amount, notices: import("./topic-common.js").Notice[] }} Listing */

/** Brokers add their entries a moment after the deletion. @param {Listing<Group> | undefined} list */
const refreshOffer = (list) => (list?.selected.entries ? 60_000 : 2000);

/** Says what a change removes, and whether the trash keeps it. @param {{ removal: Removal }} props */
export function RemovalNotice({ removal: { records, is_complete, size_bytes, notes, trash_retention_ms, is_restore_deferred } }) {
  const counted = `up to ${format.plural(records, "record")}${size_bytes === null ? "" : ` (about ${format.bytes(size_bytes)})`}`;
  const amount = is_complete ? (records ? counted : "no records at present") : records ? `${counted}, and an unknown number of others` : "an unknown number of records";
  const trash = trash_retention_ms
    ? `The trash keeps what is removed for ${format.duration(trash_retention_ms)}, unless disk space runs low.`
    : is_restore_deferred ? "Without a Kastle controller, the console cannot undo this. The command kastle trash restore copies the records into a new topic. It cannot copy those in remote storage."
    : trash_retention_ms === 0 ? "No trash keeps what is removed, so this cannot be undone." : "It is unknown whether the trash keeps what is removed.";
  return html`<${Notice} tone="warn" title=${`Removes ${amount}`}>${[trash, ...notes].join(" ")}<//>`;
}

/** Offers to undo a deletion, once the trash has it. @param {{ selection: Selection, onRestored: () => void }} props */
export function RestoreOffer({ selection, onRestored }) {
  /** @type {import("../api.js").Resource<Listing<Group>>} */
  const list = useApi("trash", selection, { refreshMs: refreshOffer });
  const [isOpen, setOpen] = useState(false);
  const group = list.data?.items[0];
  if (!group) return null;
  const actions = html`<${Button} small needs="change" onClick=${() => setOpen(true)}>Restore<//>`;
  return html`<${Notice} tone="info" actions=${actions}>
      ${group.is_deleted_topic ? "The topic " : "The purged records of "}<${Text} value=${group.topic} mono />${group.is_deleted_topic ? " is" : " are"} in the <a href=${href("/trash", { topic: group.topic })}>trash</a>${group.expires_at !== null && ` until ${format.time(group.expires_at)}`}.
    <//>
    ${isOpen && html`<${Restore} selection=${selection} onRestored=${onRestored} onClose=${() => setOpen(false)} />`}`;
}

/** @param {{ selection: Selection, onRestored: () => void, onClose: () => void }} props */
export function Restore({ selection, onRestored, onClose }) {
  const [target, setTarget] = useState("");
  const [since, setSince] = useState("");
  const [allowsMissing, setAllowsMissing] = useState(false);
  const isTopic = selection.cause === "topic-deleted";
  const settled = useDebounced(target);
  const request = { ...selection, target: settled, allow_missing: allowsMissing, since: fromTimeInput(since).getTime() || selection.since };
  /** @type {import("../api.js").Resource<Plan>} */
  const preview = useApi("trash/restore", request);
  // Only the plan of the current fields can be confirmed.
  const plan = preview.loading || settled !== target ? undefined : preview.data;
  async function restore() {
    /** @type {Plan} */
    const done = await api.post("trash/restore", request);
    if (done.is_incomplete) toast(done.warnings.join(" "), "bad");
    else toast(html`Restored ${isTopic ? "the topic " : "the records to "}<${Text} value=${done.target} href=${href("/topic", { name: done.target })} />`);
    onRestored();
  }
  return html`<${Dialog} title=${`Restore ${isTopic ? "" : "records of "}${selection.topic}`} submitLabel="Restore" submitDisabled=${!plan} onSubmit=${restore} onClose=${onClose}>
    <${TextField} label="New name" mono value=${target} onChange=${setTarget}
      hint=${isTopic ? "Leave it empty to restore the topic under its old name." : "Leave it empty to restore the records in place, if they adjoin the log."} />
    ${!isTopic && !selection.entry_id && !selection.since &&
    html`<${TextField} label="Only if removed since" type="datetime-local" step="1" value=${since} onChange=${setSince} hint="Leave it empty for all records with this cause." />`}
    ${isTopic && (allowsMissing || preview.error?.code === "POLICY_VIOLATION") &&
    html`<${Checkbox} label="Allow missing partitions" hint="A partition of which no broker has a copy starts empty. One that lacks remote segments starts after them." checked=${allowsMissing} onChange=${setAllowsMissing} />`}
    <div aria-live="polite" class="stack">
      ${plan ? html`<${Preview} plan=${plan} />` : preview.error && !preview.loading ? html`<${ErrorNotice} error=${preview.error} />` : html`<${Loading} />`}
    </div>
  <//>`;
}

/** @param {{ plan: Plan }} props */
function Preview({ plan }) {
  const effect = plan.is_deleted_topic
    ? "The topic returns with its records at their offsets and its configs, and gets a new topic ID."
    : plan.is_in_place ? "The records return to the start of their partitions." : "The records go to a new topic with unlimited retention, at their original partitions and offsets.";
  return html`<p>${effect}</p>
    <${KeyValues} items=${[
      ["Restore to", html`<${Text} value=${plan.target} mono />`],
      ["Partitions", format.count(plan.partitions)],
      ["Records", format.count(plan.records)],
      ["Size", format.bytes(plan.size_bytes)],
      plan.offline_partitions > 0 && ["Offline until a broker returns", format.plural(plan.offline_partitions, "partition")],
      plan.missing_partitions > 0 && ["Empty", format.plural(plan.missing_partitions, "partition")],
    ]} />
    <${Notices} notices=${plan.warnings} />`;
}

/** Without a topic, it purges the whole trash. @param {{ selection: Partial<Selection>, onPurged: () => void, onClose: () => void }} props */
export function Purge({ selection, onPurged, onClose }) {
  /** @type {import("../api.js").Resource<Listing<Group>>} */
  const { data, error } = useApi("trash", { ...selection, limit: 0 });
  async function purge() {
    await api.delete("trash", selection.topic ? selection : { all: true });
    toast(selection.topic ? `Purged the trash of ${selection.topic}` : "Purged the trash");
    onPurged();
  }
  return html`<${Confirm} title=${selection.topic ? `Purge the trash of ${selection.topic}` : "Purge the whole trash"} name=${selection.topic ?? "all"}
    submitLabel="Purge" submitDisabled=${!data} onSubmit=${purge} onClose=${onClose}>
    ${data
      ? html`<${Notice} tone="warn" title=${`Erases ${format.plural(data.selected.records, "record")} (${format.bytes(data.selected.size_bytes)} with replicas)`}>
          This cannot be undone. It erases ${selection.topic ? "the topic's entries of every cause" : "the entries of every topic"}, also on brokers that are down when they return.
        <//><${Notices} notices=${data.notices} />`
      : error ? html`<${ErrorNotice} error=${error} />` : html`<${Loading} />`}
  <//>`;
}
