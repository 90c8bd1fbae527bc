// Tests of the shared components and formatters, on a page that exists only here.

import { assert, eventually, HOSTILE, shown, test } from "./harness.js";

/** @typedef {typeof import("../../../crates/admin/console/assets/ui.js")} Ui */

/** Runs in the browser. @param {string[]} names */
async function renderFixture(names) {
  const modules = ["./ui.js", "./vendor/preact.js"];
  /** @type {[Ui, typeof import("preact")]} */
  const [ui, { render }] = [await import(modules[0]), await import(modules[1])];
  const { html } = ui;
  const rows = names.map((name, index) => ({ name, offset: index === 1 ? null : String(9007199254740990n + BigInt(index)) }));
  const columns = [
    { key: "name", label: "Name", sortable: true },
    { key: "offset", label: "Offset", sortable: true, numeric: true },
  ];
  const times = [0, 1, 2, 3, 4, 5].map((minute) => 1_700_000_000_000 + minute * 60_000);
  function Fixture() {
    const [open, setOpen] = ui.useState(false);
    const fail = () => Promise.reject(new Error("cannot delete <b>it</b>"));
    return html`<${ui.Card} title="Table" flush><${ui.LocalTable} label="Names" search="Search names" pageSize=${7} rows=${rows} columns=${columns} /><//>
      <${ui.Card} title="Chart"><${ui.TimeChart} label="Traffic" unit="byteRate" times=${times} series=${[{ label: names[0], values: [1024, 2048, null, 512, null, 4096] }]} /><//>
      <${ui.Json} text=${'{"id":9007199254740993,"id":1.10,"a":[],"s":"\u202E{,}"}'} />
      <div class="row"><${ui.CopyButton} text=${"a\nb"} /><${ui.Button} onClick=${() => setOpen(true)}>Delete<//></div>
      ${open && html`<${ui.Confirm} title="Delete" name=${names[6]} onSubmit=${fail} onClose=${() => setOpen(false)} />`}`;
  }
  const host = document.createElement("div");
  host.className = "stack";
  document.querySelector("main")?.append(host);
  render(html`<${Fixture} />`, host);
}

/** Runs in the browser. */
async function formatSamples() {
  const module = "./ui.js";
  const { format } = /** @type {Ui} */ (await import(module));
  return [
    [0, 1023, 1536, 5 * 2 ** 40, null].map(format.bytes),
    [0, 0.001, 999.6, 59_600, 3_599_600, 90_000_000, undefined].map(format.duration),
    ["9223372036854775807", 1234.4, ""].map(format.count),
    [0, 0.5, 0.996].map(format.percent),
    [1_700_000_000_000, "9223372036854775807"].map((ms) => format.time(ms)),
  ].map((line) => line.join(" | "));
}

test(
  "components show hostile text as text, keep large numbers exact, and work without a secure context",
  async (t) => {
    const { page } = t;
    await t.open("/nowhere");
    assert.deepEqual(await page.evaluate(formatSamples), [
      "0 B | 1,023 B | 1.5 KiB | 5 TiB | –",
      "0 ms | <0.01 ms | 1 s | 1 min | 1 h | 1 d 1 h | –",
      "9,223,372,036,854,775,807 | 1,234 | –",
      "0% | 50% | 99.6%",
      "2023-11-14 22:13:20 UTC | 9223372036854775807 ms",
    ]);
    await page.evaluate(renderFixture, HOSTILE);
    const column = (/** @type {number} */ index) => page.locator(`tbody td:nth-child(${index})`).allTextContents();
    assert.deepEqual(await column(1), HOSTILE.slice(0, 7).map(shown));
    assert.equal(await page.locator("pre").textContent(), '{\n  "id": 9007199254740993,\n  "id": 1.10,\n  "a": [],\n  "s": "\\u202E{,}"\n}');
    await page.getByRole("img", { name: "latest 4 KiB/s, lowest 512 B/s, highest 4 KiB/s" }).hover();
    await page.locator(".chart-tooltip").getByText("2023-11-14").waitFor();

    await t.press("Offset");
    await t.check("components");
    await t.press("Next page");
    await eventually(async () => assert.deepEqual(await column(2), ["9,007,199,254,740,990", "–"]));
    await page.getByLabel("Search names").fill("PROTO");
    await eventually(async () => assert.deepEqual(await column(1), ["__proto__"]));

    await page.evaluate(() => Object.defineProperty(navigator, "clipboard", { value: undefined, configurable: true }));
    await t.press("Copy");
    await t.see("Copied to the clipboard");
    await page.context().grantPermissions(["clipboard-read"]);
    await page.evaluate(() => Reflect.deleteProperty(navigator, "clipboard"));
    assert.equal(await page.evaluate(() => navigator.clipboard.readText()), "a\nb");

    await t.press("Delete");
    await t.dialog.getByRole("button", { name: "Delete", disabled: true }).waitFor();
    await page.keyboard.insertText(shown(HOSTILE[6]));
    await t.dialog.getByRole("button", { name: "Delete", disabled: false }).waitFor();
    await page.keyboard.press("Enter");
    await t.see("Cannot delete <b>it</b>.");
    await t.screenshot("confirm");
    await page.keyboard.press("Escape");
    await t.dialog.waitFor({ state: "detached" });
    assert.equal(await page.evaluate(() => document.activeElement?.textContent), "Delete");
  },
  { mode: "open" },
);

/** Runs in the browser. Renders a scrollable element that is replaced all the time. */
async function renderRefreshing() {
  const modules = ["./ui.js", "./vendor/preact.js"];
  /** @type {[Ui, typeof import("preact")]} */
  const [{ html, Json, useEffect, useState }, { render }] = [await import(modules[0]), await import(modules[1])];
  const text = JSON.stringify(Array(60).fill(0));
  function Refreshing() {
    const [count, setCount] = useState(0);
    useEffect(() => void setInterval(() => setCount((old) => old + 1), 1), []);
    return html`<p id="refreshes">${count}</p><${Json} key=${count} text=${text} />`;
  }
  const host = document.createElement("div");
  document.querySelector("main")?.append(host);
  render(html`<${Refreshing} />`, host);
}

test(
  "the accessibility check passes on a page that refreshes, and the page then continues",
  async (t) => {
    await t.open("/nowhere");
    await t.page.evaluate(renderRefreshing);
    await t.check("refreshing");
    const count = () => t.page.locator("#refreshes").textContent();
    const before = await count();
    await eventually(async () => (await count()) !== before);
  },
  { mode: "open" },
);
