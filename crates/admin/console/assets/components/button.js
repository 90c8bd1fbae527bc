// Buttons, and links that look like them.

import { classes, html } from "../html.js";
import { unavailableReason, useSession } from "../session.js";
import { Icon } from "./icons.js";
import { toast } from "./toast.js";

/**
 * A button with a `reason`, or that `needs` a capability that is off, stays focusable and explains itself when it is pressed.
 * @param {{ kind?: "primary" | "danger" | "ghost", icon?: string, label?: string, small?: boolean, busy?: boolean, disabled?: boolean,
 *   reason?: string | null | false, needs?: import("../session.js").Capability, href?: string, type?: string, class?: string,
 *   onClick?: (event: MouseEvent) => void, children?: import("../html.js").Children }} props
 */
export function Button({ kind, icon, label, small, busy, disabled, reason, needs, href, type = "button", class: extra, onClick, children, ...rest }) {
  const session = useSession();
  const why = (needs && unavailableReason(session, needs)) || reason || undefined;
  const shared = {
    class: classes("button", kind, small && "compact", !children && "square", extra),
    title: why ?? label,
    "aria-label": label,
    ...rest,
  };
  const content = html`${busy ? html`<span class="spinner" />` : icon && html`<${Icon} name=${icon} />`}${children}`;
  if (href && !why && !disabled) return html`<a ...${shared} href=${href} onClick=${onClick}>${content}</a>`;
  /** @param {MouseEvent} event */
  function click(event) {
    if (!why && !busy) return onClick?.(event);
    event.preventDefault();
    if (why) toast(why, "info");
  }
  return html`<button ...${shared} type=${type} disabled=${disabled && !why} aria-disabled=${why || busy ? "true" : undefined} onClick=${click}>${content}</button>`;
}
