// The form that checks whether a principal may do something. The question is stored in the URL, so it can be shared.

import { Badge, Button, Card, Empty, html, Load, Notice, Segmented, Select, Table, TextField, useApi, useLayoutEffect, useQuery, useState, visible } from "../ui.js";
import { ACL_COLUMNS, AclResource, RESOURCE_OPTIONS, RESOURCE_TYPES } from "./access-common.js";

/** @typedef {"allowed" | "denied" | "unknown"} Verdict */
/** @typedef {{ operation: string, resource_type: string, name: string, verdict: Verdict, explanation: string, acl: import("./access-common.js").Acl | null }} Check */
/** @typedef {{ principal: string, verdict: Verdict, checks: Check[] }} Result */

const TASKS = [{ value: "produce", label: "Produce" }, { value: "consume", label: "Consume" }, { value: "other", label: "Another operation" }];
/** @type {Record<Verdict, { tone: import("../ui.js").Tone, label: string, answer: string }>} */
const VERDICTS = {
  allowed: { tone: "ok", label: "Allowed", answer: "Yes, $ may do this" },
  denied: { tone: "bad", label: "Denied", answer: "No, $ may not do this" },
  unknown: { tone: "warn", label: "Unknown", answer: "Cannot tell whether $ may do this" },
};

/** @param {import("../ui.js").Query} query */
function toForm({ principal = "", operation = "produce", type = "Topic", resource = "", group = "", transactional_id = "", host = "" }) {
  const isTask = operation === "produce" || operation === "consume";
  const known = Object.hasOwn(RESOURCE_TYPES, type) ? type : "Topic";
  return { principal, task: isTask ? operation : "other", operation: isTask ? RESOURCE_TYPES[known].operations[0] : operation, type: known, resource, group, transactional_id, host };
}

export function CheckTab() {
  const [query, setQuery] = useQuery();
  const [form, setForm] = useState(toForm(query));
  const { principal, operation, type, resource, group, transactional_id, host } = query;
  useLayoutEffect(() => setForm(toForm(query)), [principal, operation, type, resource, group, transactional_id, host]);
  const params = { principal, operation, resource_type: type, name: resource, group, transactional_id, host };
  const bind = (/** @type {keyof typeof form} */ key) => ({ value: form[key], onChange: (/** @type {string} */ value) => setForm((old) => ({ ...old, [key]: value })) });
  const [attempt, setAttempt] = useState(0);
  const isOther = form.task === "other";
  /** @param {Event} event */
  function submit(event) {
    event.preventDefault();
    const next = {
      principal: form.principal,
      operation: isOther ? form.operation : form.task,
      type: isOther && form.type,
      resource: form.resource || null,
      group: (form.task === "consume" && form.group) || null,
      transactional_id: (form.task === "produce" && form.transactional_id) || null,
      host: form.host.trim() || null,
    };
    setQuery(next, { push: true });
    setAttempt(attempt + 1);
  }
  const setType = (/** @type {string} */ next) => setForm({ ...form, type: next, operation: RESOURCE_TYPES[next].operations[0] });
  return html`<${Card} title="Can this user do that?" description="Evaluates the current ACLs with the same rules as the brokers">
      <form class="stack" onSubmit=${submit}>
        <${Segmented} label="Task" options=${TASKS} ...${bind("task")} />
        <div class="access-fields">
          <${TextField} label="Principal" required placeholder="User:alice" ...${bind("principal")} />
          ${isOther &&
          html`<${Select} label="Resource type" options=${RESOURCE_OPTIONS} value=${form.type} onChange=${setType} />
            <${Select} label="Operation" options=${RESOURCE_TYPES[form.type].operations} ...${bind("operation")} />`}
          ${!(isOther && form.type === "Cluster") && html`<${TextField} label=${isOther ? "Resource name" : "Topic"} required mono ...${bind("resource")} />`}
          ${form.task === "consume" && html`<${TextField} label="Group" placeholder="None" mono ...${bind("group")} />`}
          ${form.task === "produce" && html`<${TextField} label="Transactional ID" placeholder="None" mono ...${bind("transactional_id")} />`}
          <${TextField} label="Client IP address" placeholder="Any" mono ...${bind("host")} />
        </div>
        <div class="row"><${Button} type="submit" kind="primary">Check<//></div>
      </form>
    <//>
    ${principal && operation
      ? html`<${CheckResult} key=${JSON.stringify([params, attempt])} params=${params} />`
      : html`<${Card}><${Empty} icon="access" title="Enter a principal and a resource">The result names the ACL or the setting that decides.<//><//>`}`;
}

/** Is mounted again for each question, so that it never shows the result of an earlier one. @param {{ params: Record<string, string | undefined> }} props */
function CheckResult({ params }) {
  /** @type {import("../ui.js").Resource<Result>} */
  const result = useApi("acls/check", params);
  const show = (/** @type {Result} */ { principal, verdict, checks }) => html`<${Notice} tone=${VERDICTS[verdict].tone} title=${VERDICTS[verdict].answer.replace("$", () => visible(principal))} />
    ${checks.map(
      (check) => html`<${Card}>
        <div class="stack">
          <div class="row"><${Badge} tone=${VERDICTS[check.verdict].tone}>${VERDICTS[check.verdict].label}<//><b>${check.operation}</b><${AclResource} acl=${check} /></div>
          <p class="access-explanation">${visible(check.explanation)}</p>
          ${check.acl && html`<${Table} label=${`Deciding ACL for ${check.resource_type}`} rows=${[check.acl]} columns=${ACL_COLUMNS} />`}
        </div>
      <//>`,
    )}`;
  return html`<${Load} resource=${result}>${show}<//>`;
}
