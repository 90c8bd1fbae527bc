// Constants and small components that the tabs of the access page share.

import { Badge, href, html, Notice, Text } from "../ui.js";

/** @typedef {{ principal: string, permission: string, operation: string, resource_type: string, name: string, pattern: string, host: string }} Acl */

export const PAGE_SIZE = 50;
export const REFRESH_MS = 60_000;
export const CLUSTER_NAME = "kafka-cluster";

/** The operations that apply to each type of resource. @type {Record<string, { label: string, operations: string[] }>} */
export const RESOURCE_TYPES = {
  Topic: { label: "Topic", operations: ["Read", "Write", "Create", "Delete", "Alter", "Describe", "DescribeConfigs", "AlterConfigs"] },
  Group: { label: "Group", operations: ["Read", "Delete", "Describe", "DescribeConfigs", "AlterConfigs"] },
  Cluster: { label: "Cluster", operations: ["Create", "Alter", "Describe", "ClusterAction", "DescribeConfigs", "AlterConfigs", "IdempotentWrite"] },
  TransactionalId: { label: "Transactional ID", operations: ["Write", "Describe", "TwoPhaseCommit"] },
  DelegationToken: { label: "Delegation token", operations: ["Describe"] },
  User: { label: "User", operations: ["CreateTokens", "DescribeTokens"] },
};
export const RESOURCE_OPTIONS = Object.entries(RESOURCE_TYPES).map(([value, { label }]) => ({ value, label }));

/** @param {{ search: string, sort: import("../ui.js").Sort, page: number }} table */
export function pageParams({ search, sort, page }) {
  return { search: search || null, sort: sort.key, order: sort.descending ? "desc" : null, offset: (page - 1) * PAGE_SIZE, limit: PAGE_SIZE };
}

/** @param {string} principal */
export function principalHref(principal) {
  return href("/access", { name: principal });
}

/** Returns the name in `User:NAME`, unless it is the wildcard. @param {string} principal */
export function userName(principal) {
  return principal.startsWith("User:") && principal !== "User:*" ? principal.slice("User:".length) : undefined;
}

export function NoAuthorizer() {
  return html`<${Notice} tone="warn" title="This cluster has no authorizer">
    Every client may do everything, and ACLs cannot be listed or added. To enforce ACLs, set <code>super.users</code>
    ${" and "}<code>authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer</code> on all nodes, and restart them.
  <//>`;
}

/** @param {{ permission: string }} props */
export function Permission({ permission }) {
  return html`<${Badge} tone=${permission === "Allow" ? "ok" : "bad"}>${permission}<//>`;
}

/** @param {{ acl: Pick<Acl, "resource_type" | "name"> & { pattern?: string } }} props */
export function AclResource({ acl }) {
  if (acl.resource_type === "Cluster") return html`<span>Cluster</span>`;
  return html`<div class="row access-nowrap">
    <span class="muted nowrap">${RESOURCE_TYPES[acl.resource_type]?.label ?? acl.resource_type}</span>
    <${Text} value=${acl.name} mono />
    ${acl.pattern === "Prefixed" && html`<${Badge}>Prefix<//>`}${acl.pattern === "Literal" && acl.name === "*" && html`<${Badge}>All<//>`}
  </div>`;
}

/** @type {import("../ui.js").Column<Acl>[]} */
export const ACL_COLUMNS = [
  { key: "principal", label: "Principal", sortable: true, render: (acl) => html`<${Text} value=${acl.principal} href=${principalHref(acl.principal)} />` },
  { key: "permission", label: "Permission", sortable: true, render: (acl) => html`<${Permission} permission=${acl.permission} />` },
  { key: "operation", label: "Operation", sortable: true },
  { key: "name", label: "Resource", sortable: true, wide: true, render: (acl) => html`<${AclResource} acl=${acl} />` },
  { key: "host", label: "Host", sortable: true, render: (acl) => (acl.host === "*" ? html`<span class="muted">Any</span>` : html`<${Text} value=${acl.host} mono />`) },
];
