// The form that creates a topic. It sends only the fields that the user filled in, so all others follow the cluster's defaults.

import { html, api, navigate, sentence, toast, useApi, useState, format, Button, Dialog, Notice, Select, TextField } from "../ui.js";
import { readable } from "./topic-common.js";

/**
 * @typedef {object} Defaults
 * @property {number} brokers
 * @property {number | null} partitions
 * @property {number | null} replication_factor
 * @property {{ name: string, value: string | null, documentation: string, choices: string[] }[]} configs
 * @typedef {{ id: number, key: string, value: string }} ConfigRow
 */

/** The field that each of Kafka's errors concerns. @type {Record<string, string | undefined>} */
const FIELD_OF_ERROR = {
  TOPIC_ALREADY_EXISTS: "name",
  INVALID_TOPIC_EXCEPTION: "name",
  INVALID_PARTITIONS: "partitions",
  INVALID_REPLICATION_FACTOR: "replicas",
};

/** @param {{ onClose: () => void }} props */
export function CreateTopic({ onClose }) {
  /** @type {import("../api.js").Resource<Defaults>} */
  const { data: defaults } = useApi("topics/defaults", {}, { refreshMs: 30_000 });
  const [form, setForm] = useState({ name: "", partitions: "", replicas: "", policy: "", retention: "" });
  const [rows, setRows] = useState(/** @type {ConfigRow[]} */ ([]));
  const [errors, setErrors] = useState(/** @type {Record<string, string | undefined>} */ ({}));
  /** @param {keyof typeof form} name */
  const field = (name) => ({
    value: form[name],
    error: errors[name],
    onChange: (/** @type {string} */ value) => {
      setForm((form) => ({ ...form, [name]: value }));
      setErrors({});
    },
  });
  const defaultOf = (/** @type {string} */ key) => defaults?.configs.find((config) => config.name === key)?.value ?? null;
  const placeholder = (/** @type {string | number | null | undefined} */ value) => (value == null ? "Cluster default" : `Default: ${value}`);

  async function create() {
    const name = form.name.trim();
    const number = (/** @type {string} */ text) => (text === "" ? null : Number(text));
    try {
      await api.post("topics", { name, partitions: number(form.partitions), replication_factor: number(form.replicas), configs: configsOf(form, rows) });
    } catch (error) {
      const { code, message } = /** @type {import("../api.js").ApiError} */ (error);
      const name = FIELD_OF_ERROR[code];
      if (!name) throw error;
      setErrors({ [name]: sentence(message) });
      return false;
    }
    toast(`Created the topic ${name}`);
    navigate("/topic", { name });
    return true;
  }

  const replicas = Number(form.replicas || defaults?.replication_factor);
  const policies = [{ value: "", label: placeholder(defaultOf("cleanup.policy")) }, "delete", "compact", "compact,delete"];
  return html`<${Dialog} title="Create topic" submitLabel="Create" onSubmit=${create} onClose=${onClose} wide>
    <${TextField} label="Name" required maxlength="249" mono hint="Letters, digits, periods, underscores and hyphens" ...${field("name")} />
    <div class="grid-2">
      <${TextField} label="Partitions" type="number" min="1" max="2147483647" placeholder=${placeholder(defaults?.partitions)}
        hint="Can be increased later, but not reduced" ...${field("partitions")} />
      <${TextField} label="Replication factor" type="number" min="1" max="32767" placeholder=${placeholder(defaults?.replication_factor)}
        hint=${defaults && `${format.plural(defaults.brokers, "broker")} available`} ...${field("replicas")} />
      <${Select} label="Cleanup policy" options=${policies} hint="Delete old records, or keep the latest of each key" ...${field("policy")} />
      <${TextField} label="Retention" placeholder=${placeholder(readable("retention.ms", defaultOf("retention.ms")))} pattern=" *(-1|.*[A-Za-z].*) *"
        title="A duration with a unit, or -1" hint="Such as 12h or 7d, or -1 for no limit" ...${field("retention")} />
    </div>
    ${replicas === 1 && (defaults?.brokers ?? 0) > 1 && html`<${Notice} tone="warn">With one replica, the records are unavailable while their broker is down, and lost with its disk.<//>`}
    <${ConfigRows} rows=${rows} setRows=${setRows} known=${defaults?.configs ?? []} />
  <//>`;
}

/** @param {{ policy: string, retention: string }} form @param {ConfigRow[]} rows */
function configsOf(form, rows) {
  const fields = [["cleanup.policy", form.policy], ["retention.ms", form.retention.trim()]].filter(([, value]) => value);
  const configs = new Map(/** @type {[string, string][]} */ (fields));
  for (const row of rows.filter((row) => row.key.trim() || row.value)) {
    if (configs.has(row.key.trim())) throw new Error(`${row.key} is given twice; remove one of the values.`);
    configs.set(row.key.trim(), row.value);
  }
  return Object.fromEntries(configs);
}

/** @param {{ rows: ConfigRow[], setRows: (change: (rows: ConfigRow[]) => ConfigRow[]) => void, known: Defaults["configs"] }} props */
function ConfigRows({ rows, setRows, known }) {
  /** @param {ConfigRow} row @param {"key" | "value"} name */
  const setter = (row, name) => (/** @type {string} */ value) => setRows((rows) => rows.map((it) => (it.id === row.id ? { ...it, [name]: value } : it)));
  const add = () => setRows((rows) => [...rows, { id: (rows.at(-1)?.id ?? 0) + 1, key: "", value: "" }]);
  return html`${rows.map((row, index) => {
      const config = known.find((config) => config.name === row.key.trim());
      return html`<div class="topic-config-row" key=${row.id}>
        <${TextField} label=${`Config ${index + 1}`} mono value=${row.key} onChange=${setter(row, "key")} suggestions=${known.map((config) => config.name)} hint=${config?.documentation} />
        <${TextField} label=${`Value ${index + 1}`} mono value=${row.value} onChange=${setter(row, "value")} suggestions=${config?.choices} placeholder=${config?.value ?? ""} />
        <${Button} kind="ghost" icon="close" label=${`Remove config ${index + 1}`} onClick=${() => setRows((rows) => rows.filter((it) => it.id !== row.id))} />
      </div>`;
    })}
    <div><${Button} small icon="plus" onClick=${add}>Add config<//></div>`;
}
