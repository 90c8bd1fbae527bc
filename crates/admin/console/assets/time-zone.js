// The time zone in which times are shown and typed: the user's choice, stored in the browser, or else the browser's.

import { Store } from "./store.js";

const KEY = "kastle.time-zone";
const DAY_MS = 86_400_000;

/** @type {Intl.DateTimeFormat} */
let offsets;

/** The name of the chosen zone, or "" for the browser's. */
export const timeZone = new Store(restore());

/** @param {string} name */
export function setTimeZone(name) {
  timeZone.set(apply(name));
  try {
    localStorage.setItem(KEY, name);
  } catch {
    // The browser blocks storage, so the choice lasts until the page is reloaded.
  }
}

/** Returns the name of the zone that applies, also if it is the browser's. */
export function timeZoneName() {
  return timeZone.value || offsets.resolvedOptions().timeZone;
}

/** Returns how far the zone is ahead of UTC at an instant, in milliseconds. @param {number} ms */
export function offsetMs(ms) {
  if (Number.isNaN(new Date(ms).getTime())) return NaN;
  const [, sign, hours = 0, minutes = 0, seconds = 0] = /GMT([+-])(\d+):(\d+)(?::(\d+))?/.exec(offsets.format(ms)) ?? [];
  return (sign === "-" ? -1000 : 1000) * (Number(hours) * 3600 + Number(minutes) * 60 + Number(seconds));
}

/** Formats an instant for a `datetime-local` input, to the second. Returns "" if it is no date. @param {number} ms */
export function toTimeInput(ms) {
  const local = new Date(ms + offsetMs(ms));
  return Number.isNaN(local.getTime()) ? "" : local.toISOString().slice(0, -5);
}

/**
 * Parses the value of a `datetime-local` input. Like `Date`, it takes the offset before a change of daylight saving
 * time for a time that occurs twice or never.
 * @param {string} text
 */
export function fromTimeInput(text) {
  const local = /T\d/.test(text) ? Date.parse(`${text}Z`) : NaN;
  const candidates = [local - DAY_MS, local + DAY_MS].map((near) => local - offsetMs(near));
  return new Date(candidates.find((ms) => ms + offsetMs(ms) === local) ?? candidates[0]);
}

function restore() {
  try {
    return apply(localStorage.getItem(KEY) ?? "");
  } catch {
    // The browser blocks storage, or does not know the stored zone.
    return apply("");
  }
}

/** @param {string} name */
function apply(name) {
  offsets = new Intl.DateTimeFormat("en-US", { timeZone: name || undefined, timeZoneName: "longOffset" });
  return name;
}
