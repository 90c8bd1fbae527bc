// The template tag that builds Preact elements. Interpolated values are always text, never markup.

import { h, htm } from "./vendor/preact.js";

/** @typedef {import("preact").ComponentChildren} Children */
/** @typedef {"ok" | "warn" | "bad" | "info" | "neutral"} Tone */

export const html = htm.bind(h);

/** Joins the class names that are not falsy. @param {unknown[]} names */
export function classes(...names) {
  return names.filter(Boolean).join(" ");
}
