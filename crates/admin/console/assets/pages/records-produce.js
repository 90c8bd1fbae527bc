// The dialog that produces one record, either a new one or a copy of a stored one.

import { api, Button, Dialog, html, Select, TextArea, TextField, toast, useMemo, useState } from "../ui.js";
import { bytesOf, hex } from "./records-bytes.js";

/** @typedef {{ text: string, encoding: string }} Input */
/** @typedef {import("./records-stream.js").Data} Data */
/** @typedef {import("./records-stream.js").KafkaRecord} KafkaRecord */

/** Longer binary data is edited as base64, because its hex might not fit a request. */
const HEX_BYTES_MAX = 4096;
/** A header name of this length may have been truncated. */
const HEADER_NAME_BYTES_MAX = 16_380;

/** @param {string} nullLabel */
const encodings = (nullLabel) => [{ value: "text", label: "Text" }, { value: "hex", label: "Hex" }, { value: "base64", label: "Base64" }, { value: "null", label: nullLabel }];

/** @param {Input} input */
const toData = (input) => (input.encoding === "null" ? null : input);

/** Returns the stored bytes as text only if a form field would keep them. @param {Data | null} data @param {boolean} [multiline] @returns {Input} */
function toInput(data, multiline) {
  if (!data) return { text: "", encoding: "null" };
  const bytes = bytesOf(data.base64 ?? "");
  const text = new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes);
  if (!/[\p{Cc}\uFFFD]/u.test(multiline ? text.replace(/[\n\t]/g, "") : text)) return { text, encoding: "text" };
  return bytes.length > HEX_BYTES_MAX ? { text: data.base64 ?? "", encoding: "base64" } : { text: hex(bytes, ""), encoding: "hex" };
}

/** Whether the page has every byte of the record. @param {KafkaRecord} record */
function isComplete({ key, value, headers, header_count }) {
  const isWhole = (/** @type {Data | null} */ data) => !data || !data.truncated || atob(data.base64 ?? "").length === data.size_bytes;
  const isExact = (/** @type {string} */ name) => !name.includes("\uFFFD") && new TextEncoder().encode(name).length <= HEADER_NAME_BYTES_MAX;
  return isWhole(key) && isWhole(value) && headers.length === header_count && headers.every((header) => isExact(header.key) && isWhole(header.value));
}

/** Without `onResend`, the record is only a preview. @param {{ record: KafkaRecord, onResend?: (record: KafkaRecord) => void }} props */
export function ResendButton({ record, onResend }) {
  const reason = onResend && !isComplete(record) && "The page does not have all bytes of this record. Export it, and write the file with kastle produce.";
  return html`<${Button} small icon="send" needs="change" disabled=${!onResend} reason=${reason} onClick=${() => onResend?.(record)}>Resend<//>`;
}

/** @param {{ topic: string, original?: KafkaRecord, onClose: () => void, onProduced: () => void }} props */
export function ProduceDialog({ topic: source, original, onClose, onProduced }) {
  const [topic, setTopic] = useState(source);
  const [key, setKey] = useState(() => toInput(original?.key ?? null));
  const [value, setValue] = useState(() => (original ? toInput(original.value, true) : { text: "", encoding: "text" }));
  const [headers, setHeaders] = useState(() => (original?.headers ?? []).map((header) => ({ key: header.key, ...toInput(header.value) })));
  const [partition, setPartition] = useState(String(original?.partition ?? ""));
  // If a response is lost, sending the same record again with this id does not duplicate it.
  const requestId = useMemo(() => crypto.getRandomValues(new Uint32Array(4)).join("-"), []);
  async function submit() {
    const produced = await api.post("records/produce", {
      topic,
      partition: partition === "" ? null : Number(partition),
      key: toData(key),
      value: toData(value),
      headers: headers.map(({ key: name, ...input }) => ({ key: name, value: toData(input) })),
      request_id: requestId,
    });
    toast(`Produced a record to partition ${produced.partition}${produced.offset === null ? "" : ` at offset ${produced.offset}`}.`);
    onProduced();
  }
  /** @param {number} index @param {object} changes */
  const setHeader = (index, changes) => setHeaders((old) => old.map((header, at) => (at === index ? { ...header, ...changes } : header)));
  /** Another topic may lack the partition, or place the key elsewhere. @param {string} name */
  function changeTopic(name) {
    setTopic(name);
    setPartition(name === source ? String(original?.partition) : "");
  }
  const title = original ? `Resend offset ${original.offset} of partition ${original.partition}` : `Produce a record to ${topic}`;
  return html`<${Dialog} wide title=${title} submitLabel="Produce" onSubmit=${submit} onClose=${onClose}>
    ${original && html`<${TextField} mono required label="Topic" hint="The copy gets a new offset and timestamp." value=${topic} onChange=${changeTopic} />`}
    <div class="produce-row"><${DataInput} label="Key" nullLabel="No key" input=${key} onChange=${setKey} /></div>
    <div class="produce-row"><${DataInput} label="Value" nullLabel="Tombstone" multiline input=${value} onChange=${setValue} /></div>
    ${headers.map(
      ({ key: name, ...input }, index) => html`<div class="produce-row produce-header">
        <${TextField} mono required=${!original} label="Header ${index + 1} name" value=${name} onChange=${(/** @type {string} */ key) => setHeader(index, { key })} />
        <${DataInput} label="Header ${index + 1} value" nullLabel="Null" input=${input} onChange=${(/** @type {Input} */ changed) => setHeader(index, changed)} />
        <${Button} kind="ghost" icon="trash" label="Remove header ${index + 1}" onClick=${() => setHeaders(headers.filter((_, at) => at !== index))} />
      </div>`,
    )}
    <div><${Button} small icon="plus" onClick=${() => setHeaders([...headers, { key: "", text: "", encoding: "text" }])}>Add header<//></div>
    <${TextField} label="Partition" type="number" min="0" placeholder="Automatic" hint="By default, the key determines the partition as in Kafka's Java client." value=${partition} onChange=${setPartition} />
  <//>`;
}

/** Typing turns a null into text, and choosing null clears the text. @param {{ label: string, nullLabel: string, multiline?: boolean, input: Input, onChange: (input: Input) => void }} props */
function DataInput({ label, nullLabel, multiline, input, onChange }) {
  const isNull = input.encoding === "null";
  const type = (/** @type {string} */ text) => onChange({ text, encoding: isNull ? "text" : input.encoding });
  const choose = (/** @type {string} */ encoding) => onChange({ text: encoding === "null" ? "" : input.text, encoding });
  return html`<${multiline ? TextArea : TextField} mono label=${label} placeholder=${isNull ? "null" : "Empty, but not null"} value=${input.text} onChange=${type} />
    <${Select} label="${label} format" options=${encodings(nullLabel)} value=${input.encoding} onChange=${choose} />`;
}
