// The list of the schema registry's subjects.

import { Badge, Card, Checkbox, Empty, format, href, html, Load, PageHeader, Pager, SearchBox, Select, Table, Text, Time, Toolbar, useApi, useQuery, useTableQuery } from "../ui.js";
import { typeName } from "./subject.js";
import { PAGE_SIZE, pageParams } from "./topic-common.js";

/**
 * @typedef {{ name: string, context: string, is_deleted: boolean, type: string | null, version: number | null, id: number | null, time: number | null }} SubjectRow
 * @typedef {{ is_enabled: boolean, items: SubjectRow[], total: number, contexts: string[] }} SubjectList
 */

/** @type {import("../ui.js").Column<SubjectRow>[]} */
const COLUMNS = [
  { key: "name", label: "Subject", sortable: true, wide: true, render: nameCell },
  { key: "type", label: "Type", value: ({ type }) => type && typeName(type) },
  { key: "version", label: "Latest version", numeric: true, render: ({ version }) => version ?? format.UNKNOWN },
  { key: "id", label: "Schema ID", numeric: true, render: ({ id }) => id ?? format.UNKNOWN },
  { key: "time", label: "Changed", render: ({ time }) => html`<${Time} ms=${time} relative />` },
];

/** @param {SubjectRow} subject */
function nameCell({ name, is_deleted }) {
  return html`<${Text} value=${name} href=${href("/subject", { name })} truncate /> ${is_deleted && html`<${Badge} tone="warn">soft-deleted<//>`}`;
}

export function SubjectsPage() {
  const [{ topic, context, deleted }, setQuery] = useQuery();
  const table = useTableQuery("name");
  /** @type {import("../ui.js").Resource<SubjectList>} */
  const list = useApi("subjects", { ...pageParams(table), search: table.search || null, topic, context, deleted }, { refreshMs: 30_000 });
  /** @param {SubjectList} data */
  function content(data) {
    if (!data.is_enabled) return html`<${Card}><${Disabled} /><//>`;
    const contexts = [...new Set([...data.contexts, context || "."])].sort().map((value) => ({ value, label: value === "." ? "Default context" : value }));
    const empty = data.contexts.length > 0 ? "No subject matches" : html`<${Empty} icon="subjects" title="No subjects">A subject appears when a client registers a schema, if you may read or write its topic.<//>`;
    return html`<${Card} flush>
      <${Toolbar}>
        <${SearchBox} label="Search subjects" value=${table.search} onSearch=${table.onSearch} />
        ${contexts.length > 1 &&
        html`<${Select} label="Context" hideLabel value=${context ?? ""} options=${[{ value: "", label: "All contexts" }, ...contexts]}
          onChange=${(/** @type {string} */ value) => setQuery({ context: value || null, page: null })} />`}
        <${Checkbox} label="Show soft-deleted" checked=${deleted === "true"} onChange=${(/** @type {boolean} */ checked) => setQuery({ deleted: checked, page: null })} />
        ${topic && html`<span class="spacer" /><span>Only the topic <${Text} value=${topic} href=${href("/topic", { name: topic })} mono /></span><a href=${href("/subjects")}>Show all subjects</a>`}
      <//>
      <${Table} label="Subjects" rows=${data.items} rowKey="name" columns=${COLUMNS} sort=${table.sort} onSort=${table.onSort} busy=${list.loading} empty=${empty} />
      <${Pager} page=${table.page} pageSize=${PAGE_SIZE} total=${data.total} onPage=${table.onPage} />
    <//>`;
  }
  return html`<${PageHeader} title="Subjects" description=${!!list.data?.total && format.plural(list.data.total, "subject")} />
    <${Load} resource=${list}>${content}<//>`;
}

function Disabled() {
  return html`<${Empty} icon="subjects" title="The schema registry is not enabled">
    No running broker serves it. Set <code>schema.registry.listener</code> to an address, such as <code>localhost:8081</code>, in the brokers' configuration, and restart them.
  <//>`;
}
