// Keyboard access to elements that scroll.

import { useLayoutEffect, useRef } from "../vendor/preact.js";

/** Returns a ref for an element that becomes a tab stop while its content overflows, so that the arrow keys can scroll it. */
export function useScrollable() {
  const ref = useRef(/** @type {HTMLElement | null} */ (null));
  useLayoutEffect(() => {
    const element = ref.current;
    if (!element) return;
    const observer = new ResizeObserver(() => {
      if (element.scrollWidth > element.clientWidth || element.scrollHeight > element.clientHeight) element.tabIndex = 0;
      else element.removeAttribute("tabindex");
    });
    for (const target of [element, ...element.children]) observer.observe(target);
    return () => observer.disconnect();
  }, []);
  return ref;
}
