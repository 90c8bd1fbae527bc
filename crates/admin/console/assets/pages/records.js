// The record browser of a topic: a list from a position, a search, a live view, or one linked record.

import { Badge, Button, Card, Denied, Empty, ErrorNotice, format, href, html, Load, Loading, Notice, Notices, Table, unavailableReason, useApi, useQuery, useSession, useState } from "../ui.js";
import { DataText, ExpandedRecord, ExportButton, RecordDetail, recordHref, timestampText } from "./records-detail.js";
import { formatParams, RecordsForm, scanParams } from "./records-form.js";
import { ProduceDialog } from "./records-produce.js";
import { recordId, useRecordList } from "./records-stream.js";
import { TopicHeader } from "./topic-header.js";

/** @typedef {import("./records-stream.js").KafkaRecord} KafkaRecord */
/** @typedef {import("./records-stream.js").RecordList} RecordList */
/** @typedef {import("./records-detail.js").OnResend} OnResend */

/** The causes of a scan that ended before its page was full. @type {Record<string, string>} */
const INTERRUPTIONS = {
  time: "It reached its time limit.",
  bytes: "It reached its limit on the data to read.",
  canceled: "You canceled it.",
  errors: "Some partitions are unavailable.",
};

export function RecordsPage() {
  const [query] = useQuery();
  const topic = query.name ?? "";
  const hidden = unavailableReason(useSession(), "records");
  const [dialog, setDialog] = useState(/** @type {{ original?: KafkaRecord } | null} */ (null));
  const resend = (/** @type {KafkaRecord} */ original) => setDialog({ original });
  const [generation, setGeneration] = useState(0);
  const refresh = () => setGeneration((count) => count + 1);
  return html`<${TopicHeader} name=${topic} tab="records" onChange=${refresh}>
      <${Button} icon="send" needs="change" onClick=${() => setDialog({})}>Produce record<//>
    <//>
    ${hidden
      ? html`<${Card}><${Empty} icon="lock" title="Record contents are hidden">${hidden}<//><//>`
      : query.record
        ? html`<${LinkedRecord} key=${query.record} topic=${topic} id=${query.record} onResend=${resend} />`
        : html`<${Browser} topic=${topic} generation=${generation} onRefresh=${refresh} onResend=${resend} />`}
    ${dialog && html`<${ProduceDialog} topic=${topic} original=${dialog.original} onClose=${() => setDialog(null)} onProduced=${() => query.live || refresh()} />`}`;
}

/** @param {{ topic: string, id: string, onResend: OnResend }} props */
function LinkedRecord({ topic, id, onResend }) {
  const [partition, offset] = id.split(":");
  const formats = formatParams(useQuery()[0]);
  const record = useApi("records/one", { topic, partition, offset, ...formats });
  return html`<div><${Button} small icon="chevron-left" href=${href("/topic/records", { name: topic, ...formats })}>All records<//></div>
    <${Load} resource=${record}>${(/** @type {KafkaRecord} */ data) => html`<${Card} title="Record"><${RecordDetail} topic=${topic} record=${data} onResend=${onResend} /><//>`}<//>`;
}

