// Form fields. Each has a label, and links its hint and error for screen readers.

import { classes, html } from "../html.js";
import { useId, useLayoutEffect, useRef, useState } from "../vendor/preact.js";
import { Icon } from "./icons.js";
import { visible } from "./text.js";

/** @typedef {import("../html.js").Children} Children */
/** @typedef {{ label: Children, hint?: Children, error?: Children, hideLabel?: boolean, mono?: boolean, value?: string | number, onChange?: (value: string) => void }} FieldProps */
/** @typedef {string | { value: string | number, label: string, disabled?: boolean }} Option */
/** @typedef {{ currentTarget: HTMLInputElement }} FieldEvent */

/** The pause in typing after which a search starts. */
const SEARCH_DELAY_MS = 200;
/** Names and configs are not prose. */
const VERBATIM = { autocomplete: "off", autocapitalize: "off", spellcheck: false };

/** @param {FieldProps} props @param {(attributes: object, id: string) => Children} control */
function useField({ label, hint, error, hideLabel, mono, onChange, ...rest }, control) {
  const id = useId();
  const attributes = {
    ...rest,
    id,
    class: classes("input", mono && "mono"),
    "aria-invalid": error ? "true" : undefined,
    "aria-describedby": error || hint ? `${id}-note` : undefined,
    onInput: (/** @type {FieldEvent} */ event) => onChange?.(event.currentTarget.value),
  };
  return html`<div class="field">
    <label for=${id} class=${hideLabel ? "sr-only" : "field-label"}>${label}</label>
    ${control(attributes, id)}
    ${(error || hint) && html`<div id="${id}-note" class=${classes("small", error ? "text-bad" : "muted")}>${error || hint}</div>`}
  </div>`;
}

/** @param {FieldProps & { suggestions?: string[] }} props */
export function TextField({ suggestions, ...props }) {
  return useField(
    props,
    (attributes, id) => html`<input ...${VERBATIM} ...${attributes} list=${suggestions && `${id}-list`} />
      ${suggestions && html`<datalist id="${id}-list">${suggestions.map((value) => html`<option value=${value} />`)}</datalist>`}`,
  );
}

/** @param {FieldProps} props */
export function TextArea(props) {
  return useField(props, (attributes) => html`<textarea rows="5" ...${VERBATIM} ...${attributes} />`);
}

/** @param {Option} option */
function normalize(option) {
  return typeof option === "object" ? option : { value: option, label: String(option) };
}

/** @param {FieldProps & { options: Option[] }} props */
export function Select({ options, ...props }) {
  const items = options.map(normalize).map(({ value, label, disabled }) => html`<option value=${value} disabled=${disabled}>${visible(label)}</option>`);
  return useField(props, (attributes) => html`<select ...${attributes}>${items}</select>`);
}

/** @param {{ label: Children, hint?: Children, hideLabel?: boolean, checked: boolean, onChange: (checked: boolean) => void }} props */
export function Checkbox({ label, hint, hideLabel, onChange, ...rest }) {
  const id = useId();
  return html`<div class="checkbox">
    <input ...${rest} id=${id} type="checkbox" aria-describedby=${hint ? `${id}-note` : undefined} onChange=${(/** @type {FieldEvent} */ event) => onChange(event.currentTarget.checked)} />
    <div>
      <label for=${id} class=${classes(hideLabel && "sr-only")}>${label}</label>
      ${hint && html`<div id="${id}-note" class="small muted">${hint}</div>`}
    </div>
  </div>`;
}

/** A choice among a few options, as radio buttons. An option with an icon shows only that. @param {FieldProps & { options: (Option & { icon?: string })[] }} props */
export function Segmented({ label, hideLabel, hint, value, options, onChange }) {
  const id = useId();
  const segment = (/** @type {Option & { icon?: string }} */ given) => {
    const option = normalize(given);
    const change = () => onChange?.(String(option.value));
    return html`<label title=${given.icon && option.label}>
      <input type="radio" name=${id} checked=${String(option.value) === String(value)} disabled=${option.disabled} onChange=${change} />
      ${given.icon ? html`<${Icon} name=${given.icon} /><span class="sr-only">${option.label}</span>` : option.label}
    </label>`;
  };
  return html`<div class="field" role="radiogroup" aria-labelledby=${id}>
    <span id=${id} class=${hideLabel ? "sr-only" : "field-label"}>${label}</span>
    <div class="segmented">${options.map(segment)}</div>
    ${hint && html`<div class="small muted">${hint}</div>`}
  </div>`;
}

/** @param {{ label: string, value?: string, placeholder?: string, onSearch: (text: string) => void }} props */
export function SearchBox({ label, value = "", placeholder = label, onSearch }) {
  const [text, setText] = useState(value);
  const state = useRef({ timer: 0, sent: value, onSearch }).current;
  state.onSearch = onSearch;
  // The value of a search that this box started must not overwrite what has been typed since.
  useLayoutEffect(() => {
    if (value !== state.sent) setText(value);
    state.sent = value;
  }, [value]);
  useLayoutEffect(() => () => clearTimeout(state.timer), []);
  /** @param {FieldEvent} event */
  function input({ currentTarget: { value: typed } }) {
    setText(typed);
    clearTimeout(state.timer);
    state.timer = window.setTimeout(() => {
      state.sent = typed;
      state.onSearch(typed);
    }, SEARCH_DELAY_MS);
  }
  return html`<div class="search-box">
    <${Icon} name="search" />
    <input ...${VERBATIM} class="input" type="search" aria-label=${label} placeholder=${placeholder} value=${text} onInput=${input} />
  </div>`;
}
