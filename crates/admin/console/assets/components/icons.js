// Line icons on a 24 by 24 grid. They are decorative, so the adjacent text or a label must name the action.

import { html } from "../html.js";

/** @type {(x: number, y: number, radius: number) => string} */
const circle = (x, y, radius) => `M${x - radius} ${y}a${radius} ${radius} 0 1 0 ${2 * radius} 0a${radius} ${radius} 0 1 0 ${-2 * radius} 0`;
const RING = circle(12, 12, 9);

/** @type {Record<string, string>} */
const PATHS = {
  overview: "M4 4h6v8H4zM14 4h6v4h-6zM14 12h6v8h-6zM4 16h6v4H4z",
  brokers: "M4 4h16v6H4zM4 14h16v6H4zM8 7h.01M8 17h.01",
  topics: "M12 3l9 4.5-9 4.5-9-4.5zM3 12l9 4.5 9-4.5M3 16.5L12 21l9-4.5",
  records: "M9 6h11M9 12h11M9 18h11M4.5 6h.01M4.5 12h.01M4.5 18h.01",
  subjects: "M9 4H8a2 2 0 0 0-2 2v3.5L3.5 12 6 14.5V18a2 2 0 0 0 2 2h1M15 4h1a2 2 0 0 1 2 2v3.5l2.5 2.5-2.5 2.5V18a2 2 0 0 1-2 2h-1",
  groups: `${circle(9, 8, 3.5)}M2.5 20a6.5 6 0 0 1 13 0M16 4.7a3.5 3.5 0 0 1 0 6.6M18.5 14.8a6 6 0 0 1 3 5.2`,
  transactions: "M4 8h15M15 4l4 4-4 4M20 16H5M9 12l-4 4 4 4",
  access: "M12 3l8 3v6c0 4.5-3.5 7.5-8 9-4.5-1.5-8-4.5-8-9V6zM9 12l2 2 4-4",
  history: "M3.5 9A9 9 0 1 1 3 13M3 4v5h5M12 8v4.5l3 2",
  user: `${circle(12, 8, 4)}M5 21a7 6 0 0 1 14 0`,
  logout: "M10 4H5v16h5M10 12h11M17 8l4 4-4 4",
  light: `${circle(12, 12, 4)}M12 2v2M12 20v2M2 12h2M20 12h2M5 5l1.4 1.4M17.6 17.6L19 19M5 19l1.4-1.4M17.6 6.4L19 5`,
  dark: "M20 14.5A8.5 8.5 0 1 1 9.5 4a7 7 0 0 0 10.5 10.5z",
  system: "M3 5h18v11H3zM8 20h8M12 16v4",
  menu: "M4 6h16M4 12h16M4 18h16",
  close: "M6 6l12 12M18 6L6 18",
  search: `${circle(11, 11, 6.5)}M16 16l4.5 4.5`,
  filter: "M4 5h16l-6 8v6l-4-2v-4z",
  plus: "M12 5v14M5 12h14",
  minus: "M5 12h14",
  edit: "M4 20l1-4.5L16.5 4 20 7.5 8.5 19zM14 6.5l3.5 3.5",
  trash: "M4 7h16M9 7V4h6v3M6 7l1 13h10l1-13M10 11v5M14 11v5",
  copy: "M9 9h11v11H9zM15 5V4H4v11h1",
  check: "M5 12.5l4.5 4.5L19 7",
  refresh: "M20 9A8.5 8.5 0 0 0 4 10M20 4v5h-5M4 15a8.5 8.5 0 0 0 16-1M4 20v-5h5",
  download: "M12 4v11M7.5 10.5L12 15l4.5-4.5M4 17v3h16v-3",
  send: "M21 3L10.5 13.5M21 3l-6.5 18-4-7.5L3 9.5z",
  link: "M9 15l6-6M11 6.5l1.5-1.5a4.6 4.6 0 0 1 6.5 6.5L17.5 13M13 17.5L11.5 19A4.6 4.6 0 0 1 5 12.5L6.5 11",
  play: "M7 4.5v15L19 12z",
  pause: "M8 5v14M16 5v14",
  stop: "M6 6h12v12H6z",
  lock: "M5 11h14v9H5zM8 11V8a4 4 0 0 1 8 0v3",
  key: `${circle(8, 16, 4)}M11 13l9-9M16 8l3 3`,
  eye: `${circle(12, 12, 2.5)}M2.5 12C7 4 17 4 21.5 12 17 20 7 20 2.5 12z`,
  disk: "M3 14l3-9h12l3 9v5H3zM3 14h18M17 16.5h.01",
  clock: `${RING}M12 7v5l3 2`,
  activity: "M3 12h4l3-8 4 16 3-8h4",
  empty: "M3 13l3-8h12l3 8v6H3zM3 13h5l1.5 3h5l1.5-3h5",
  ok: `${RING}M8 12.5l3 3 5-6`,
  info: `${RING}M12 11v5M12 8h.01`,
  warn: "M12 3.5L22 20H2zM12 10v4M12 17h.01",
  bad: `${RING}M12 7.5V13M12 16.5h.01`,
  up: "M12 19V5M6 11l6-6 6 6",
  down: "M12 5v14M6 13l6 6 6-6",
  sort: "M8 9l4-4 4 4M8 15l4 4 4-4",
  "arrow-right": "M5 12h14M13 6l6 6-6 6",
  "chevron-left": "M15 6l-6 6 6 6",
  "chevron-right": "M9 6l6 6-6 6",
  "chevron-down": "M6 9l6 6 6-6",
};

/** @param {{ name: string }} props */
export function Icon({ name }) {
  return html`<svg class="icon" viewBox="0 0 24 24" aria-hidden="true"><path d=${PATHS[name] ?? PATHS.info} /></svg>`;
}