/** @param {{ topic: string, generation: number, onRefresh: () => void, onResend: OnResend }} props */
function Browser({ topic, generation, onRefresh, onResend }) {
  const [query] = useQuery();
  const list = useRecordList(scanParams(query), query.live === "true", generation);
  const { rows, error } = list;
  if (rows.length === 0 && error?.status === 403) return html`<${Card}><${Denied} error=${error} /><//>`;
  /** @type {import("../ui.js").Column<KafkaRecord>[]} */
  const columns = [
    { key: "timestamp", label: "Timestamp", render: (record) => html`<span class="nowrap">${timestampText(record)}</span>` },
    { key: "partition", label: "Partition", numeric: true, render: (record) => String(record.partition) },
    { key: "offset", label: "Offset", numeric: true, render: (record) => html`<a href=${recordHref(topic, record, query)}>${record.offset}</a>` },
    { key: "key", label: "Key", render: (record) => html`<div class="record-key"><${DataText} truncate data=${record.key} /></div>` },
    { key: "value", label: "Value", wide: true, render: (record) => html`<${ValueCell} record=${record} showsTransactions=${Boolean(list.params.uncommitted)} />` },
    { key: "size", label: "Size", numeric: true, render: (record) => format.bytes((record.key?.size_bytes ?? 0) + (record.value?.size_bytes ?? 0)) },
  ];
  const expand = (/** @type {KafkaRecord} */ record) => html`<${ExpandedRecord} topic=${topic} preview=${record} onResend=${onResend} />`;
  return html`<${Card}><${RecordsForm} onRefresh=${onRefresh} /><//>
    <${ListNotices} list=${list} />
    <${Card} flush>
      <div class="records-status">
        ${list.isLive ? html`<${LiveStatus} list=${list} />` : html`<${ScanStatus} list=${list} />`}
        <span class="spacer" />
        ${!list.isLive && html`<${MoreButton} list=${list} side="top" />`}
        <${ExportButton} topic=${topic} records=${rows} kind="json">Export JSON<//>
        <${ExportButton} topic=${topic} records=${rows} kind="csv">Export CSV<//>
      </div>
      <div class="records-table"><${Table} label="Records" rows=${rows} columns=${columns} rowKey=${recordId} expand=${expand} empty=${html`<${NoRows} list=${list} />`} /></div>
      ${!list.isLive && list.cursors.bottom && (rows.length > 0 || list.side === "top") && html`<div class="records-more"><${MoreButton} list=${list} side="bottom" /></div>`}
    <//>`;
}

/** @param {{ record: KafkaRecord, showsTransactions: boolean }} props */
function ValueCell({ record, showsTransactions }) {
  return html`<div class="record-value">
    <${DataText} truncate data=${record.value} nullLabel="null (tombstone)" />
    ${showsTransactions && record.transactional && html`<${Badge} tone="warn" title="Open the record to see whether it was committed.">In a transaction<//>`}
    ${record.header_count > 0 && html`<span class="muted small nowrap">${format.plural(record.header_count, "header")}</span>`}
  </div>`;
}

/** @param {{ list: RecordList, side: "top" | "bottom" }} props */
function MoreButton({ list, side }) {
  if (!list.cursors[side]) return null;
  const isOlder = (side === "bottom") === list.isNewestFirst;
  return html`<${Button} small icon=${side === "top" ? "up" : "down"} busy=${list.state === "running" && list.side === side} onClick=${() => list.load(side)}>
    ${list.isSearch ? "Search" : "Load"} ${isOlder ? "older" : "newer"}
  <//>`;
}

/** @param {{ list: RecordList }} props */
function ScanStatus({ list }) {
  const { progress, earlier, rows, state, isSearch } = list;
  const found = isSearch ? format.plural(rows.length, "match", "matches") : format.plural(rows.length, "record");
  const searched = `${format.plural(earlier.records + (progress?.scanned_records ?? 0), "record")} (${format.bytes(earlier.bytes + (progress?.scanned_bytes ?? 0))}) searched`;
  const done = progress && list.totalOffsets > 0 ? Math.max(0, 1 - Number(progress.remaining_offsets) / list.totalOffsets) : 0;
  if (state === "running") {
    return html`<span role="status">${isSearch ? "Searching…" : "Loading…"}</span>
      ${isSearch && html`<progress aria-label="Search progress" max="1" value=${done} /><span class="muted">${format.percent(done)} · ${found} · ${searched}</span>`}
      ${(isSearch || progress) && html`<${Button} small icon="stop" onClick=${() => list.stop("canceled")}>Cancel<//>`}`;
  }
  const isComplete = isSearch && !list.cursors.bottom && state === "end" && list.readErrors.length === 0;
  const parts = [
    `${list.isNewestFirst ? "newest" : "oldest"} first`,
    isSearch && searched,
    isComplete ? "search complete" : isSearch && state === "limit" && "there may be more",
    list.isTopComplete && `no ${list.isNewestFirst ? "newer" : "older"} records`,
  ];
  return state !== "failed" && html`<span role="status"><strong>${found}</strong><span class="muted"> · ${parts.filter(Boolean).join(" · ")}</span></span>`;
}

