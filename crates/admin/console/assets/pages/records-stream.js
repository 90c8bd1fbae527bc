// The state of the record list, filled from the streams of a scan or a live view.
//
// A list has at most one stream. A live view closes its stream while it is paused or its tab is hidden, because a
// browser has only six connections per host, and later resumes from its cursor.

import { api, ApiError, useLayoutEffect, useMemo, useReducer } from "../ui.js";

/**
 * @typedef {{ format: string, text: string, size_bytes: number, truncated: boolean, schema_id?: number, schema_guid?: string, error?: string | null, base64?: string }} Data
 * @typedef {{ partition: number, offset: string, timestamp: string, key: Data | null, value: Data | null, headers: { key: string, value: Data | null }[],
 *   header_count: number, compression: string, transactional: boolean, transaction?: string }} KafkaRecord
 * @typedef {{ partitions: number[], message: string, skipped: boolean }} ReadError
 * @typedef {{ partition: number, offset: string, hidden_offsets: string }} OpenTransaction
 * @typedef {{ scanned_records: number, scanned_bytes: number, remaining_offsets: string, undecoded_records: number }} Progress
 * @typedef {Record<string, string | number | boolean | undefined>} ScanParams
 * @typedef {"top" | "bottom"} Side
 */

/** A longer list is replaced by the next page. */
const ROWS_MAX = 2000;
const LIVE_ROWS_MAX = 300;
const RENDER_DELAY_MS = 60;

/** @param {KafkaRecord} record */
export const recordId = (record) => `${record.partition}:${record.offset}`;

export class RecordList {
  /** @type {KafkaRecord[]} */
  rows = [];
  /** The position beyond each end of the list, if there may be more records. @type {Record<Side, string | null>} */
  cursors = { top: null, bottom: null };
  /** The end that was loaded last. @type {Side} */
  side = "bottom";
  /** "running", "canceled", "failed", "paused", "hidden", or the reason that the server gave for the end. */
  state = "running";
  /** @type {ApiError | undefined} */
  error;
  /** @type {ReadError[]} */
  readErrors = [];
  /** @type {OpenTransaction[]} */
  openTransactions = [];
  /** @type {string[]} */
  notices = [];
  /** @type {Progress | undefined} */
  progress;
  /** The totals of the streams before the current one. */
  earlier = { records: 0, bytes: 0, undecoded: 0 };
  totalOffsets = 0;
  skippedOffsets = 0;
  /** Whether the last stream of the top end reached the end of the log. */
  isTopComplete = false;
  controller = new AbortController();
  timer = 0;

  /** @param {ScanParams} params @param {boolean} isLive @param {() => void} render */
  constructor(params, isLive, render) {
    this.params = params;
    this.isLive = isLive;
    this.render = render;
    this.isSearch = Boolean(params.search || params.path);
    this.isNewestFirst = isLive || (params.from ?? "newest") === "newest";
  }

  /** Loads the next page at one end. @param {Side} side */
  async load(side) {
    const cursor = this.cursors[side];
    const direction = (side === "bottom") === this.isNewestFirst ? "older" : "newer";
    const replaces = cursor === null || this.rows.length >= ROWS_MAX;
    const known = new Set(this.rows.map(recordId));
    const { progress, earlier } = this;
    if (progress) this.earlier = { records: earlier.records + progress.scanned_records, bytes: earlier.bytes + progress.scanned_bytes, undecoded: earlier.undecoded + progress.undecoded_records };
    this.progress = undefined;
    this.side = side;
    await this.read("records", { ...this.params, direction, cursor: cursor ?? undefined }, (line) => {
      if (line.type === "start") {
        if (replaces) {
          this.rows = [];
          this.cursors[side === "top" ? "bottom" : "top"] = line.opposite_cursor;
        }
        this.cursors[side] = line.cursor;
        this.openTransactions = line.open_transactions;
        if (cursor === null) this.notices = line.notices;
        this.totalOffsets = Math.max(cursor === null ? 0 : this.totalOffsets, Number(line.remaining_offsets));
      } else if (line.type === "record") {
        // A canceled scan continues from its last progress line, which may be before its last record.
        if (!known.has(recordId(line))) this.insert(line, side, direction);
      } else {
        this.progress = line;
        if (line.cursor || line.type === "end") this.cursors[side] = line.cursor;
        if (line.type === "end") this.finish(line, side);
      }
    });
  }

