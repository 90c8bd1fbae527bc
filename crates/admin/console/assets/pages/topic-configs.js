// The configs of a topic, and the dialog that changes one of them and leaves all others alone.

import { html, api, toast, useApi, useState, Badge, Button, Card, Checkbox, Confirm, Denied, Dialog, KeyValues, Load, LocalTable, Notice, Select, Text, TextField } from "../ui.js";
import { missing, readable } from "./topic-common.js";
import { RemovalNotice } from "./trash-actions.js";

/**
 * @typedef {import("./topic-common.js").TopicDetails} TopicDetails
 * @typedef {object} Config
 * @property {string} name
 * @property {string | null} value
 * @property {string | null} default_value
 * @property {keyof typeof SOURCES} source
 * @property {boolean} is_sensitive
 * @property {string} documentation
 * @property {string[]} choices
 * @typedef {{ name: string, before: string | null, after: string | null, warning: string | null }} Change
 * @typedef {import("./trash-actions.js").Removal | null} Removal
 */

const SOURCES = { topic: "Topic", broker: "Broker", cluster: "Cluster", broker_file: "Broker's file", default: "Default" };

/** @param {{ topic: TopicDetails, onChange: () => void }} props */
export function Configs({ topic, onChange }) {
  /** @type {import("../api.js").Resource<{ id: string, configs: Config[] }>} */
  const list = useApi(topic.permissions.describe_configs ? "topic/configs" : null, { name: topic.name }, { refreshMs: 30_000 });
  const [onlyOwn, setOnlyOwn] = useState(false);
  const [editing, setEditing] = useState(/** @type {{ id: string, config: Config, isReset: boolean } | null} */ (null));
  if (!topic.permissions.describe_configs) {
    return html`<${Denied} title="You cannot see the configs">${missing(false, "DescribeConfigs")}<//>`;
  }
  /** @param {Config} config @param {boolean} isReset @param {string} verb */
  const button = (config, isReset, verb) => html`<${Button} small needs="change" reason=${missing(topic.permissions.alter_configs, "AlterConfigs")}
    onClick=${() => setEditing({ id: list.data?.id ?? topic.id, config, isReset })}>${verb}<span class="sr-only"> ${config.name}</span><//>`;
  /** @type {import("../ui.js").Column<Config>[]} */
  const columns = [
    { key: "name", label: "Config", sortable: true, wide: true, render: (it) => html`<${Text} value=${it.name} mono /><div class="muted small">${it.documentation}</div>` },
    { key: "value", label: "Value", render: (it) => (it.is_sensitive ? html`<span class="muted">hidden</span>` : html`<span class="topic-config-value"><${Value} name=${it.name} value=${it.value} /></span>`) },
    { key: "source", label: "Source", sortable: true, render: (it) => (it.source === "default" ? html`<span class="muted">Default</span>` : html`<${Badge} tone=${it.source === "topic" ? "info" : "neutral"}>${SOURCES[it.source]}<//>`) },
    { key: "actions", label: "Actions", hideLabel: true, render: (it) => html`<span class="topic-config-actions">${it.source === "topic" && button(it, true, "Reset")}${button(it, false, "Edit")}</span>` },
  ];
  const changed = () => {
    list.reload();
    onChange();
  };
  return html`<${Load} resource=${list}>${(/** @type {{ configs: Config[] }} */ data) => html`<${Card} flush>
      <${LocalTable} label="Configs" search="Search configs" pageSize=${100} columns=${columns} rowKey=${(/** @type {Config} */ it) => it.name}
        rows=${data.configs.filter((it) => !onlyOwn || it.source === "topic")}
        toolbar=${html`<${Checkbox} label="Only set on this topic" checked=${onlyOwn} onChange=${setOnlyOwn} />`} />
    <//>`}<//>
    ${editing && html`<${EditConfig} name=${topic.name} ...${editing} onChange=${changed} onClose=${() => setEditing(null)} />`}`;
}

/** @param {{ name: string, value: string | null }} props */
function Value({ name, value }) {
  if (!value) return html`<span class="muted">${value === null ? "unknown" : "empty"}</span>`;
  const meaning = readable(name, value);
  return meaning ? html`<span class="nowrap">${meaning}</span> <span class="muted small mono topic-raw-value">${value}</span>` : html`<${Text} value=${value} mono />`;
}

/** @param {{ name: string, id: string, config: Config, isReset: boolean, onChange: () => void, onClose: () => void }} props */
function EditConfig({ name, id, config, isReset, onChange, onClose }) {
  const [value, setValue] = useState(config.value ?? "");
  const [risky, setRisky] = useState(/** @type {Change & { removal: Removal } | null} */ (null));
  /** @param {{ validate_only?: boolean, confirm?: boolean }} options @returns {Promise<{ changes: Change[], removal: Removal }>} */
  const send = (options) => api.patch("topic/configs", { id, ...(isReset ? { reset: [config.name] } : { set: { [config.name]: value } }), ...options }, { name });
  async function apply(/** @type {boolean} */ confirm) {
    await send({ confirm });
    toast(`${isReset ? "Reset" : "Changed"} ${config.name}`);
    onChange();
  }
  async function validate() {
    const { changes, removal } = await send({ validate_only: true });
    const change = changes.find((change) => change.warning);
    if (!change) return apply(false);
    setRisky({ ...change, removal });
    return false;
  }
  /** @param {string | null} before @param {string | null} after */
  const comparison = (before, after) => html`<${KeyValues} items=${[
    ["Current value", html`<${Value} name=${config.name} value=${before} />`],
    ["New value", html`<${Value} name=${config.name} value=${after} />`],
  ]} />`;
  if (risky) {
    return html`<${Confirm} title=${`Change ${config.name} of ${name}`} name=${name} submitLabel="Change config" onSubmit=${() => apply(true)} onClose=${onClose}>
      <${Notice} tone="warn" title="This change can delete records">${risky.warning}<//>
      ${risky.removal && html`<${RemovalNotice} removal=${risky.removal} />`}
      ${comparison(risky.before, risky.after)}
    <//>`;
  }
  const units = config.name.endsWith(".ms") ? "Milliseconds, or a duration such as 12h or 7d" : config.name.endsWith(".bytes") ? "Bytes, or a size such as 500MB or 10GiB" : null;
  const hint = [units, config.default_value && `Default: ${readable(config.name, config.default_value) ?? config.default_value}`].filter(Boolean).join(". ");
  const input = config.choices.length
    ? html`<${Select} label="Value" options=${[...new Set([config.value ?? "", ...config.choices])]} value=${value} onChange=${setValue} hint=${hint} />`
    : html`<${TextField} label="Value" mono value=${value} onChange=${setValue} hint=${hint} />`;
  return html`<${Dialog} title=${`${isReset ? "Reset" : "Edit"} ${config.name}`} submitLabel=${isReset ? "Reset" : "Save"} onSubmit=${validate} onClose=${onClose}>
    <p class="muted">${config.documentation}</p>
    ${isReset ? comparison(config.value, config.default_value) : input}
  <//>`;
}
