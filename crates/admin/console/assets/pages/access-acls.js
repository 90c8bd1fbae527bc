// The list of ACLs, and the dialogs that add and remove them. Each dialog shows the node's warnings before the change.

import { api, Button, Card, Checkbox, Confirm, Dialog, Empty, ErrorNotice, format, html, KeyValues, Load, Loading, Notice, Notices, Pager, SearchBox, Segmented, Select, Table, Text, TextField, toast, Toolbar, useApi, useLoad, useQuery, useState, useTableQuery, visible } from "../ui.js";
import { ACL_COLUMNS, AclResource, CLUSTER_NAME, NoAuthorizer, PAGE_SIZE, pageParams, Permission, REFRESH_MS, RESOURCE_OPTIONS, RESOURCE_TYPES } from "./access-common.js";

/** @typedef {import("./access-common.js").Acl} Acl */
/** @typedef {{ has_authorizer: boolean, is_open_by_default: boolean | null, items: Acl[], total: number }} AclPage */
/** @typedef {{ acls: Acl[], warnings: { code: string, message: string }[] }} Preview */
/** @typedef {{ name: string, pattern: string }} Pattern */
/** @typedef {{ principal: string, host: string, preset: string, permission: string, type: string, operations: string[], main: Pattern, group: Pattern, transaction: Pattern }} Form */

const PRESETS = [{ value: "producer", label: "Producer" }, { value: "consumer", label: "Consumer" }, { value: "custom", label: "Custom" }];
const PATTERNS = [{ value: "Literal", label: "Exact name" }, { value: "Prefixed", label: "Prefix" }];
const NO_NAME = { name: "", pattern: "Literal" };

/** Lists all ACLs, or those that apply to one principal. @param {{ principal?: string, onChange?: () => void }} props */
export function AclList({ principal, onChange }) {
  const [query, setQuery] = useQuery();
  const table = useTableQuery("principal");
  /** @type {import("../ui.js").Resource<AclPage>} */
  const list = useApi("acls", { ...pageParams(table), principal, resource_type: query.type }, { refreshMs: REFRESH_MS });
  const [adding, setAdding] = useState(false);
  const [removing, setRemoving] = useState(/** @type {Acl | null} */ (null));
  function changed() {
    list.reload();
    onChange?.();
  }
  const remove = (/** @type {Acl} */ acl) => html`<${Button} small kind="ghost" icon="trash" label="Remove ACL" needs="change" onClick=${() => setRemoving(acl)} />`;
  const columns = [...ACL_COLUMNS, { key: "actions", label: "Actions", hideLabel: true, render: remove }];
  const add = html`<${Button} kind="primary" icon="plus" needs="change" onClick=${() => setAdding(true)}>Add ACLs<//>`;
  const types = [{ value: "", label: "All resource types" }, ...RESOURCE_OPTIONS];

  /** @param {AclPage} data */
  function show(data) {
    if (!data.has_authorizer) return html`<${NoAuthorizer} />`;
    const empty = table.search || query.type ? "No ACL matches the filters" : html`<${Empty} icon="access" title="No ACLs">Add ACLs to let a principal produce, consume or administer.<//>`;
    return html`${data.is_open_by_default && html`<${Notice}>Resources without any ACL are open to everyone, because <code>allow.everyone.if.no.acl.found</code> is true.<//>`}
      <${Card} flush title=${principal && "ACLs"} description="Includes the ACLs for all users" actions=${principal && add}>
        <${Toolbar}>
          <${SearchBox} label="Search ACLs" value=${table.search} onSearch=${table.onSearch} />
          <${Select} label="Filter by resource type" hideLabel value=${query.type ?? ""} options=${types} onChange=${(/** @type {string} */ type) => setQuery({ type: type || null, page: null })} />
          <span class="muted">${format.plural(data.total, "ACL")}</span>
          <span class="spacer" />
          ${!principal && add}
        <//>
        <${Table} label="ACLs" rows=${data.items} rowKey=${JSON.stringify} columns=${columns} sort=${table.sort} onSort=${table.onSort} empty=${empty} />
        <${Pager} page=${table.page} pageSize=${PAGE_SIZE} total=${data.total} onPage=${table.onPage} />
      <//>`;
  }
  return html`<${Load} resource=${list}>${show}<//>
    ${adding && html`<${AddDialog} principal=${principal} onDone=${changed} onClose=${() => setAdding(false)} />`}
    ${removing && html`<${RemoveDialog} acl=${removing} onDone=${changed} onClose=${() => setRemoving(null)} />`}`;
}

