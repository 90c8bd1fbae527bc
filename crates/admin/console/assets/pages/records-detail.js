// One record in full: its key, value and headers as text, JSON or hex, and the export of records.

import { api, ApiError, Badge, Button, Code, CopyButton, ErrorNotice, format, href, html, Json, KeyValues, Notice, Segmented, sentence, Table, Text, toast, useAction, useApi, useQuery, useState } from "../ui.js";
import { bytesOf, hex } from "./records-bytes.js";
import { formatParams, KEY_SEARCH } from "./records-form.js";
import { ResendButton } from "./records-produce.js";

/** @typedef {import("./records-stream.js").Data} Data */
/** @typedef {import("./records-stream.js").KafkaRecord} KafkaRecord */
/** @typedef {(record: KafkaRecord) => void} OnResend */

/** The characters that are shown until the user asks for all. Laying out megabytes blocks the page. */
const SHOWN_LENGTH_MAX = 100_000;
/** A longer key does not fit a search. */
const KEY_LENGTH_MAX = 1000;
/** @type {Record<string, string>} */
const FORMAT_LABELS = { text: "Text", json: "JSON", binary: "Binary", avro: "Avro", protobuf: "Protobuf", json_schema: "JSON Schema", number: "Number", consumer_offsets: "Coordinator" };
/** @type {Record<string, [import("../ui.js").Tone, string]>} */
const TRANSACTION_BADGES = { committed: ["ok", "Committed"], aborted: ["bad", "Aborted"], open: ["warn", "Open"] };

/** @param {Data} data */
export const formatLabel = (data) => FORMAT_LABELS[data.format] ?? data.format;

/** @param {Data} data */
const isJson = (data) => !["text", "binary", "number"].includes(data.format);

