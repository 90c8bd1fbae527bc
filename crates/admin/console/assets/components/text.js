// Display of text that users control, such as names and record contents.
//
// Invariant: the text cannot hide, reorder or imitate its surroundings. Invisible characters are shown as escapes.

import * as format from "../format.js";
import { classes, html } from "../html.js";
import { useMemo } from "../vendor/preact.js";
import { Icon } from "./icons.js";
import { useScrollable } from "./scroll.js";
import { toast } from "./toast.js";

/** Control and formatting characters, except the joiners that emoji and several scripts need. */
const INVISIBLE = /((?:(?![\u200c\u200d])[\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}])+)/u;
const INVISIBLE_EXCEPT_LAYOUT = /((?:(?![\u200c\u200d\n\t]|\r\n)[\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}])+)/u;
/** @type {Record<string, string>} */
const SHORT_ESCAPES = { "\n": "\\n", "\r": "\\r", "\t": "\\t" };

/** Longer JSON is shown without colors, and a text with more escapes without marks, because each is an element. */
const HIGHLIGHT_LENGTH_MAX = 100_000;
const MARKS_MAX = 2000;
/** A table never wraps or truncates a text up to this length. */
const SHORT_LENGTH_MAX = 24;
/** Deeper JSON is not indented further, because the indentation would grow quadratically. */
const INDENT_MAX = 32;

/** @param {string} run */
function escapes(run) {
  const escape = (/** @type {string} */ character) => {
    const hex = (character.codePointAt(0) ?? 0).toString(16).toUpperCase();
    return SHORT_ESCAPES[character] ?? (hex.length > 4 ? `\\u{${hex}}` : `\\u${hex.padStart(4, "0")}`);
  };
  return [...run].map(escape).join("");
}

/** Replaces invisible characters with escapes, for titles, labels and messages. @param {string} text */
export function visible(text) {
  return String(text).split(INVISIBLE).map((part, index) => (index % 2 ? escapes(part) : part)).join("");
}

/** @param {string} text @param {boolean} [multiline] */
function marked(text, multiline) {
  const parts = text.split(multiline ? INVISIBLE_EXCEPT_LAYOUT : INVISIBLE);
  if (parts.length > MARKS_MAX) return parts.map((part, index) => (index % 2 ? escapes(part) : part)).join("");
  return parts.map((part, index) => (index % 2 ? html`<span class="escape">${escapes(part)}</span>` : part));
}

/** @param {{ value: string | number | null | undefined, href?: string, mono?: boolean, truncate?: boolean, copy?: boolean, multiline?: boolean }} props */
export function Text({ value, href, mono, truncate, copy, multiline }) {
  if (value === null || value === undefined) return html`<span class="muted">${format.UNKNOWN}</span>`;
  const text = String(value);
  const content = text === "" ? html`<i class="muted">(empty)</i>` : /^ +$/.test(text) ? html`<span class="escape">${"␣".repeat(text.length)}</span>` : marked(text, multiline);
  const title = truncate ? visible(text.slice(0, 1000)) : undefined;
  const shown = html`<${href ? "a" : "span"} class=${classes("user-text", mono && "mono", truncate && "truncate", text.length > SHORT_LENGTH_MAX && "long")} href=${href} title=${title}>${content}<//>`;
  return copy ? html`<span class="with-copy">${shown}<${CopyButton} text=${text} /></span>` : shown;
}

/** @param {{ text: string, label?: string }} props */
export function CopyButton({ text, label = "Copy" }) {
  return html`<button type="button" class="icon-button" aria-label=${label} title=${label} onClick=${() => copyText(text)}><${Icon} name="copy" /></button>`;
}

/** Copies to the clipboard, and reports the result. @param {string} text */
export async function copyText(text) {
  try {
    await navigator.clipboard.writeText(text);
  } catch {
    // The Clipboard API does not exist over plain HTTP.
    const fill = (/** @type {ClipboardEvent} */ event) => {
      event.clipboardData?.setData("text/plain", text);
      event.preventDefault();
    };
    document.addEventListener("copy", fill);
    const copied = document.execCommand("copy");
    document.removeEventListener("copy", fill);
    if (!copied) return toast("The browser denied access to the clipboard. Select the text and copy it.", "warn");
  }
  toast("Copied to the clipboard.");
}

/** @param {{ ms: import("../format.js").Numeric, relative?: boolean, millis?: boolean }} props */
export function Time({ ms, relative, millis }) {
  const [exact, elapsed] = [format.time(ms, { millis }), format.ago(ms)];
  return html`<span class="time" title=${relative ? exact : elapsed}>${relative ? elapsed : exact}</span>`;
}

/** @param {{ text?: string, children?: import("../html.js").Children }} props */
export function Code({ text, children }) {
  return html`<pre class="code" ref=${useScrollable()}><code>${text === undefined ? children : marked(text, true)}</code></pre>`;
}

/** Indents and highlights JSON. Invalid JSON is shown as it is. @param {{ text?: string, value?: unknown }} props */
export function Json({ text, value }) {
  const source = text ?? JSON.stringify(value) ?? "";
  return html`<${Code}>${useMemo(() => highlight(source), [source])}<//>`;
}

/** Indents JSON without colors. Other text is returned as it is. @param {string} source */
export function indentJson(source) {
  return layOut(source, (token) => token)?.join("") ?? source;
}

/** @param {string} source */
function highlight(source) {
  if (source.length > HIGHLIGHT_LENGTH_MAX) return marked(indentJson(source), true);
  const colored = layOut(source, (token, isKey) => {
    const kind = isKey ? "key" : token.startsWith('"') ? "string" : /^[tfn]/.test(token) ? "literal" : "number";
    return html`<span class="json-${kind}">${marked(token)}</span>`;
  });
  return colored ?? marked(source, true);
}

/**
 * Works on the tokens of the source, because parsing would round large numbers and drop duplicate keys. Returns `undefined` for invalid JSON.
 * @template T @param {string} source @param {(token: string, isKey: boolean) => T} render
 */
function layOut(source, render) {
  try {
    JSON.parse(source);
  } catch {
    return undefined;
  }
  const tokens = source.match(/"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s"{}[\],:]+/g) ?? [];
  let depth = 0;
  const newline = () => `\n${"  ".repeat(Math.min(depth, INDENT_MAX))}`;
  return tokens.map((token, index) => {
    if (token === "{" || token === "[") depth += 1;
    if (token === "}" || token === "]") depth -= 1;
    if (token === "{" || token === "[" || token === ",") return token + newline();
    if (token === "}" || token === "]") return newline() + token;
    if (token === ":") return ": ";
    if (/^[{[]/.test(token)) return token.replace(/\s/g, "");
    return render(token, tokens[index + 1] === ":");
  });
}