/** Returns the ACLs of a form. The presets are those of `kafka-acls`. @param {Form} form @returns {Acl[]} */
function toAcls({ principal, host, preset, permission, type, operations, main, group, transaction }) {
  /** @param {string} resource_type @param {Pattern} pattern @param {string[]} names */
  const on = (resource_type, pattern, names) =>
    names.map((operation) => ({ principal, host: host.trim() || "*", permission: preset === "custom" ? permission : "Allow", operation, resource_type, ...pattern }));
  if (preset === "producer") return [...on("Topic", main, ["Write", "Describe", "Create"]), ...(transaction.name ? on("TransactionalId", transaction, ["Write", "Describe"]) : [])];
  if (preset === "consumer") return [...on("Topic", main, ["Read", "Describe"]), ...(group.name ? on("Group", group, ["Read"]) : [])];
  return on(type, type === "Cluster" ? { name: CLUSTER_NAME, pattern: "Literal" } : main, operations);
}

/** @param {{ principal?: string, onDone: () => void, onClose: () => void }} props */
function AddDialog({ principal = "", onDone, onClose }) {
  const [form, setForm] = useState(/** @type {Form} */ ({ principal, host: "", preset: "producer", permission: "Allow", type: "Topic", operations: [], main: NO_NAME, group: NO_NAME, transaction: NO_NAME }));
  const [preview, setPreview] = useState(/** @type {Preview | null} */ (null));
  const [isAccepted, setAccepted] = useState(false);
  const acls = toAcls(form);
  async function submit() {
    if (!preview) {
      setAccepted(false);
      setPreview(await api.post("acls", { acls, dry_run: true }));
      return false;
    }
    await api.post("acls", { acls });
    toast(`Added ${format.plural(acls.length, "ACL")}.`);
    onDone();
  }
  const isRisky = Boolean(preview?.warnings.length);
  // A double click on Review must not make a change that its author cannot undo.
  const isGrave = Boolean(preview?.warnings.some(({ code }) => code === "LOCKS_OUT_CALLER" || code === "DENIES_NODES"));
  const label = !preview ? "Review" : isRisky ? "Add anyway" : `Add ${format.plural(acls.length, "ACL")}`;
  const back = preview && html`<${Button} icon="chevron-left" onClick=${() => setPreview(null)}>Back<//><span class="spacer" />`;
  const columns = ACL_COLUMNS.map((column) => (column.key === "principal" ? { ...column, render: undefined } : column));
  return html`<${Dialog} wide title="Add ACLs" submitLabel=${label} danger=${isRisky} submitDisabled=${acls.length === 0 || (isGrave && !isAccepted)} footer=${back} onSubmit=${submit} onClose=${onClose}>
    ${preview
      ? html`<${Notices} notices=${preview.warnings} /><${Table} label="ACLs to add" rows=${preview.acls} columns=${columns} />
          ${isGrave && html`<${Checkbox} label="I have read the warnings" checked=${isAccepted} onChange=${setAccepted} />`}`
      : html`<${AclFields} form=${form} onChange=${(/** @type {Partial<Form>} */ change) => setForm((old) => ({ ...old, ...change }))} />`}
  <//>`;
}

