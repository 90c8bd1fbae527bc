// The overview and the broker pages.

import { assert, cluster, createTopic, eventually, HOSTILE, kastle, shown, test, unique } from "./harness.js";

/**
 * Changes the responses of a route, for states that the shared cluster must not be put into.
 * @param {import("./harness.js").Tester} t @param {RegExp} url @param {string} path @param {object} fields
 */
async function override(t, url, path, fields) {
  const json = { ...(await eventually(() => t.api("GET", path))), ...fields };
  await t.page.route(url, (route) => route.fulfill({ json }));
}

test("the overview shows the whole cluster, its traffic and its most lagging group", async (t) => {
  const [topic, group] = [unique("overview"), unique(HOSTILE[0])];
  await createTopic(topic, "-p", "3");
  // More lag than any other test has.
  await kastle(["produce", topic, "--no-idempotence"], "x\n".repeat(30_000));
  await eventually(() => kastle(["groups", "reset-offsets", group, "-t", topic, "--to-offset", "0", "--execute"]));
  t.defer(() => kastle(["topics", "delete", topic, "--yes"]).catch(() => {}));
  await eventually(async () => (await t.api("GET", "overview/activity")).groups.some((/** @type {{ id: string, lag: { records: number } }} */ it) => it.id === group && it.lag.records >= 30_000));
  t.url = cluster.urls[1];
  if (cluster.mode === "secured") await t.logIn(cluster.admin);
  await t.open("/");
  await t.see("as seen from node 2");
  await t.see("3 of 3");
  await t.page.getByRole("img", { name: /^Throughput, from .* Produced: latest/ }).waitFor();
  await t.page.getByRole("table", { name: "Voters" }).getByText("Active controller").waitFor();
  await t.row("Broker 3").getByRole("meter").waitFor();
  await t.page.getByText("5 min", { exact: true }).first().click();
  await t.page.waitForURL(/minutes=5/);
  await t.check("overview");
  await t.press("Run all checks");
  await eventually(async () => {
    const retry = t.dialog.getByRole("button", { name: "Retry" });
    if (await retry.isVisible()) await retry.click({ timeout: 1000 });
    return t.dialog.getByText("as in kastle doctor").isVisible();
  });
  await t.screenshot("overview-checks");
  await t.page.keyboard.press("Escape");
  await t.row(group).getByRole("link").click();
  await t.page.waitForURL((url) => new URLSearchParams(url.hash.split("?")[1]).get("id") === group);
});

test("a broker shows its log directories, charts, listeners and configs", async (t) => {
  await t.open("/brokers");
  await t.row("Broker 2").getByRole("meter").waitFor();
  await t.check("brokers");
  await t.row("Broker 2").getByRole("link").click();
  await t.page.getByRole("heading", { name: `${cluster.dir}/data2` }).waitFor();
  await t.see(/^(Safe|Not safe) to restart$/);
  await t.check("broker");
  await t.page.getByRole("link", { name: "Charts" }).click();
  await t.page.getByRole("img", { name: /^Connections, from .* Open: latest/ }).waitFor();
  await t.screenshot("broker-charts");
  await t.page.getByRole("link", { name: "Listeners" }).click();
  await t.row("CLIENTS").getByText(cluster.bootstrap.split(",")[1]).waitFor();
  await t.page.getByRole("link", { name: "Configs" }).click();
  await t.page.getByLabel("Hide defaults").check();
  await t.page.getByLabel("Search configs").fill("node.id");
  await t.row("node.id").getByText("Configuration file").waitFor();
  await t.check("broker-configs");
  await t.open("/broker", { id: HOSTILE[1] });
  await t.see("The cluster has no broker with this id.");
});

test(
  "a broker's page gives the reason against a restart, and a young cluster's chart starts at its first sample",
  async (t) => {
    await override(t, /api\/v1\/broker\/restart/, "broker/restart?id=1", { is_safe: false, reason: "the quorum would lose its majority" });
    const end = Date.parse("2025-07-01T12:00:00Z");
    const times = Array.from({ length: 721 }, (_, index) => end - (720 - index) * 5000);
    const values = times.map((ms) => (ms < end - 120_000 ? null : 1000));
    const traffic = await eventually(() => t.api("GET", "overview/traffic?broker=1"));
    const series = Object.keys(traffic).filter((key) => Array.isArray(traffic[key]) && !["notices", "brokers"].includes(key));
    await override(t, /api\/v1\/overview\/traffic/, "overview/traffic?broker=1", { ...Object.fromEntries(series.map((key) => [key, values])), times });
    await t.open("/broker", { id: "1", tab: "charts" });
    await t.see("The quorum would lose its majority.");
    const chart = t.page.locator(".chart").first();
    await chart.locator(".u-over").hover({ position: { x: 2, y: 20 } });
    await chart.getByText("11:58:00").waitFor();
    await t.screenshot("broker-young");
  },
  { mode: "open" },
);

test(
  "problems, a migration and reassignments are shown as text",
  async (t) => {
    const disk = { path: HOSTILE[1], is_offline: false, total_bytes: 1000e9, free_bytes: 40e9 };
    const broker = { address: null, rack: HOSTILE[0], release: null, leaders: 0, replicas: 7 };
    const problems = [
      { severity: "error", code: "node-down", nodes: [3], message: `node 3 is down ${HOSTILE[6]}`, fix: "start it, or run `kastle brokers remove 3`" },
      { severity: "warning", code: "disk-space-low", nodes: [1], message: `the disk of ${disk.path} on node 1 has 40 GB free (4%)`, fix: "free or add disk space" },
    ];
    await override(t, /api\/v1\/overview(\?|$)/, "overview", {
      health: { status: "error", problems, skipped: [{ check: "disks", nodes: [2], reason: "the size of a disk is not reported" }] },
      brokers: [
        { ...broker, id: 1, state: "serving", disks: [disk, { ...disk, path: "/failed", is_offline: true, total_bytes: null, free_bytes: null }] },
        { ...broker, id: 3, state: "down", disks: null },
      ],
      reassignment_count: 1,
      reassignments: [{ topic: "orders", partition: 4, from: [1, 2], to: [1, 3], copied_bytes: 1024, total_bytes: 4096 }],
      migration: { source: "zookeeper", phase: "mixed", kafka_brokers: [3], kastle_brokers: [1] },
    });
    await t.open("/");
    for (const text of ["2 problems", shown(HOSTILE[6].split("\n")[0]), disk.path, "Kafka still runs on broker 3", "1 KiB of 4 KiB", "96%, 37.3 GiB free", "Log directory offline"]) await t.see(text);
    await t.check("overview-broken");
    await t.page.getByRole("link", { name: "Show its largest partitions" }).click();
    await t.page.getByRole("heading", { name: "Broker 1" }).waitFor();
    await t.see("has 40 GB free");
  },
  { mode: "open" },
);

test(
  "a user without permissions on the cluster gets an overview without a denied request",
  async (t) => {
    await t.open("/");
    await t.see("This page covers the topics and groups that you may describe.");
    await t.see("could not be completed");
    await t.row("Broker 1").waitFor();
    await t.see("Most consumer lag");
    assert.equal(await t.page.getByRole("meter").count(), 0);
    await t.screenshot("overview-restricted");
    await t.open("/broker", { id: "1" });
    await t.see("This needs Describe on the cluster.");
  },
  { mode: "secured", user: cluster.restricted },
);
