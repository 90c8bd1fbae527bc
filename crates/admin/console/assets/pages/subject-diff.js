// The differences between two versions of a subject, line by line.

import { Code, html, indentJson, Text, useMemo } from "../ui.js";

/**
 * @typedef {import("./subject.js").Version} Version
 * @typedef {{ sign: " " | "-" | "+", text: string }} Line
 */

/** The most added and removed lines for which the shortest diff is found. Its memory grows with their square. */
const EDITS_MAX = 3000;
/** The unchanged lines that are shown around a change. */
const CONTEXT_LINES = 6;

/** @type {[string, (version: Version) => string][]} */
const PARTS = [
  ["Type", ({ type }) => type],
  ["Schema", ({ schema }) => indentJson(schema).trimEnd()],
  ["References", ({ references }) => references.map((it) => `${it.name}: ${it.subject}, version ${it.version}`).join("\n")],
  ["Metadata", ({ metadata }) => (metadata ? JSON.stringify(metadata, null, 2) : "")],
  ["Rules", ({ rule_set }) => (rule_set ? JSON.stringify(rule_set, null, 2) : "")],
];

/** @param {{ older: Version, newer: Version }} props */
export function Diff({ older, newer }) {
  const parts = useMemo(() => {
    const lines = (/** @type {string} */ text) => (text ? text.split(/\r?\n/) : []);
    const all = PARTS.map(([title, text]) => ({ title, lines: diff(lines(text(older)), lines(text(newer))) }));
    const changed = all.filter(({ lines }) => lines.some(({ sign }) => sign !== " "));
    return changed.map(({ title, lines }) => html`${changed.length + Number(title !== "Schema") > 1 && html`<h3>${title}</h3>`}<div class="diff"><${Code}>${hunks(lines)}<//></div>`);
  }, [older.guid, newer.guid]);
  return html`<div class="stack">
    <p class="muted" role="status">${parts.length > 0 ? "Changes" : "No changes"} from version ${older.version} to version ${newer.version}</p>
    ${parts}
  </div>`;
}

/** Renders each run of lines with one sign as one element, and folds long unchanged runs. @param {Line[]} lines */
function hunks(lines) {
  const starts = lines.flatMap(({ sign }, index) => (sign === lines[index - 1]?.sign ? [] : [index]));
  /** @param {Line[]} run */
  const block = (run) => run.length > 0 && html`<${{ " ": "span", "-": "del", "+": "ins" }[run[0].sign]}><${Text} value=${run.map(({ sign, text }) => `${sign} ${text}`).join("\n")} multiline /><//>`;
  return starts.map((start, index) => {
    const run = lines.slice(start, starts[index + 1]);
    const [head, tail] = [index > 0 ? CONTEXT_LINES : 0, index < starts.length - 1 ? CONTEXT_LINES : 0];
    const folded = run.length - head - tail;
    if (run[0].sign !== " " || folded <= CONTEXT_LINES) return block(run);
    return [block(run.slice(0, head)), html`<span class="diff-fold">${folded} unchanged lines</span>`, block(run.slice(run.length - tail))];
  });
}

/** Finds the shortest edit script with Myers' algorithm, or beyond the limit replaces all lines. @param {string[]} before @param {string[]} after @returns {Line[]} */
function diff(before, after) {
  // `rounds[d][i]` is the furthest position in `before` after `d` edits, of which `i` are removals.
  /** @type {Int32Array[]} */
  const rounds = [];
  /** @type {(d: number, i: number) => boolean} */
  const isAddition = (d, i) => i === 0 || (i < d && rounds[d - 1][i - 1] < rounds[d - 1][i]);
  /** @type {(d: number, i: number) => number} */
  const start = (d, i) => (d === 0 ? 0 : isAddition(d, i) ? rounds[d - 1][i] : rounds[d - 1][i - 1] + 1);
  /** @param {number} d @param {number} i */
  function trace(d, i) {
    /** @type {Line[]} */
    const lines = [];
    for (; d >= 0; d -= 1) {
      const x = start(d, i);
      for (let at = rounds[d][i] - 1; at >= x; at -= 1) lines.push({ sign: " ", text: before[at] });
      if (d === 0) break;
      const added = isAddition(d, i);
      lines.push(added ? { sign: "+", text: after[x + d - 2 * i - 1] } : { sign: "-", text: before[x - 1] });
      if (!added) i -= 1;
    }
    return lines.reverse();
  }
  for (let d = 0; d <= EDITS_MAX; d += 1) {
    rounds.push(new Int32Array(d + 1));
    for (let i = 0; i <= d; i += 1) {
      const shift = d - 2 * i;
      let x = start(d, i);
      while (x < before.length && before[x] === after[x + shift]) x += 1;
      rounds[d][i] = x;
      if (x === before.length && x + shift === after.length) return trace(d, i);
    }
  }
  /** @type {(sign: Line["sign"], texts: string[]) => Line[]} */
  const all = (sign, texts) => texts.map((text) => ({ sign, text }));
  return [...all("-", before), ...all("+", after)];
}
