// The access page: the tabs for principals, ACLs, quotas and the permission check, and the page of one principal.

import { Badge, Button, Card, Empty, format, href, html, KeyValues, Load, Notice, Notices, PageHeader, Pager, SearchBox, Table, Tabs, Text, Toolbar, useApi, useQuery, useState, useTableQuery } from "../ui.js";
import { AclList } from "./access-acls.js";
import { CheckTab } from "./access-check.js";
import { NoAuthorizer, PAGE_SIZE, pageParams, principalHref, REFRESH_MS, userName } from "./access-common.js";
import { QuotaTable, QuotasTab } from "./access-quotas.js";
import { CreateUserDialog, DeleteUserDialog, PasswordDialog } from "./access-users.js";

/** @typedef {{ principal: string, mechanisms: string[] | null, acl_count: number | null, quota_count: number | null, is_super_user: boolean | null }} Principal */
/** @typedef {{ has_authorizer: boolean | null, items: Principal[], total: number, notices: { message: string }[] }} PrincipalList */
/** @typedef {Principal & { quotas: import("./access-quotas.js").Quota[] | null, notices: { message: string }[] }} PrincipalDetails */

const TABS = [
  { id: "users", label: "Users", Content: UsersTab },
  { id: "acls", label: "ACLs", Content: AclList },
  { id: "quotas", label: "Quotas", Content: QuotasTab },
  { id: "check", label: "Check access", Content: CheckTab },
];

export function AccessPage() {
  const [query] = useQuery();
  if (query.name) return html`<${PrincipalPage} name=${query.name} />`;
  const current = TABS.find((tab) => tab.id === query.tab) ?? TABS[0];
  const tabs = TABS.map(({ id, label }) => ({ id, label, href: href("/access", { tab: id === "users" ? null : id }) }));
  return html`<${PageHeader} title="Access" description="Users, their permissions and their quotas" />
    <${Tabs} label="Access" current=${current.id} tabs=${tabs} />
    <${current.Content} key=${current.id} />`;
}

/** @type {import("../ui.js").Column<Principal>[]} */
const COLUMNS = [
  {
    key: "principal",
    label: "Principal",
    sortable: true,
    wide: true,
    render: (row) => html`<div class="row"><${Text} value=${row.principal} href=${principalHref(row.principal)} /><${PrincipalBadges} principal=${row} /></div>`,
  },
  { key: "mechanisms", label: "SCRAM credentials", render: (row) => html`<${Mechanisms} names=${row.mechanisms} />` },
  { key: "acl_count", label: "ACLs", numeric: true, sortable: true },
  { key: "quota_count", label: "Quotas", numeric: true, sortable: true },
];

function UsersTab() {
  const table = useTableQuery("principal");
  /** @type {import("../ui.js").Resource<PrincipalList>} */
  const list = useApi("principals", pageParams(table), { refreshMs: REFRESH_MS });
  const [creating, setCreating] = useState(false);
  const empty = table.search
    ? "No principal matches the search"
    : html`<${Empty} icon="user" title="No users">Principals with SCRAM credentials, ACLs or quotas are listed here.<//>`;
  const show = (/** @type {PrincipalList} */ data) => html`${data.has_authorizer === false && html`<${NoAuthorizer} />`}
    <${Notices} notices=${data.notices} />
    <${Card} flush>
      <${Toolbar}>
        <${SearchBox} label="Search principals" value=${table.search} onSearch=${table.onSearch} />
        <span class="muted">${format.plural(data.total, "principal")}</span>
        <span class="spacer" />
        <${Button} kind="primary" icon="plus" needs="change" onClick=${() => setCreating(true)}>Create user<//>
      <//>
      <${Table} label="Principals" rows=${data.items} rowKey="principal" columns=${COLUMNS} sort=${table.sort} onSort=${table.onSort} empty=${empty} />
      <${Pager} page=${table.page} pageSize=${PAGE_SIZE} total=${data.total} onPage=${table.onPage} />
    <//>`;
  return html`<${Load} resource=${list}>${show}<//>${creating && html`<${CreateUserDialog} onClose=${() => setCreating(false)} />`}`;
}

/** @param {{ name: string }} props */
function PrincipalPage({ name }) {
  /** @type {import("../ui.js").Resource<PrincipalDetails>} */
  const details = useApi("principal", { name }, { refreshMs: REFRESH_MS });
  const [dialog, setDialog] = useState(/** @type {"password" | "delete" | null} */ (null));
  const { data } = details;
  const principal = data?.principal ?? name;
  const user = userName(principal);
  const hasPassword = Boolean(data?.mechanisms?.length);
  const close = () => setDialog(null);
  const credentials = (/** @type {PrincipalDetails} */ { mechanisms }) =>
    mechanisms?.length === 0
      ? html`<span class="muted">None. The principal may authenticate in another way, such as mTLS, OAuth or Kerberos.</span>`
      : html`<${Mechanisms} names=${mechanisms} />`;
  const show = (/** @type {PrincipalDetails} */ loaded) => html`<${Notices} notices=${loaded.notices} />
    ${loaded.is_super_user && html`<${Notice} title="Super user">This principal is in <code>super.users</code>. It may do everything, whatever the ACLs say.<//>`}
    <${Card}><${KeyValues} items=${[["SCRAM credentials", credentials(loaded)]]} /><//>
    <${AclList} principal=${principal} onChange=${details.reload} />
    ${loaded.quotas && user !== undefined && html`<${QuotaTable} quotas=${loaded.quotas} user=${user} onChange=${details.reload} />`}`;
  return html`<${PageHeader} title=${principal} copy crumbs=${[{ label: "Access", href: href("/access") }]}>
      <${Button} icon="check" href=${href("/access", { tab: "check", principal })}>Check access<//>
      <${Button} icon="history" href=${href("/history", { search: user ?? principal })}>History<//>
      ${hasPassword &&
      html`<${Button} icon="key" needs="change" onClick=${() => setDialog("password")}>Change password<//>
        <${Button} kind="danger" icon="trash" needs="change" onClick=${() => setDialog("delete")}>Delete user<//>`}
    <//>
    <${Load} resource=${details}>${show}<//>
    ${dialog === "password" && html`<${PasswordDialog} user=${user} isSuperUser=${data?.is_super_user} onClose=${close} />`}
    ${dialog === "delete" && html`<${DeleteUserDialog} user=${user} details=${data} onClose=${close} />`}`;
}

/** @param {{ principal: Principal }} props */
function PrincipalBadges({ principal }) {
  return html`${principal.is_super_user && html`<${Badge} tone="warn">Super user<//>`}${principal.principal === "User:*" && html`<${Badge}>All users<//>`}`;
}

/** @param {{ names: string[] | null }} props */
function Mechanisms({ names }) {
  if (!names?.length) return html`<span class="muted">${names ? "None" : format.UNKNOWN}</span>`;
  return html`<div class="row access-nowrap">${names.map((name) => html`<${Badge} tone="info" icon="key">${name}<//>`)}</div>`;
}
