// The page of one subject: a version with its references and referrers, or its differences from another version.

import { Badge, Card, Code, CopyButton, format, href, html, Json, KeyValues, Load, Notice, PageHeader, Select, Text, Time, useApi, useQuery } from "../ui.js";
import { Diff } from "./subject-diff.js";

/**
 * @typedef {{ subject: string, version: number }} VersionKey
 * @typedef {VersionKey & { context: string, id: number, guid: string, type: string, time: number, is_deleted: boolean, schema: string,
 *   references: (VersionKey & { name: string })[], metadata: object | null, rule_set: object | null }} Version
 * @typedef {{ versions: { version: number, is_deleted: boolean }[] | null, compatibility: string | null, mode: string | null, selected: Version,
 *   referrers: { items: VersionKey[], is_complete: boolean } | null }} Subject
 */

/** @type {Record<string, string>} */
const TYPE_NAMES = { AVRO: "Avro", PROTOBUF: "Protobuf", JSON: "JSON Schema" };

/** @param {string} type */
export const typeName = (type) => TYPE_NAMES[type] ?? type;

export function SubjectPage() {
  const [query] = useQuery();
  const name = query.name ?? "";
  /** @type {import("../ui.js").Resource<Subject>} */
  const subject = useApi("subject", { name, version: query.version }, { refreshMs: 60_000 });
  const selected = subject.data?.selected;
  const badges = selected && html`<${Badge} tone="info">${typeName(selected.type)}<//>${selected.is_deleted && html`<${Badge} tone="warn">version ${selected.version} is soft-deleted<//>`}`;
  return html`<${PageHeader} title=${name} copy crumbs=${[{ label: "Subjects", href: href("/subjects") }]} badges=${badges} />
    <${Load} resource=${subject}>${(/** @type {Subject} */ data) => html`
      ${data.selected.subject !== name && html`<${Notice}>This name stands for <${VersionLink} target=${data.selected} />.<//>`}
      <div class="subject-columns">
        <${Schema} subject=${data} />
        <div class="stack"><${Details} subject=${data} /><${Links} subject=${data} /></div>
      </div>`}
    <//>`;
}

/** @param {{ subject: Subject }} props */
function Schema({ subject: { versions, selected } }) {
  const [{ version, compare }, setQuery] = useQuery();
  const options = (versions ?? [selected]).map((it) => ({ value: it.version, label: `Version ${it.version}${it.is_deleted ? " (soft-deleted)" : ""}` })).reverse();
  const others = [{ value: "", label: compare ? "No comparison" : "Compare with…" }, ...options.map(({ value, label }) => ({ value, label: `Compare with ${label.toLowerCase()}` }))];
  const choose = (/** @type {string} */ key) => (/** @type {string} */ value) => setQuery({ version: selected.version, [key]: value || null }, { push: true });
  const actions = html`<${Select} label="Version" hideLabel value=${version ?? selected.version} options=${options} onChange=${choose("version")} />
    ${options.length > 1 && html`<${Select} label="Compare with" hideLabel value=${compare ?? ""} options=${others} onChange=${choose("compare")} />`}
    <${CopyButton} label="Copy the schema" text=${selected.schema} />`;
  return html`<${Card} title="Schema" actions=${actions} class="subject-schema">
    ${compare
      ? html`<${Comparison} selected=${selected} other=${compare} />`
      : html`<div class="stack">
          <${selected.type === "PROTOBUF" ? Code : Json} text=${selected.schema} />
          ${selected.metadata && html`<h3>Metadata</h3><${Json} value=${selected.metadata} />`}
          ${selected.rule_set && html`<h3>Rules</h3><${Json} value=${selected.rule_set} />`}
        </div>`}
  <//>`;
}

/** @param {{ selected: Version, other: string }} props */
function Comparison({ selected, other }) {
  /** @type {import("../ui.js").Resource<Version>} */
  const compared = useApi("subject/version", { name: selected.subject, version: other });
  return html`<${Load} resource=${compared}>${(/** @type {Version} */ data) => {
    const [older, newer] = data.version < selected.version ? [data, selected] : [selected, data];
    return html`<${Diff} older=${older} newer=${newer} />`;
  }}<//>`;
}

/** @param {{ subject: Subject }} props */
function Details({ subject: { versions, compatibility, mode, selected } }) {
  const items = [
    ["Schema ID", html`<${Text} value=${selected.id} mono copy />`],
    ["GUID", html`<${Text} value=${selected.guid} mono copy />`],
    ["Changed", html`<${Time} ms=${selected.time} />`],
    ["Context", selected.context === "." ? "Default" : html`<${Text} value=${selected.context} href=${href("/subjects", { context: selected.context })} />`],
    ["Versions", format.count(versions?.filter((it) => !it.is_deleted).length)],
    ["Compatibility", compatibility],
    ["Mode", mode],
  ];
  return html`<${Card} title="Details"><${KeyValues} items=${items} /><//>`;
}

/** @param {{ subject: Subject }} props */
function Links({ subject: { selected, referrers } }) {
  const references = selected.references.map((it) => html`<li><${VersionLink} target=${it} /><div class="muted"><${Text} value=${it.name} mono /></div></li>`);
  const users = referrers?.items.map((it) => html`<li><${VersionLink} target=${it} /></li>`);
  const list = (/** @type {unknown[] | undefined} */ items) => (items?.length ? html`<ul class="subject-links">${items}</ul>` : html`<p class="muted">${items ? "None" : format.UNKNOWN}</p>`);
  return html`<${Card} title="References">${list(references)}<//>
    <${Card} title="Referenced by" description=${referrers?.is_complete === false && "This list is incomplete."}>${list(users)}<//>`;
}

/** @param {{ target: VersionKey }} props */
function VersionLink({ target: { subject, version } }) {
  return html`<${Text} value=${subject} href=${href("/subject", { name: subject, version })} /> <span class="muted nowrap">version ${version}</span>`;
}