/** Shows JSON without the escapes that it does not need, such as those that Python writes for letters outside ASCII. @param {Data} data */
const shownText = (data) => (isJson(data) ? data.text.replace(/(?:\\u[0-9a-fA-F]{4})+|\\["\\/]/g, (run) => JSON.stringify(JSON.parse(`"${run}"`)).slice(1, -1)) : data.text);

/** @param {string} topic @param {KafkaRecord} record @param {import("../ui.js").Query} query */
export const recordHref = (topic, record, query) => href("/topic/records", { name: topic, record: `${record.partition}:${record.offset}`, ...formatParams(query) });

/** Shows a row of the list at once, and then the full record. @param {{ topic: string, preview: KafkaRecord, onResend: OnResend }} props */
export function ExpandedRecord({ topic, preview, onResend }) {
  /** @type {import("../ui.js").Resource<KafkaRecord>} */
  const full = useApi("records/one", { topic, partition: preview.partition, offset: preview.offset, ...formatParams(useQuery()[0]) });
  return html`<div class="stack"><${ErrorNotice} error=${full.error} /><${RecordDetail} topic=${topic} record=${full.data ?? preview} onResend=${full.data && onResend} /></div>`;
}

/** @param {{ topic: string, record: KafkaRecord, onResend?: OnResend }} props */
export function RecordDetail({ topic, record, onResend }) {
  const { key, value, headers } = record;
  const [query] = useQuery();
  const listHref = (/** @type {object} */ params) => href("/topic/records", { name: topic, ...params, ...formatParams(query) });
  const transaction = TRANSACTION_BADGES[record.transaction ?? ""];
  const facts = [
    ["Partition", String(record.partition)],
    ["Offset", record.offset],
    ["Timestamp", timestampText(record)],
    ["Compression", record.compression],
    transaction && ["Transaction", html`<${Badge} tone=${transaction[0]}>${transaction[1]}<//>`],
  ].filter(Boolean);
  const isKeySearchable = key && key.text && !key.truncated && key.text.length <= KEY_LENGTH_MAX;
  /** @type {import("../ui.js").Column<KafkaRecord["headers"][0]>[]} */
  const columns = [
    { key: "key", label: "Header", render: (header) => html`<${Text} mono value=${header.key} />` },
    { key: "value", label: "Value", wide: true, render: (header) => html`<${DataText} data=${header.value} />` },
  ];
  return html`<div class="record-detail">
    <div class="stack">
      <${DataView} label="Key" data=${key} />
      <${DataView} label="Value" data=${value} />
      ${headers.length > 0 && html`<div class="record-headers"><${Table} label="Headers" rows=${headers} columns=${columns} /></div>`}
      ${record.header_count > headers.length && html`<p class="muted small">Showing ${format.count(headers.length)} of ${format.plural(record.header_count, "header")}. An export has all of them.</p>`}
    </div>
    <div class="stack">
      <${KeyValues} items=${facts} />
      <div class="row">
        <${Button} small icon="link" href=${recordHref(topic, record, query)}>Link<//>
        <${Button} small icon="records" href=${listHref({ partitions: record.partition, from: "offset", offset: record.offset })}>Browse from here<//>
        ${isKeySearchable && html`<${Button} small icon="key" href=${listHref({ search: key.text, ...KEY_SEARCH })}>Same key<//>`}
        <${ExportButton} topic=${topic} records=${[record]} kind="json">Export record<//>
        <${ResendButton} record=${record} onResend=${onResend} />
      </div>
    </div>
  </div>`;
}

/** @param {KafkaRecord} record */
export function timestampText(record) {
  return record.timestamp === "-1" ? "None" : format.time(record.timestamp, { millis: true });
}

/** A key or a value on one line. Null is a badge, so that no text can imitate it. @param {{ data: Data | null, truncate?: boolean, nullLabel?: string }} props */
export function DataText({ data, truncate, nullLabel = "null" }) {
  if (!data) return html`<${Badge}>${nullLabel}<//>`;
  const hasLabel = !["text", "json", "number"].includes(data.format);
  const text = truncate && data.format !== "text" ? shownText(data).replace(/\s*\n\s*/g, " ") : shownText(data);
  return html`<span class="record-data">
    ${hasLabel && html`<${Badge} tone="info">${data.format === "binary" ? "Hex" : formatLabel(data)}<//>`}
    <${Text} mono truncate=${truncate} value=${data.truncated ? `${text}…` : text} />
  </span>`;
}

/** @param {{ label: string, data: Data | null }} props */
function DataView({ label, data }) {
  const [choice, setChoice] = useState("");
  const [showsAll, setShowsAll] = useState(false);
  if (!data || data.size_bytes === 0) {
    const shown = html`<${DataText} data=${data} nullLabel=${label === "Value" ? "null (tombstone)" : "null"} />`;
    return html`<div class="row"><strong>${label}</strong>${shown}</div>`;
  }
  const decodedView = isJson(data) ? "JSON" : data.format === "number" ? "Number" : "";
  const views = [decodedView, "Text", "Hex"].filter(Boolean);
  const view = views.includes(choice) ? choice : decodedView || (data.format === "binary" ? "Hex" : "Text");
  const text = view === decodedView || data.base64 === undefined ? shownText(data) : rawText(data.base64, view, showsAll);
  const isCut = !showsAll && text.length > SHOWN_LENGTH_MAX;
  const shown = isCut ? text.slice(0, SHOWN_LENGTH_MAX) : text;
  const copied = view === "Hex" && data.base64 !== undefined && data.format !== "binary" ? hex(bytesOf(data.base64), "") : view === "Text" && data.base64 !== undefined ? rawText(data.base64, view, true) : data.text;
  return html`<div class="record-view" role="group" aria-label=${label}>
    <div class="row">
      <strong>${label}</strong>
      <${Badge} tone="info">${formatLabel(data)}<//>
      ${(data.schema_id ?? data.schema_guid) && html`<${Badge}>Schema ${data.schema_id ?? data.schema_guid}<//>`}
      <span class="muted small">${format.bytes(data.size_bytes)}</span>
      <span class="spacer" />
      <${Segmented} label="Show the ${label.toLowerCase()} as" hideLabel options=${views} value=${view} onChange=${setChoice} />
      ${!data.truncated && html`<${CopyButton} label="Copy the ${label.toLowerCase()}" text=${copied} />`}
    </div>
    ${data.error && html`<${Notice} tone="warn">${sentence(data.error)}<//>`}
    <div class=${view === "Hex" ? "record-hex" : undefined}><${view === "JSON" ? Json : Code} text=${shown} /></div>
    ${isCut && html`<div><${Button} small onClick=${() => setShowsAll(true)}>Show all<//></div>`}
    ${data.truncated && data.base64 !== undefined && html`<p class="muted small">Only the start is shown. Export the record to get all ${format.bytes(data.size_bytes)}.</p>`}
  </div>`;
}

/** Returns the stored bytes as UTF-8, or as a hex dump. @param {string} base64 @param {string} view @param {boolean} isComplete */
function rawText(base64, view, isComplete) {
  const bytes = bytesOf(base64);
  if (view === "Text") return new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes);
  const lines = [];
  for (let at = 0; at < bytes.length && (isComplete || at < SHOWN_LENGTH_MAX / 4); at += 16) {
    const line = bytes.subarray(at, at + 16);
    const printable = String.fromCharCode(...line.map((byte) => (byte >= 32 && byte < 127 ? byte : 46)));
    lines.push(`${at.toString(16).padStart(8, "0")}  ${hex(line, " ").padEnd(47)}  ${printable}`);
  }
  return lines.join("\n");
}

/** Downloads these records with their full contents. @param {{ topic: string, records: KafkaRecord[], kind: "json" | "csv", children: import("../ui.js").Children }} props */
export function ExportButton({ topic, records, kind, children }) {
  const [query] = useQuery();
  const action = useAction(async () => {
    try {
      const response = await api.send("POST", api.url("records/export"), { topic, format: kind, ...formatParams(query), records: records.map(({ partition, offset }) => ({ partition, offset })) });
      const link = document.createElement("a");
      link.href = URL.createObjectURL(await response.blob());
      link.download = /filename="(.*)"/.exec(response.headers.get("content-disposition") ?? "")?.[1] ?? "records";
      link.click();
      setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
      const missing = Number(response.headers.get("kastle-missing-records"));
      const exported = `Exported ${format.plural(records.length - missing, "record")}.`;
      toast(missing ? `${exported} Retention or compaction has deleted ${format.count(missing)} more.` : exported, missing ? "warn" : "ok");
    } catch (thrown) {
      toast(sentence(ApiError.from(thrown).message), "bad");
    }
  });
  return html`<${Button} small icon="download" busy=${action.busy} disabled=${records.length === 0} onClick=${action.run}>${children}<//>`;
}
