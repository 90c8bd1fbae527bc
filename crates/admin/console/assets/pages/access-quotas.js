// The list of quotas, and the dialogs that set and remove them.

import { api, Badge, Button, Card, Confirm, Dialog, Empty, format, html, Load, Pager, SearchBox, Select, Table, Text, TextField, toast, Toolbar, useApi, useState, useTableQuery } from "../ui.js";
import { PAGE_SIZE, pageParams, principalHref, REFRESH_MS } from "./access-common.js";

/** @typedef {Record<string, string | null>} Entity A `null` name is the default of its type. */
/** @typedef {{ entity: Entity, limits: Record<string, number> }} Quota */

/** @type {Record<string, string>} */
const ENTITY_TYPES = { user: "User", "client-id": "Client ID", ip: "IP address" };
const SCOPES = [
  { value: "user", label: "A user" },
  { value: "client-id", label: "A client ID" },
  { value: "user,client-id", label: "A client ID of a user" },
  { value: "ip", label: "An IP address" },
];
const BYTES_HINT = "Bytes per second, such as 10 MiB";
const LIMITS = [
  { key: "producer_byte_rate", label: "Produce rate", hint: BYTES_HINT, isBytes: true, show: format.byteRate },
  { key: "consumer_byte_rate", label: "Fetch rate", hint: BYTES_HINT, isBytes: true, show: format.byteRate },
  { key: "request_percentage", label: "Request time", hint: "Percent of one thread's time", show: (/** @type {number} */ value) => `${value} %` },
  { key: "controller_mutation_rate", label: "Partition changes", hint: "Partitions created or deleted per second", show: perSecond },
  { key: "connection_creation_rate", label: "New connections", hint: "Connections per second", isForIp: true, show: perSecond },
];
/** @type {Record<string, number>} */
const BYTE_UNITS = { "": 1, b: 1, kb: 1e3, mb: 1e6, gb: 1e9, kib: 2 ** 10, mib: 2 ** 20, gib: 2 ** 30 };

/** @param {number} value */
function perSecond(value) {
  return `${value}/s`;
}

export function QuotasTab() {
  const table = useTableQuery("entity");
  /** @type {import("../ui.js").Resource<{ items: Quota[], total: number }>} */
  const list = useApi("quotas", pageParams(table), { refreshMs: REFRESH_MS });
  const show = (/** @type {{ items: Quota[], total: number }} */ data) => html`<${QuotaTable} quotas=${data.items} total=${data.total} table=${table} onChange=${list.reload} />`;
  return html`<${Load} resource=${list}>${show}<//>`;
}

