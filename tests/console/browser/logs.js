// Tests of the page with the nodes' recent logs, and of the time zone in which times are shown and typed.

import { readFileSync } from "node:fs";
import { assert, cluster, eventually, HOSTILE, shown, test } from "./harness.js";

const ROUTE = /api\/v1\/logs\?/;

/** Serves a log with one line. @param {import("./harness.js").Tester} t @param {string} message @param {number} time_ms */
const serveLine = (t, message, time_ms) => t.page.route(ROUTE, (route) => route.fulfill({ json: { node_id: 1, lines: [{ time_ms, level: "warn", message, count: 3 }], total: 1, start_time_ms: time_ms } }));

test("a broker's log is filtered and downloaded", async (t) => {
  await t.open("/broker", { id: "2" });
  await t.page.getByRole("link", { name: "Recent log" }).click();
  await t.page.getByRole("table", { name: "Log" }).waitFor();
  await t.screenshot("logs-all");
  await t.page.getByLabel("Search the log").fill("WEB console:");
  await eventually(async () => (await t.page.locator("tbody tr").count()) === 1 && t.row(cluster.urls[1]).isVisible());
  await t.page.getByLabel("Node", { exact: true }).selectOption("3");
  await t.row(cluster.urls[2]).waitFor();
  const [download] = await Promise.all([t.page.waitForEvent("download"), t.press("Download")]);
  assert.equal(download.suggestedFilename(), "kastle-node-3.log");
  assert.equal(readFileSync(await download.path(), "utf8").replace(/^\S+/, ""), `  INFO web console: ${cluster.urls[2]}\n`);
  await t.page.getByLabel("Level").selectOption("warn");
  await t.see("No recent line matches");

  await serveLine(t, HOSTILE.join(" "), 0);
  await t.open("/logs");
  await t.row(shown(HOSTILE.join(" "))).getByText("3 times").waitFor();
  await t.check("logs");
});

test(
  "a restricted user is denied",
  async (t) => {
    t.allow(403);
    await t.open("/logs");
    await t.see("DescribeConfigs on the cluster");
  },
  { mode: "secured", user: cluster.restricted },
);

test(
  "the chosen time zone applies to shown and typed times, and survives a reload",
  async (t) => {
    await serveLine(t, "a line", Date.parse("2025-07-01T12:00:00Z"));
    await t.open("/logs");
    await t.row("2025-07-01 12:00:00.000 UTC").waitFor();
    await t.press(/^Choose a time zone/);
    await t.dialog.getByLabel("Time zone", { exact: true }).selectOption("America/St_Johns");
    await t.screenshot("time-zone");
    await t.press("Save");
    await t.row("2025-07-01 09:30:00.000 UTC-2:30").waitFor();

    await t.open("/history", { since: String(Date.parse("2025-01-01T12:00:00Z")) });
    await t.page.reload();
    assert.equal(await t.page.getByLabel("From", { exact: true }).inputValue(), "2025-01-01T08:30");
    // The clocks went from 02:00 to 03:00 on that day.
    await t.page.getByLabel("To", { exact: true }).fill("2025-03-09T03:00");
    await t.page.waitForURL(new RegExp(`until=${Date.parse("2025-03-09T05:30:00Z")}`));
  },
  { mode: "open" },
);