/** @param {{ form: Form, onChange: (change: Partial<Form>) => void }} props */
function AclFields({ form, onChange }) {
  const bind = (/** @type {keyof Form} */ key) => ({ value: form[key], onChange: (/** @type {unknown} */ value) => onChange({ [key]: value }) });
  /** @param {string} operation @param {boolean} checked */
  const toggle = (operation, checked) => onChange({ operations: checked ? [...form.operations, operation] : form.operations.filter((other) => other !== operation) });
  const checkbox = (/** @type {string} */ operation) =>
    html`<${Checkbox} key=${operation} label=${operation} checked=${form.operations.includes(operation)} onChange=${(/** @type {boolean} */ checked) => toggle(operation, checked)} />`;
  const isCustom = form.preset === "custom";
  return html`<div class="grid-2">
      <${TextField} label="Principal" ...${bind("principal")} required placeholder="User:alice" hint="A user name, or * for all users" />
      <${TextField} label="Host" ...${bind("host")} placeholder="Any" hint="An IP address, or a network such as 10.0.0.0/8" />
    </div>
    <${Segmented} label="Purpose" options=${PRESETS} ...${bind("preset")} />
    ${isCustom &&
    html`<div class="grid-2">
      <${Select} label="Resource type" options=${RESOURCE_OPTIONS} value=${form.type} onChange=${(/** @type {string} */ type) => onChange({ type, operations: [] })} />
      <${Segmented} label="Permission" options=${["Allow", "Deny"]} ...${bind("permission")} />
    </div>`}
    ${!(isCustom && form.type === "Cluster") && html`<${PatternField} label=${isCustom ? "Resource name" : "Topic"} required hint="The exact name * matches all" ...${bind("main")} />`}
    ${form.preset === "producer" && html`<${PatternField} label="Transactional ID" hint="Only for a producer that uses transactions" ...${bind("transaction")} />`}
    ${form.preset === "consumer" && html`<${PatternField} label="Group" hint="Leave it empty only if the consumer uses no group" ...${bind("group")} />`}
    ${isCustom &&
    html`<fieldset>
      <legend class="field-label">Operations</legend>
      <div class="access-operations">${["All", ...RESOURCE_TYPES[form.type].operations].map(checkbox)}</div>
    </fieldset>`}`;
}

/** @param {{ label: string, hint: string, required?: boolean, value: Pattern, onChange: (value: Pattern) => void }} props */
function PatternField({ label, hint, required, value, onChange }) {
  return html`<div class="grid-2">
    <${TextField} label=${label} hint=${hint} required=${required} mono value=${value.name} onChange=${(/** @type {string} */ name) => onChange({ ...value, name })} />
    <${Segmented} label=${`${label} matches by`} options=${PATTERNS} value=${value.pattern} onChange=${(/** @type {string} */ pattern) => onChange({ ...value, pattern })} />
  </div>`;
}

/** @param {{ acl: Acl, onDone: () => void, onClose: () => void }} props */
function RemoveDialog({ acl, onDone, onClose }) {
  /** @type {import("../ui.js").Resource<Preview>} */
  const preview = useLoad(() => api.delete("acls", undefined, { acl, dry_run: true }), [acl]);
  async function submit() {
    await api.delete("acls", undefined, { acl });
    toast(`Removed an ACL of ${visible(acl.principal)}.`);
    onDone();
  }
  const items = [
    ["Principal", html`<${Text} value=${acl.principal} />`],
    ["Permission", html`<${Permission} permission=${acl.permission} />`],
    ["Operation", acl.operation],
    ["Resource", html`<${AclResource} acl=${acl} />`],
    ["Host", html`<${Text} value=${acl.host} mono />`],
  ];
  const label = preview.data?.warnings.length ? "Remove anyway" : "Remove";
  return html`<${Confirm} title="Remove this ACL?" submitLabel=${label} submitDisabled=${!preview.data} onSubmit=${submit} onClose=${onClose}>
    <${KeyValues} items=${items} />
    ${preview.data ? html`<${Notices} notices=${preview.data.warnings} />` : preview.error ? html`<${ErrorNotice} error=${preview.error} />` : html`<${Loading} title="Checking the effects…" />`}
  <//>`;
}
