// Formatters for numbers and times. An unknown value is a dash, never a zero.
//
// The output does not depend on the browser's language, so it matches the CLI and can be pasted into it.

import { offsetMs } from "./time-zone.js";

/** @typedef {number | string | bigint | null | undefined} Numeric 64-bit values arrive as decimal strings. */

export const UNKNOWN = "–";

const grouped = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });
const threeDigits = new Intl.NumberFormat("en-US", { maximumSignificantDigits: 3 });
const abbreviated = new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 3 });

/** @param {Numeric} value @param {(value: number) => string} show */
function known(value, show) {
  return value === null || value === undefined || value === "" || !Number.isFinite(Number(value)) ? UNKNOWN : show(Number(value));
}

/** @param {number} value */
function short(value) {
  if (value > 0 && value < 0.01) return "<0.01";
  if (Math.abs(value) >= 100) return grouped.format(value);
  return threeDigits.format(Math.round(value * 100) / 100);
}

/** @param {Numeric} value */
export function bytes(value) {
  return known(value, (size) => {
    const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, Math.abs(size))) / 10));
    return `${short(size / 1024 ** power)} ${units[power]}`;
  });
}

/** @param {Numeric} perSecond */
export function byteRate(perSecond) {
  return known(perSecond, (value) => `${bytes(value >= 1 ? Math.round(value) : value)}/s`);
}

/** An exact integer with separators. @param {Numeric} value */
export function count(value) {
  const isExact = typeof value === "bigint" || (typeof value === "string" && /^-?\d+$/.test(value));
  return isExact ? grouped.format(BigInt(value)) : known(value, grouped.format);
}

/** An approximate number, such as 1.2M. @param {Numeric} value */
export function compact(value) {
  return known(value, (number) => (Math.abs(number) < 1000 ? short(number) : abbreviated.format(number)));
}

/** @param {Numeric} perSecond @param {string} [unit] */
export function rate(perSecond, unit) {
  return known(perSecond, (value) => `${compact(value)}${unit ? ` ${unit}` : ""}/s`);
}

/** @param {Numeric} ratio 1 is 100%. */
export function percent(ratio) {
  return known(ratio, (value) => `${Number((value * 100).toFixed(value < 0.1 || value > 0.99 ? 1 : 0))}%`);
}

/** @param {Numeric} amount @param {string} one @param {string} [many] */
export function plural(amount, one, many = `${one}s`) {
  return `${count(amount)} ${Number(amount) === 1 ? one : many}`;
}

/** A duration in its two largest units, such as "3 h 20 min". @param {Numeric} ms @returns {string} */
export function duration(ms) {
  return known(ms, (value) => {
    if (value < 0) return `-${duration(-value)}`;
    if (value < 999.5) return `${short(value)} ms`;
    if (value < 59_500) return `${Number((value / 1000).toFixed(value < 10_000 ? 1 : 0))} s`;
    const seconds = Math.round(value / 1000);
    /** @type {(size: number, unit: string, minorSize: number, minorUnit: string) => string} */
    const pair = (size, unit, minorSize, minorUnit) => {
      const minor = Math.floor((seconds % size) / minorSize);
      return `${count(Math.floor(seconds / size))} ${unit}${minor ? ` ${minor} ${minorUnit}` : ""}`;
    };
    if (seconds < 3600) return pair(60, "min", 1, "s");
    return seconds < 86_400 ? pair(3600, "h", 60, "min") : pair(86_400, "d", 3600, "h");
  });
}

const pad = (/** @type {number} */ value, width = 2) => String(value).padStart(width, "0");

/** The time of day in the chosen zone. @param {Numeric} ms */
export function clock(ms) {
  return known(ms, (value) => {
    const date = new Date(value + offsetMs(value));
    return `${pad(date.getUTCHours())}:${pad(date.getUTCMinutes())}:${pad(date.getUTCSeconds())}`;
  });
}

/** The date and time with the chosen zone, such as "2025-03-01 14:05:09 UTC+1". @param {Numeric} ms @param {{ millis?: boolean }} [options] */
export function time(ms, { millis = false } = {}) {
  return known(ms, (value) => {
    const offset = offsetMs(value);
    const date = new Date(value + offset);
    // A producer can set any timestamp, also one that is no date.
    if (Number.isNaN(date.getTime())) return `${ms} ms`;
    const day = `${date.getUTCFullYear()}-${pad(date.getUTCMonth() + 1)}-${pad(date.getUTCDate())}`;
    return `${day} ${clock(value)}${millis ? `.${pad(date.getUTCMilliseconds(), 3)}` : ""} ${zone(offset)}`;
  });
}

/** @param {number} offset */
function zone(offset) {
  const minutes = Math.round(Math.abs(offset) / 60_000);
  if (minutes === 0) return "UTC";
  return `UTC${offset > 0 ? "+" : "-"}${Math.floor(minutes / 60)}${minutes % 60 ? `:${pad(minutes % 60)}` : ""}`;
}

/** @param {Numeric} ms */
export function ago(ms) {
  return known(ms, (value) => {
    const elapsed = Date.now() - value;
    if (Math.abs(elapsed) < 5000) return "just now";
    const step = Math.abs(elapsed) < 60_000 ? 1000 : 60_000;
    const text = duration(Math.floor(Math.abs(elapsed) / step) * step);
    return elapsed > 0 ? `${text} ago` : `in ${text}`;
  });
}