/** Shows a page of all quotas, or with `user`, those that can apply to it. @param {{ quotas: Quota[], user?: string, total?: number, table?: ReturnType<typeof useTableQuery>, onChange: () => void }} props */
export function QuotaTable({ quotas, user, total = 0, table, onChange }) {
  const [dialog, setDialog] = useState(/** @type {{ quota?: Quota, isRemoval?: boolean } | null} */ (null));
  const close = () => setDialog(null);
  /** @type {import("../ui.js").Column<Quota>[]} */
  const columns = [
    { key: "entity", label: "Applies to", wide: true, render: (quota) => html`<${EntityName} entity=${quota.entity} isLinked />` },
    ...LIMITS.filter((limit) => table || !limit.isForIp).map(({ key, label, show }) => ({
      key,
      label,
      title: key,
      numeric: true,
      render: (/** @type {Quota} */ { limits }) => (key in limits ? html`<span class="nowrap" title=${limits[key]}>${show(limits[key])}</span>` : html`<span class="muted nowrap">Not set</span>`),
    })),
    {
      key: "actions",
      label: "Actions",
      hideLabel: true,
      render: (quota) => html`<div class="row access-nowrap">
        <${Button} small kind="ghost" icon="edit" label="Edit quotas" needs="change" onClick=${() => setDialog({ quota })} />
        <${Button} small kind="ghost" icon="trash" label="Remove quotas" needs="change" onClick=${() => setDialog({ quota, isRemoval: true })} />
      </div>`,
    },
  ];
  const add = html`<${Button} kind=${table && "primary"} icon="plus" needs="change" onClick=${() => setDialog({})}>Set quotas<//>`;
  const empty = table?.search ? "No quota matches the search" : html`<${Empty} icon="activity" title="No quotas">A quota limits the throughput of a user, a client ID or an IP address on each broker.<//>`;
  const DialogKind = dialog?.isRemoval ? RemoveDialog : SetDialog;
  return html`<${Card} flush title=${!table && "Quotas"} description="Per broker. A default applies where the user has no quota of its own." actions=${!table && add}>
      ${table && html`<${Toolbar}><${SearchBox} label="Search quotas" value=${table.search} onSearch=${table.onSearch} /><span class="muted">Limits apply on each broker</span><span class="spacer" />${add}<//>`}
      <${Table} label="Quotas" rows=${quotas} rowKey=${(/** @type {Quota} */ quota) => JSON.stringify(quota.entity)} columns=${columns} empty=${empty} />
      ${table && html`<${Pager} page=${table.page} pageSize=${PAGE_SIZE} total=${total} onPage=${table.onPage} />`}
    <//>
    ${dialog && html`<${DialogKind} quota=${dialog.quota} user=${user} onDone=${onChange} onClose=${close} />`}`;
}

/** @param {{ entity: Entity, isLinked?: boolean }} props */
function EntityName({ entity, isLinked }) {
  const part = (/** @type {string} */ type) => {
    const name = entity[type];
    const link = isLinked && type === "user" ? principalHref(`User:${name}`) : undefined;
    return html`<span class="muted nowrap">${ENTITY_TYPES[type]}</span>${name === null ? html`<${Badge} tone="info">Default<//>` : html`<${Text} value=${name} href=${link} />`}`;
  };
  return html`<div class="row">${Object.keys(ENTITY_TYPES).filter((type) => type in entity).map(part)}</div>`;
}

/** Returns the number, `null` for an empty text, or `NaN`. @param {string} text @param {boolean} [isBytes] */
function parseLimit(text, isBytes) {
  if (text.trim() === "") return null;
  if (!isBytes) return Number(text) > 0 && Number.isFinite(Number(text)) ? Number(text) : NaN;
  const [, number, unit = ""] = /^(\d+(?:\.\d+)?)\s*((?:[kmg]i?)?b)?(?:\/s)?$/.exec(text.trim().toLowerCase()) ?? [];
  return Math.round(Number(number) * BYTE_UNITS[unit]) || NaN;
}

/** Sends only the limits that the user edited. @param {{ quota?: Quota, user?: string, onDone: () => void, onClose: () => void }} props */
function SetDialog({ quota, user = "", onDone, onClose }) {
  const [scope, setScope] = useState("user");
  const [names, setNames] = useState(/** @type {Record<string, string>} */ ({ user }));
  const [edits, setEdits] = useState(/** @type {Record<string, string>} */ ({}));
  const entity = quota?.entity ?? Object.fromEntries(scope.split(",").map((type) => [type, names[type] || null]));
  const shown = LIMITS.filter((limit) => Boolean(limit.isForIp) === "ip" in entity);
  const changes = shown.filter(({ key }) => key in edits).map(({ key, isBytes }) => /** @type {const} */ ([key, parseLimit(edits[key], isBytes)]));
  const limits = Object.fromEntries(changes.filter(([, value]) => quota || value !== null));
  async function submit() {
    await api.put("quotas", { entity, limits });
    toast("Saved the quotas.");
    onDone();
  }
  const nameField = (/** @type {string} */ type) =>
    html`<${TextField} key=${type} label=${ENTITY_TYPES[type]} placeholder="Default" hint="Leave it empty to set the default for all" value=${names[type] ?? ""} onChange=${(/** @type {string} */ name) => setNames({ ...names, [type]: name })} />`;
  const limitField = (/** @type {(typeof LIMITS)[number]} */ { key, label, hint }) =>
    html`<${TextField} key=${key} label=${label} hint=${hint} placeholder="Not set" error=${Number.isNaN(limits[key]) && `Enter a number above 0. ${hint}.`}
      value=${edits[key] ?? quota?.limits[key] ?? ""} onChange=${(/** @type {string} */ text) => setEdits({ ...edits, [key]: text })} />`;
  const values = Object.values(limits);
  const defaults = Object.keys(entity).filter((type) => entity[type] === null);
  const label = defaults.length > 0 ? "Save as default" : "Save";
  return html`<${Dialog} title=${quota ? "Edit quotas" : "Set quotas"} submitLabel=${label} submitDisabled=${values.length === 0 || values.some(Number.isNaN)} onSubmit=${submit} onClose=${onClose}>
    ${quota ? html`<${EntityName} entity=${entity} />` : html`<${Select} label="Applies to" options=${SCOPES} value=${scope} onChange=${setScope} />${scope.split(",").map(nameField)}`}
    <div class="grid-2">${shown.map(limitField)}</div>
  <//>`;
}

/** @param {{ quota: Quota, onDone: () => void, onClose: () => void }} props */
function RemoveDialog({ quota, onDone, onClose }) {
  async function submit() {
    await api.delete("quotas", undefined, { entity: quota.entity });
    toast("Removed the quotas.");
    onDone();
  }
  return html`<${Confirm} title="Remove these quotas?" submitLabel="Remove" onSubmit=${submit} onClose=${onClose}>
    <${EntityName} entity=${quota.entity} />
    <p>This removes ${Object.keys(quota.limits).join(", ")}. The clients get the next less specific quota, or no limit.</p>
  <//>`;
}