  /** @param {{ reason: string, errors: ReadError[], remaining_offsets: string }} line @param {Side} side */
  finish(line, side) {
    this.state = line.reason;
    this.setReadErrors(line.errors);
    this.isTopComplete = side === "top" && line.reason === "end";
    // Only the newer end of a log grows, and its button is at the top.
    if (line.reason === "end" && !(side === "top" && this.isNewestFirst)) this.cursors[side] = null;
  }

  /** A search may report a match before an earlier one of another partition. @param {KafkaRecord} record @param {Side} side @param {string} direction */
  insert(record, side, direction) {
    const rows = side === "top" ? this.rows.toReversed() : [...this.rows];
    const sign = direction === "older" ? 1 : -1;
    const follows = (/** @type {KafkaRecord} */ row) => row.partition !== record.partition && sign * (Number(record.timestamp) - Number(row.timestamp)) > 0;
    let at = rows.length;
    while (this.isSearch && at > 0 && follows(rows[at - 1])) at -= 1;
    rows.splice(at, 0, record);
    this.rows = side === "top" ? rows.reverse() : rows;
  }

  /** Starts or resumes the live view. @returns {Promise<void>} */
  async follow() {
    if (document.hidden) return this.stop("hidden");
    /** The records of an interval count only once the cursor after them has arrived. @type {KafkaRecord[]} */
    let arrived = [];
    let wasConnected = false;
    await this.read("records/live", { ...this.params, cursor: this.cursors.top ?? undefined }, (line) => {
      if (line.type === "record") return void arrived.unshift(line);
      if (line.type === "end") return void (this.state = line.reason);
      if (arrived.length > 0) this.rows = [...arrived, ...this.rows].slice(0, LIVE_ROWS_MAX);
      arrived = [];
      this.cursors.top = line.cursor ?? this.cursors.top;
      this.skippedOffsets += Number(line.skipped_offsets);
      this.openTransactions = line.open_transactions;
      this.setReadErrors(line.errors);
      wasConnected = true;
    });
    // The node closes the stream when the session ends, and only a new request leads to the login page.
    if (wasConnected && this.state === "failed" && this.error?.status === 0) await this.follow();
  }

  /** Skipped batches stay skipped, while an unavailable partition is retried. @param {ReadError[]} errors */
  setReadErrors(errors) {
    const skipped = this.readErrors.filter((old) => old.skipped && !errors.some((error) => error.message === old.message));
    this.readErrors = [...errors, ...skipped].slice(0, 20);
  }

  /** @param {string} path @param {ScanParams} body @param {(line: any) => void} apply */
  async read(path, body, apply) {
    this.controller.abort();
    this.controller = new AbortController();
    const { signal } = this.controller;
    this.state = "running";
    this.error = undefined;
    this.render();
    try {
      for await (const line of api.stream(path, undefined, { signal, body })) {
        if (signal.aborted) return;
        if (line.type === "error") throw new ApiError(line.status, line.code, line.message);
        apply(line);
        this.timer ||= window.setTimeout(() => {
          this.timer = 0;
          this.render();
        }, RENDER_DELAY_MS);
      }
      if (this.state === "running") throw new ApiError(0, "INTERRUPTED", "The connection to the node closed before the end of the results.");
    } catch (thrown) {
      if (signal.aborted) return;
      this.state = "failed";
      this.error = ApiError.from(thrown);
    }
    this.render();
  }

  /** @param {string} state */
  stop(state) {
    this.controller.abort();
    this.state = state;
    this.render();
  }
}

/** Runs a scan or a live view whenever `params` or `generation` change. @param {ScanParams} params @param {boolean} isLive @param {number} generation */
export function useRecordList(params, isLive, generation) {
  const [, render] = useReducer((/** @type {number} */ count) => count + 1, 0);
  const list = useMemo(() => new RecordList(params, isLive, () => render(undefined)), [JSON.stringify(params), isLive, generation]);
  useLayoutEffect(() => {
    const onVisibility = () => {
      if (document.hidden && list.state === "running") list.stop("hidden");
      else if (!document.hidden && list.state === "hidden") list.follow();
    };
    if (isLive) document.addEventListener("visibilitychange", onVisibility);
    if (isLive) list.follow();
    else list.load("bottom");
    return () => {
      document.removeEventListener("visibilitychange", onVisibility);
      clearTimeout(list.timer);
      list.controller.abort();
    };
  }, [list]);
  return list;
}
