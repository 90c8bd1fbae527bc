// A value outside the component tree that components can subscribe to.

import { useLayoutEffect, useState } from "./vendor/preact.js";

/** @template T */
export class Store {
  /** @type {Set<() => void>} */
  #listeners = new Set();

  /** @param {T} value */
  constructor(value) {
    this.value = value;
  }

  /** @param {T} value */
  set(value) {
    this.value = value;
    for (const listener of this.#listeners) listener();
  }

  /** A hook that returns the value, and renders the component again when it changes. */
  use() {
    const [, setVersion] = useState(0);
    const rendered = this.value;
    useLayoutEffect(() => {
      const listener = () => setVersion((version) => version + 1);
      this.#listeners.add(listener);
      if (this.value !== rendered) listener();
      return () => void this.#listeners.delete(listener);
    }, []);
    return rendered;
  }
}
