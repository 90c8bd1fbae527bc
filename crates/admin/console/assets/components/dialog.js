// Modal dialogs. The native element traps the focus and handles Escape.

import { classes, html } from "../html.js";
import { useAction } from "../resource.js";
import { useId, useLayoutEffect, useRef, useState } from "../vendor/preact.js";
import { Button } from "./button.js";
import { TextField } from "./form.js";
import { Icon } from "./icons.js";
import { useScrollable } from "./scroll.js";
import { ErrorNotice } from "./states.js";
import { visible } from "./text.js";

/**
 * @typedef {{ title: import("../html.js").Children, onClose: () => void, wide?: boolean, onSubmit?: () => unknown, submitLabel?: string,
 *   danger?: boolean, submitDisabled?: boolean, footer?: import("../html.js").Children, children?: import("../html.js").Children }} DialogProps
 */

/** Opens a dialog element while the component exists, and then returns the focus. */
export function useModal() {
  const ref = useRef(/** @type {HTMLDialogElement | null} */ (null));
  useLayoutEffect(() => {
    const [dialog, opener] = [ref.current, document.activeElement];
    dialog?.showModal();
    /** @type {HTMLElement | null | undefined} */ (dialog?.querySelector("[autofocus]") ?? dialog?.querySelector(":is(input, select, textarea):enabled"))?.focus();
    return () => {
      dialog?.close();
      if (opener instanceof HTMLElement) opener.focus();
    };
  }, []);
  return ref;
}

/** @param {DialogProps} props */
export function Dialog({ title, onClose, wide, onSubmit, submitLabel = "Save", danger, submitDisabled, footer, children }) {
  const id = useId();
  const ref = useModal();
  const action = useAction(async () => {
    if ((await onSubmit?.()) !== false) onClose();
  });
  /** @param {Event} event */
  function submit(event) {
    event.preventDefault();
    if (onSubmit && !submitDisabled) action.run();
  }
  // Closing would not cancel the request, and would hide its error.
  const cancel = (/** @type {Event} */ event) => event.target === ref.current && action.busy && event.preventDefault();
  const closed = () => ref.current?.isConnected && onClose();
  return html`<dialog ref=${ref} class=${classes("dialog", wide && "wide")} aria-labelledby=${id} onCancel=${cancel} onClose=${closed}>
    <form onSubmit=${submit}>
      <div class="dialog-header">
        <h2 id=${id}>${typeof title === "string" ? visible(title) : title}</h2>
        <button type="button" class="icon-button" aria-label="Close dialog" disabled=${action.busy} onClick=${onClose}><${Icon} name="close" /></button>
      </div>
      <div class="dialog-body" ref=${useScrollable()}><div class="stack">${children}</div></div>
      ${action.error && html`<div class="dialog-error"><${ErrorNotice} error=${action.error} /></div>`}
      ${(onSubmit || footer) &&
      html`<div class="dialog-footer">
        ${footer}
        ${onSubmit &&
        html`<${Button} disabled=${action.busy} onClick=${onClose}>Cancel<//>
          <${Button} type="submit" kind="primary" class=${danger && "danger"} busy=${action.busy} disabled=${submitDisabled}>${submitLabel}<//>`}
      </div>`}
    </form>
  </dialog>`;
}

/** Confirms a destructive action. With `name`, the user has to type it, either exactly or as it is shown. @param {DialogProps & { name?: string }} props */
export function Confirm({ name, children, submitDisabled, submitLabel = "Delete", ...props }) {
  const [typed, setTyped] = useState("");
  const matches = !name || typed === name || typed.trim() === visible(name).trim();
  const label = html`Type <span class="user-text mono confirm-name">${visible(name ?? "")}</span> to confirm`;
  return html`<${Dialog} ...${props} danger submitLabel=${submitLabel} submitDisabled=${submitDisabled || !matches}>
    ${children}${name && html`<${TextField} label=${label} value=${typed} onChange=${setTyped} mono />`}
  <//>`;
}
