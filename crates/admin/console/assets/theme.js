// The color theme: the user's choice, stored in the browser, or else the system's.

import { Store } from "./store.js";

const KEY = "kastle.theme";
const systemDark = matchMedia("(prefers-color-scheme: dark)");

export const theme = new Store(apply(stored()));
systemDark.addEventListener("change", () => theme.set(apply(theme.value.choice)));

/** @param {string} choice "light", "dark" or "system" */
export function setTheme(choice) {
  theme.set(apply(choice));
  try {
    localStorage.setItem(KEY, choice);
  } catch {
    // The browser blocks storage, so the choice lasts until the page is reloaded.
  }
}

function stored() {
  try {
    return localStorage.getItem(KEY) ?? "system";
  } catch {
    return "system";
  }
}

/** @param {string} choice */
function apply(choice) {
  document.documentElement.dataset.theme = choice;
  return { choice, dark: choice === "dark" || (choice !== "light" && systemDark.matches) };
}
