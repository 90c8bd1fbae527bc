// The record browser: lists, searches, the live view, single records, producing and exports.

import { readFileSync } from "node:fs";
import { assert, cluster, createTopic, eventually, HOSTILE, kastle, shown, test, unique } from "./harness.js";

/** @typedef {import("./harness.js").Tester} Tester */

/** Creates a topic, and waits until the leaders of all its partitions respond. @param {string} name @param {string} partitions */
async function createReadable(name, partitions) {
  await createTopic(name, "-p", partitions);
  await eventually(() => kastle(["records", "delete", name, "--all", "--dry-run"]));
}

/** @param {string} topic @param {object[]} records @param {string[]} flags */
const produce = (topic, records, ...flags) => kastle(["produce", topic, "--format", "json", ...flags], records.map((record) => JSON.stringify(record)).join("\n"));

/** @param {Tester} t */
const rows = (t) => t.page.locator('table[aria-label="Records"] > tbody > tr:not(.detail)');

/** Waits for a text of the list's status. @param {Tester} t @param {string | RegExp} text */
const status = (t, text) => t.page.locator(".records-status").getByText(text).first().waitFor();

/** @param {Tester} t @param {string} label */
const field = (t, label) => t.page.getByLabel(label, { exact: true });

/** @param {Tester} t @param {string} button */
async function download(t, button) {
  const [file] = await Promise.all([t.page.waitForEvent("download"), t.press(button)]);
  return { name: file.suggestedFilename(), text: readFileSync(await file.path(), "utf8") };
}

test("records are browsed, searched, linked and exported", async (t) => {
  t.allow(/^request to another origin: blob:/);
  const name = unique("orders");
  await createReadable(name, "3");
  const start = Math.floor(Date.now() / 1000) * 1000 - 600_000;
  const order = (/** @type {number} */ at) => `{"order":${at},"id":12345678901234567890,"status":"${at % 9 ? "paid" : "refunded"}","items":[{"sku":"A-${at * 7}","quantity":2}]}`;
  const headers = [{ key: "source", value: "checkout" }];
  await produce(name, Array.from({ length: 30 }, (_, at) => ({ key: `order-${at}`, value: order(at), headers, partition: at % 3, timestamp: start + at * 1000 })));

  await t.open("/topic/records", { name, limit: "20" });
  await status(t, "20 records");
  const value = t.page.getByRole("group", { name: "Value" });
  await rows(t).filter({ hasText: "order-29" }).getByRole("button", { name: "Details" }).click();
  await value.getByText("Hex", { exact: true }).click();
  await value.getByText("00000000  7b 22 6f 72").waitFor();
  await value.getByRole("radiogroup").getByText("JSON").click();
  await t.see('"id": 12345678901234567890');
  await t.check("records");
  await t.press("Load older");
  await status(t, "30 records");
  await produce(name, [{ key: "late", value: "=1+1" }]);
  await t.press("Load newer");
  await status(t, "31 records");
  assert.match(await rows(t).first().innerText(), /late/);
  const csv = await download(t, "Export CSV");
  assert(csv.name === `records-${name}.csv` && csv.text.includes(`"late","'=1+1"`), csv.text);

  await field(t, "Start from").selectOption("offset");
  await field(t, "Offset").fill("8");
  await field(t, "Partitions").fill("1");
  await t.press("Search");
  await status(t, "oldest first");
  assert.match(await rows(t).first().innerText(), /order-25/);
  await t.open("/topic/records", { name, from: "time", time: new Date(start + 28_000).toISOString() });
  await status(t, "3 records");

  await field(t, "Start from").selectOption("newest");
  await field(t, "Search").fill("REFUNDED");
  await t.press("Search");
  await status(t, "4 matches");
  await t.page.reload();
  await status(t, "search complete");
  assert.equal((await download(t, "Export JSON")).text.trim().split("\n").length, 4);
  await field(t, "Search").fill("absent");
  await t.press("Search");
  await status(t, "0 matches");
  await t.see("No records match");
  await field(t, "Search").fill("order-1");
  await t.press("Find key");
  await status(t, /^1 match$/);
  await rows(t).getByRole("link").click();
  await eventually(() => t.page.url().endsWith("record=1%3A0"));
  await t.page.reload();
  await t.page.getByRole("link", { name: "Same key" }).waitFor();
  await t.screenshot("records-one");
  await t.page.getByRole("link", { name: "Same key" }).click();
  await status(t, /^1 match$/);
});