/** @param {{ list: RecordList }} props */
function LiveStatus({ list }) {
  const isRunning = list.state === "running";
  const isConnected = isRunning && list.cursors.top;
  return html`<span role="status"><${Badge} tone=${isConnected ? "ok" : "neutral"}>${isConnected ? "Live" : isRunning ? "Connecting" : "Paused"}<//></span>
    <${Button} small icon=${isRunning ? "pause" : "play"} onClick=${() => (isRunning ? list.stop("paused") : list.follow())}>${isRunning ? "Pause" : "Resume"}<//>
    <span class="muted">${format.plural(list.rows.length, "record")}, newest first</span>
    ${list.skippedOffsets > 0 && html`<${Badge} tone="warn" title="The topic receives more records than a live view reads.">Sampled: about ${format.count(list.skippedOffsets)} skipped<//>`}`;
}

/** @param {{ list: RecordList }} props */
function ListNotices({ list }) {
  const [, setQuery] = useQuery();
  const { state, error, isLive, openTransactions } = list;
  const resume = (/** @type {string} */ label) => html`<${Button} small onClick=${() => (isLive ? list.follow() : list.load(list.side))}>${label}<//>`;
  const undecoded = list.earlier.undecoded + (list.progress?.undecoded_records ?? 0);
  const notices = [
    ...list.notices,
    ...list.readErrors,
    ...(undecoded > 0 ? [`${format.plural(undecoded, "record")} could not be decoded, so only their bytes were searched`] : []),
  ];
  const partitions = openTransactions.slice(0, 5).map((open) => `partition ${open.partition} from offset ${open.offset}`);
  const showUncommitted = html`<${Button} small onClick=${() => setQuery({ uncommitted: true }, { push: true })}>Show uncommitted records<//>`;
  return html`${error && html`<div class="records-error"><${ErrorNotice} error=${error} />${error.status !== 400 && resume("Retry")}</div>`}
    ${isLive && state === "time" && html`<${Notice} title="The live view reached its time limit" actions=${resume("Continue")} />`}
    ${!isLive &&
    INTERRUPTIONS[state] &&
    html`<${Notice} tone="warn" title="The ${list.isSearch ? "search" : "list"} is incomplete" actions=${resume("Continue")}>
      ${INTERRUPTIONS[state]} ${state !== "errors" && list.progress && `Up to ${format.plural(list.progress.remaining_offsets, "record")} have not been read yet.`}
    <//>`}
    <${Notices} notices=${notices} />
    ${openTransactions.length > 0 &&
    html`<${Notice} title="An open transaction hides newer records" actions=${showUncommitted}>
      The records of ${partitions.join(", ")}${openTransactions.length > 5 && " and of other partitions"} appear when it ends.
    <//>`}`;
}

/** Claims that nothing matches only after a complete search. @param {{ list: RecordList }} props */
function NoRows({ list }) {
  const { from, partitions } = list.params;
  const { isSearch } = list;
  if (list.state === "failed") return null;
  if (list.isLive) return html`<${Empty} icon="activity" title=${list.state === "running" ? "Waiting for new records" : "The live view is paused"} />`;
  if (list.state === "running") return html`<${Loading} title=${isSearch ? "Searching…" : "Loading…"} />`;
  if (list.cursors.bottom || list.state !== "end" || list.readErrors.length > 0 || list.openTransactions.length > 0) {
    return html`<${Empty} icon="warn" title=${isSearch ? "No matches so far" : "No records so far"}>Some records have not been read.<//>`;
  }
  const scope = `${partitions ? "these partitions" : "the topic"}${from === "offset" || from === "time" ? ` from this ${from} on` : ""}`;
  return html`<${Empty} icon=${isSearch ? "search" : "empty"} title=${isSearch ? "No records match" : "No records"}>
    ${isSearch ? `The search covered all records of ${scope}.` : `There are no records in ${scope}.`}
  <//>`;
}
