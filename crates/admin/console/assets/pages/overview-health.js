// The health of the cluster: each problem with its fix, and the checks that lacked their input.

import { Badge, Button, Dialog, format, href, html, Icon, Load, sentence, useApi, useState } from "../ui.js";

/** @typedef {import("./overview-types.js").Health} Health */

/** @param {{ health: Health | null }} props `null` while the brokers are probed. */
export function HealthCard({ health }) {
  const [isChecking, setChecking] = useState(false);
  const button = html`<${Button} small icon="search" needs="details" onClick=${() => setChecking(true)}>Run all checks<//>`;
  return html`<section class="card health" aria-label="Health">
    <${Report} health=${health} scope="Nodes, the quorum, partitions, disks and certificates" actions=${button} />
    ${isChecking && html`<${FullCheck} onClose=${() => setChecking(false)} />`}
  </section>`;
}

/** @param {{ onClose: () => void }} props */
function FullCheck({ onClose }) {
  const check = useApi("overview/check");
  return html`<${Dialog} title="All checks" wide onClose=${onClose}>
    <${Load} resource=${check}>${(/** @type {Health} */ health) => html`<${Report} health=${health} scope="Also risky settings, clocks and every listener, as in kastle doctor" />`}<//>
  <//>`;
}

/** @param {{ health: Health | null, scope: string, actions?: import("../ui.js").Children }} props */
function Report({ health, scope, actions }) {
  const { problems = [], skipped = [] } = health ?? {};
  const tone = health ? { healthy: "ok", warning: "warn", error: "bad" }[health.status] : "neutral";
  const found = problems.length > 0 ? format.plural(problems.length, "problem") : skipped.length > 0 ? "No problems found" : "The cluster is healthy";
  return html`<div class="health-summary tone-${tone}">
      <span class="health-icon">${health ? html`<${Icon} name=${tone} />` : html`<span class="spinner" />`}</span>
      <div class="spacer"><h2 aria-live="polite">${health ? found : "Checking the cluster…"}</h2><p class="muted small">${scope}</p></div>
      ${actions}
    </div>
    ${problems.length > 0 && html`<${Problems} problems=${problems} />`}
    ${skipped.length > 0 && html`<${Skipped} skipped=${skipped} />`}`;
}

/** @param {{ problems: import("./overview-types.js").Problem[] }} props */
export function Problems({ problems }) {
  return html`<ul class="health-problems">
    ${problems.map(
      ({ severity, code, nodes, message, fix }) => html`<li>
        <${Badge} tone=${severity === "error" ? "bad" : "warn"}>${severity === "error" ? "Error" : "Warning"}<//>
        <div>
          <p><strong>${withCode(message)}</strong></p>
          <p class="muted">${withCode(fix)} ${code.startsWith("disk-") && html`<a href=${href("/broker", { id: nodes[0] })}>Show its largest partitions</a>`}</p>
        </div>
      </li>`,
    )}
  </ul>`;
}

/** @param {{ skipped: Health["skipped"] }} props */
function Skipped({ skipped }) {
  /** @type {Map<string, string[]>} */
  const byReason = new Map();
  for (const { check, nodes, reason } of skipped) {
    const key = `${nodes.length > 0 ? ` on node ${nodes.join(", ")}` : ""}: ${reason}`;
    byReason.set(key, [...(byReason.get(key) ?? []), check.replace("-", " ")]);
  }
  return html`<details class="health-skipped small muted">
    <summary>${format.plural(new Set(skipped.map(({ check }) => check)).size, "check")} could not be completed</summary>
    <ul>${[...byReason].map(([reason, checks]) => html`<li>${sentence(checks.join(", ") + reason)}</li>`)}</ul>
  </details>`;
}

/** Shows the commands that a message has between backticks as code. @param {string} message */
function withCode(message) {
  return sentence(message).split("`").map((part, index) => (index % 2 === 1 ? html`<code>${part}</code>` : part));
}
