// Charts of values over time. A missing value is a gap, never a zero.

import * as format from "../format.js";
import { html } from "../html.js";
import { theme } from "../theme.js";
import { useLayoutEffect, useRef, useState } from "../vendor/preact.js";
import uPlot from "../vendor/uplot.js";
import { Text, visible } from "./text.js";

/** @typedef {number | null | undefined} Sample */
/** @typedef {{ label: string, values: Sample[] }} Series */
/** @typedef {keyof typeof UNITS} Unit */

const UNITS = {
  bytes: format.bytes,
  byteRate: format.byteRate,
  rate: (/** @type {Sample} */ value) => format.rate(value),
  count: format.compact,
  ms: format.duration,
  seconds: (/** @type {Sample} */ value) => (value === 0 ? "0 s" : format.duration(typeof value === "number" ? value * 1000 : null)),
  percent: format.percent,
};

/** The number of `series-N` classes in the style sheet. Further series repeat the colors with dashes. */
const COLORS = 8;
/** The shortest time axis. */
const SPAN_MS_MIN = 60_000;
const BINARY_STEPS = Array.from({ length: 60 }, (_, power) => 2 ** power);
const WHOLE_STEPS = Array.from({ length: 18 }, (_, power) => [1, 2, 5].map((step) => step * 10 ** power)).flat();
const SECOND_STEPS = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 21_600, 43_200, ...WHOLE_STEPS.map((days) => days * 86_400)];
/** @type {Partial<Record<Unit, number[]>>} */
const STEPS = { bytes: BINARY_STEPS, byteRate: BINARY_STEPS, count: WHOLE_STEPS, seconds: SECOND_STEPS };

/** @param {{ values: Sample[], label?: string }} props */
export function Sparkline({ values, label }) {
  const top = Math.max(...values.map((value) => value ?? 0)) || 1;
  const step = 100 / Math.max(1, values.length - 1);
  const points = values.map((value, index) => {
    if (typeof value !== "number") return "";
    return `${typeof values[index - 1] === "number" ? "L" : "M"}${(index * step).toFixed(1)} ${(22 - (value / top) * 20).toFixed(1)}h0`;
  });
  return html`<svg class="sparkline" viewBox="0 0 100 24" preserveAspectRatio="none" role="img" aria-label=${label} aria-hidden=${!label}><path d=${points.join("")} /></svg>`;
}

/** @param {{ label: string, times: number[], series: Series[], unit?: Unit, spanMs?: number, height?: number }} props */
export function TimeChart({ label, times, series, unit = "count", spanMs, height = 180 }) {
  const host = useRef(/** @type {HTMLDivElement | null} */ (null));
  const plot = useRef(/** @type {uPlot | null} */ (null));
  const [cursor, setCursor] = useState(/** @type {{ index: number, left: number } | null} */ (null));
  const { dark } = theme.use();
  const show = UNITS[unit];
  const shape = [dark, unit, spanMs, height, series.length];
  useLayoutEffect(() => {
    const element = host.current;
    if (!element) return;
    const options = chartOptions(element, { unit, spanMs, height, seriesCount: series.length }, setCursor);
    const chart = new uPlot(options, [[], ...series.map(() => [])], element);
    plot.current = chart;
    const observer = new ResizeObserver(() => element.clientWidth !== chart.width && chart.setSize({ width: element.clientWidth, height }));
    observer.observe(element);
    return () => {
      observer.disconnect();
      chart.destroy();
    };
  }, shape);
  useLayoutEffect(() => plot.current?.setData([times, ...series.map(({ values }) => times.map((_, index) => values[index] ?? null))]), [times, series, ...shape]);

  const latest = (/** @type {Series} */ { values }) => values.slice(-3).findLast((value) => typeof value === "number");
  const isEmpty = !series.some(({ values }) => values.some((value) => typeof value === "number"));
  const entry = (/** @type {number} */ index, /** @type {Sample} */ value) =>
    html`<li><span class="swatch series-${index % COLORS}" /><${Text} value=${series[index].label} truncate /><b>${show(value)}</b></li>`;
  const flipped = cursor && cursor.left > (host.current?.clientWidth ?? 0) / 2;
  return html`<div class="chart">
    <div class="chart-plot" ref=${host} style=${{ height: `${height}px` }} role="img" aria-label=${describe(label, times, series, show)} />
    ${isEmpty && html`<div class="chart-empty">No data yet</div>`}
    ${cursor &&
    html`<div class="chart-tooltip" aria-hidden="true" style=${{ left: `${cursor.left}px`, transform: `translateX(${flipped ? "calc(-100% - 12px)" : "12px"})` }}>
      <div class="muted">${format.time(times[cursor.index])}</div>
      <ul>${series.map(({ values }, index) => entry(index, values[cursor.index]))}</ul>
    </div>`}
    <ul class="chart-legend">${series.map((one, index) => entry(index, latest(one)))}</ul>
  </div>`;
}

