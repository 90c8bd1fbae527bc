// Everything that a page imports. README.md describes it.

/** @template R @typedef {import("./components/table.js").Column<R>} Column */
/** @template T @typedef {import("./api.js").Resource<T>} Resource */
/** @typedef {import("./components/table.js").Sort} Sort */
/** @typedef {import("./html.js").Children} Children */
/** @typedef {import("./html.js").Tone} Tone */
/** @typedef {import("./router.js").Query} Query */

export { Fragment, useCallback, useEffect, useId, useLayoutEffect, useMemo, useReducer, useRef, useState } from "./vendor/preact.js";
export { api, ApiError } from "./api.js";
export * as format from "./format.js";
export { classes, html } from "./html.js";
export { useAction, useApi, useDebounced, useLoad } from "./resource.js";
export { href, navigate, useQuery } from "./router.js";
export { unavailableReason, useSession } from "./session.js";
export { fromTimeInput, timeZoneName, toTimeInput } from "./time-zone.js";
export { Button } from "./components/button.js";
export { Sparkline, TimeChart } from "./components/chart.js";
export { Confirm, Dialog } from "./components/dialog.js";
export { Checkbox, SearchBox, Segmented, Select, TextArea, TextField } from "./components/form.js";
export { Icon } from "./components/icons.js";
export { Badge, Card, KeyValues, Meter, PageHeader, Stat, Stats, Tabs, Toolbar } from "./components/layout.js";
export { Denied, Empty, ErrorNotice, Load, Loading, Notice, Notices, sentence } from "./components/states.js";
export { LocalTable, Pager, Table, useTableQuery } from "./components/table.js";
export { Code, CopyButton, copyText, indentJson, Json, Text, Time, visible } from "./components/text.js";
export { toast } from "./components/toast.js";