test("hostile records stay text, and the live view shows produced ones", async (t) => {
  const name = unique("hostile");
  await createReadable(name, "1");
  const headers = HOSTILE.map((text) => ({ key: text, value: text }));
  await produce(name, [...HOSTILE.map((text) => ({ key: text, value: text, headers })), { key: "", value: null }, { keyHex: "00ff", value: "null" }]);
  await t.open("/topic/records", { name });
  await status(t, "11 records");
  await t.row(HOSTILE[0]).getByRole("button", { name: "Details" }).click();
  const list = String(await t.page.getByRole("table", { name: "Records" }).textContent());
  const details = String(await t.page.getByRole("table", { name: "Headers" }).textContent());
  for (const text of HOSTILE) assert(list.includes(shown(text)) && details.includes(shown(text)), text);
  assert.equal(await t.page.locator("main img, main script").count(), 0);
  assert.match(await t.row("null (tombstone)").innerText(), /\(empty\)/);
  await t.screenshot("records-hostile");

  await t.press("Follow live");
  await status(t, /^Live$/);
  await t.page.getByText("Cannot read partition").waitFor({ state: "detached" });
  await t.press("Produce record");
  await field(t, "Key").last().fill("typed-key");
  await field(t, "Value format").selectOption("hex");
  await t.dialog.getByLabel("Value", { exact: true }).fill("6869 2e");
  await t.press("Add header");
  await field(t, "Header 1 name").fill("h");
  await t.check("records-produce");
  await t.press("Produce");
  await t.row("typed-key").getByText("hi.").waitFor();
  await t.dialog.waitFor({ state: "detached" });
  await t.press("Pause");
  await status(t, "Paused");
  await produce(name, Array.from({ length: 130 }, (_, at) => ({ value: `burst-${at}` })));
  assert.equal(await rows(t).count(), 1);
  await t.press("Resume");
  await status(t, "about 30 skipped");
  await t.screenshot("records-live");

  const setHidden = (/** @type {boolean} */ value) =>
    t.page.evaluate((hidden) => {
      Object.defineProperty(document, "hidden", { value: hidden, configurable: true });
      document.dispatchEvent(new Event("visibilitychange"));
    }, value);
  await Promise.all([t.page.waitForEvent("requestfailed", (request) => request.url().endsWith("records/live")), setHidden(true)]);
  await setHidden(false);
  await status(t, /^Live$/);
  if (cluster.mode === "secured") {
    t.allow(401, /^net::ERR_INCOMPLETE_CHUNKED_ENCODING/);
    await t.api("DELETE", "session");
    await t.page.getByLabel("Password", { exact: true }).last().waitFor();
  }
});

test("records are decoded as chosen, filtered by a JSON field, and resent byte for byte", async (t) => {
  const [name, other] = [unique("typed"), unique("copies")];
  for (const topic of [name, other]) await createReadable(topic, "1");
  const headers = [{ key: "raw", valueHex: "00ff" }, { key: "lines", value: "a\nb" }, { key: "none", value: null }];
  await produce(name, [
    { keyHex: "0000000000001267", value: '{"customer": {"name": "M\\u00fcller"}}\r\n', headers },
    { keyHex: "0000000000000001", value: '{"seller": {"name": "M\\u00fcller"}}' },
  ]);
  await t.open("/topic/records", { name });
  await status(t, "2 records");
  assert.equal(await t.page.locator("main .button.primary").count(), 1);
  await field(t, "Keys as").selectOption("int64");
  await t.row("4711").waitFor();
  await field(t, "JSON field").fill("customer.name");
  await field(t, "Search").fill("Müller");
  await t.press("Search");
  await status(t, /^1 match$/);
  assert.match(await rows(t).innerText(), /4711.*Müller/s);
  await rows(t).getByRole("button", { name: "Details" }).click();
  await t.page.getByRole("group", { name: "Key" }).getByText("4711").waitFor();
  await t.screenshot("records-decoded");

  await t.press("Resend");
  await field(t, "Topic").last().fill(other);
  await t.screenshot("records-resend");
  await t.press("Produce");
  await t.see("Produced a record to partition 0 at offset 0.");
  const [original, copy] = await Promise.all([name, other].map((topic) => t.api("GET", `records/one?topic=${topic}&partition=0&offset=0`)));
  assert.deepEqual([copy.key, copy.value, copy.headers], [original.key, original.value, original.headers]);
}, { mode: "open" });

test("an incomplete or canceled search does not claim that nothing matches", async (t) => {
  t.allow(400);
  const name = unique("partial");
  await createReadable(name, "1");
  for (const value of ["needle", "hay"]) await produce(name, Array.from({ length: 600 }, (_, at) => ({ value: at ? "hay" : value })));
  /** The first request gets a tiny limit, and the second no response. */
  let count = 0;
  await t.page.route("**/api/v1/records", (route) => {
    count += 1;
    if (count !== 2) route.continue(count === 1 ? { postData: { ...route.request().postDataJSON(), byte_limit: 1 } } : {});
  });
  await t.open("/topic/records", { name, search: "needle" });
  await t.see("No matches so far");
  await t.screenshot("records-incomplete");
  await t.press("Continue");
  await t.press("Cancel");
  await t.see("You canceled it.");
  await t.press("Continue");
  await status(t, "search complete");
  assert.equal(await rows(t).count(), 1);
  await field(t, "Match").selectOption("regex");
  await field(t, "Search").fill("(");
  await t.press("Search");
  await t.see("Invalid regular expression");
}, { mode: "open" });

test("a user without Read is denied", async (t) => {
  t.allow(403);
  const name = unique("described");
  await createReadable(name, "1");
  await produce(name, [{ value: "secret" }]);
  await eventually(() => kastle(["acls", "add", cluster.restricted.name, "--allow", "Describe", "--topic", name]));
  await eventually(async () => {
    await t.open("/topic/records", { name });
    await t.page.getByText("Read is denied").waitFor({ timeout: 5000 });
  });
}, { mode: "secured", user: cluster.restricted });

test("hidden record contents are not served by any route", async (t) => {
  const { flags } = await t.startNode("console.records.enable=false");
  await eventually(() => produce("secrets", [{ value: "secret" }], ...flags));
  await t.open("/topic/records", { name: "secrets", search: "secret" });
  await t.see("Record contents are hidden");
  const data = { topic: "secrets" };
  const requests = [
    ...["records?search=secret&", "records/live?", "records/one?partition=0&offset=0&"].map((path) => ({ path: `${path}topic=secrets`, data: undefined })),
    ...["records", "records/live"].map((path) => ({ path, data })),
    { path: "records/export", data: { ...data, format: "json", records: [{ partition: 0, offset: 0 }] } },
  ];
  for (const { path, data: body } of requests) {
    const response = await t.page.request.fetch(`${t.url}api/v1/${path}`, { method: body ? "POST" : "GET", data: body });
    assert.equal((await response.json()).error.code, "CAPABILITY_DISABLED", path);
  }
}, { mode: "open" });