/** The text alternative of a chart. @param {string} label @param {number[]} times @param {Series[]} series @param {(value: Sample) => string} show */
function describe(label, times, series, show) {
  const summaries = series.map(({ label: name, values }) => {
    const known = values.filter((value) => typeof value === "number");
    if (known.length === 0) return `${name}: no data.`;
    return `${name}: latest ${show(known.at(-1))}, lowest ${show(Math.min(...known))}, highest ${show(Math.max(...known))}.`;
  });
  const period = times.length > 0 ? `, from ${format.clock(times[0])} to ${format.clock(times.at(-1))}` : "";
  return visible(`${label}${period}. ${summaries.join(" ")}`);
}

/** Resolves a color variable for the canvas. @param {HTMLElement} element @param {string} name */
function color(element, name) {
  element.style.color = `var(--${name})`;
  return getComputedStyle(element).color;
}

/**
 * @param {HTMLElement} element @param {{ unit: Unit, spanMs?: number, height: number, seriesCount: number }} shape
 * @param {(cursor: { index: number, left: number } | null) => void} onCursor
 * @returns {uPlot.Options}
 */
function chartOptions(element, { unit, spanMs, height, seriesCount }, onCursor) {
  const axis = { stroke: color(element, "muted"), font: `11px ${getComputedStyle(element).fontFamily}`, ticks: { show: false } };
  const lines = Array.from({ length: seriesCount }, (_, index) => {
    const stroke = color(element, `series-${index % COLORS}`);
    const fill = seriesCount <= 2 ? stroke.replace("rgb(", "rgba(").replace(")", ", 0.09)") : undefined;
    return { stroke, fill, width: 1.75, dash: index < COLORS ? undefined : [6, 4], points: { show: false, size: 4, fill: stroke, filter: isolatedPoints } };
  });
  /** @type {uPlot.Range.Function} */
  const timeRange = (chart) => {
    const end = chart.data[0][chart.data[0].length - 1] ?? Date.now();
    // The axis starts at the first value, so that a young cluster's line is not a sliver at the edge.
    const [times, ...values] = chart.data;
    const first = Array.from(times).find((_, index) => values.some((series) => typeof series[index] === "number")) ?? end;
    return [Math.max(end - (spanMs ?? Infinity), Math.min(first, end - SPAN_MS_MIN)), end];
  };
  /** @type {uPlot.Axis.DynamicValues} */
  const timeLabels = (_chart, ticks, _axis, _space, stepMs) => ticks.map((ms) => (stepMs >= 86_400_000 ? format.time(ms).slice(5, 10) : format.clock(ms).slice(0, stepMs < 60_000 ? 8 : 5)));
  /** @param {uPlot} chart */
  function moved({ cursor: { idx, left = -1 }, over }) {
    onCursor(typeof idx === "number" && left >= 0 ? { index: idx, left: left + over.offsetLeft } : null);
  }
  const smallestTop = unit === "percent" ? 0.01 : STEPS[unit] ? 2 : 0.1;
  return {
    width: element.clientWidth,
    height,
    ms: 1,
    padding: [10, 26, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false }, points: { size: 7 } },
    scales: { x: { range: timeRange }, y: { range: (_chart, _min, max) => [0, Math.max(smallestTop, (max ?? 0) * 1.1)] } },
    axes: [
      { ...axis, size: 26, space: 70, grid: { show: false }, values: timeLabels },
      { ...axis, size: axisWidth, gap: 8, space: 28, incrs: STEPS[unit], grid: { stroke: color(element, "border"), width: 1 }, values: (_chart, ticks) => ticks.map((tick) => UNITS[unit](tick)) },
    ],
    series: [{}, ...lines],
    hooks: { setCursor: [moved] },
  };
}

/** Fits the axis to its longest label. @param {uPlot} _chart @param {string[] | null} labels */
function axisWidth(_chart, labels) {
  return 12 + 6.2 * Math.max(3, ...(labels ?? []).map((label) => label.length));
}

/** Selects the samples without a neighbor, which a line would not show. @param {uPlot} chart @param {number} seriesIndex */
function isolatedPoints(chart, seriesIndex) {
  const has = (/** @type {number} */ index) => typeof chart.data[seriesIndex][index] === "number";
  const isolated = Array.from(chart.data[0], (_, index) => index).filter((index) => has(index) && !has(index - 1) && !has(index + 1));
  return isolated.length > 0 ? isolated : null;
}
