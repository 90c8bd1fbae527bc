// Tests of the topic list, the pages of one topic, and their actions.

import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import { assert, cluster, createTopic, eventually, HOSTILE, kastle, shown, test, unique } from "./harness.js";

/** @typedef {import("./harness.js").Tester} Tester */

/** @param {Tester} t @param {string | RegExp} label @param {string} value */
const fill = (t, label, value) => t.dialog.getByLabel(label, { exact: true }).fill(value);
/** @param {Tester} t @param {string} name */
const tab = (t, name) => t.page.getByRole("navigation", { name: "Topic", exact: true }).getByRole("link", { name }).click();
/** @param {Tester} t */
const closed = (t) => t.dialog.waitFor({ state: "detached" });
/** @param {string} name @param {number} partition @param {number} count */
const produce = (name, partition, count) => kastle(["produce", name, "--partition", String(partition)], "a record\n".repeat(count));
/** Waits until the API reports a value, so that a page which is opened next shows it. @param {Tester} t @param {string} name @param {string} field @param {unknown} value */
const reported = (t, name, field, value) => eventually(async () => assert.equal((await t.api("GET", `topic?name=${name}`))[field], value));

test("the list searches, sorts and links to the partitions and groups of a topic", async (t) => {
  const prefix = unique("listed");
  const [name, group] = [`${prefix}-orders`, `${HOSTILE[0]} ${prefix}`];
  await createTopic(name, "--partitions", "3");
  await createTopic(`${prefix}-customers`, "--config", "cleanup.policy=compact");
  await produce(name, 1, 25);
  await eventually(() => kastle(["groups", "reset-offsets", group, "--topic", name, "--to-earliest", "--execute"]));
  await eventually(async () => (await t.api("GET", `topic?name=${name}`)).groups[0].lag_records === 25);

  await t.open("/topics");
  await t.page.getByRole("searchbox", { name: "Search topics" }).fill(prefix);
  await eventually(async () => (await t.page.locator("tbody tr").count()) === 2 && t.page.url().includes(prefix));
  await t.row(`${prefix}-customers`).getByText("compact").waitFor();
  await t.press("Records");
  await t.page.locator("tbody tr").first().getByText(shown(group)).waitFor();
  const [lag, cell] = await Promise.all([".topic-groups .badge", "td:has(.topic-groups)"].map((part) => t.row(name).locator(part).boundingBox()));
  assert(lag && cell && lag.x + lag.width <= cell.x + cell.width, "the lag is cut off");
  await t.check("topics");

  await t.page.getByRole("link", { name, exact: true }).click();
  await t.page.getByRole("img", { name: /^Throughput/ }).waitFor();
  assert.equal(await t.page.locator(".page-header").getByRole("link", { name: "History" }).getAttribute("href"), `#/history?topic=${name}`);
  await t.check("topic");
  await tab(t, "Partitions");
  await t.press("Records");
  await t.page.locator("tbody tr").first().getByRole("cell", { name: "25", exact: true }).first().waitFor();
  await t.check("topic-partitions");
  await tab(t, "Groups");
  await t.row(shown(group)).getByRole("cell", { name: "25", exact: true }).waitFor();
  await t.check("topic-groups");

  await t.open("/topics", { search: "__consumer_offsets" });
  await t.see("No topic matches");
  await t.page.getByLabel("Show internal topics").check();
  await t.page.getByRole("link", { name: "__consumer_offsets" }).click();
  await t.page.locator("button[aria-disabled=true]", { hasText: "Delete topic" }).waitFor();
});

test("a topic is created, grown, configured, purged and deleted", async (t) => {
  const name = unique("managed");
  t.allow(400);
  await t.open("/topics");
  await t.press("Create topic");
  await t.dialog.getByPlaceholder("Default: 3").waitFor();
  await fill(t, "Name", HOSTILE[0]);
  await t.press("Create");
  await t.dialog.locator("[aria-invalid]").waitFor();
  await fill(t, "Name", name);
  await fill(t, "Retention", "30d");
  await t.press("Add config");
  await fill(t, "Config 1", "segment.ms");
  await fill(t, "Value 1", "soon");
  await t.press("Create");
  await t.dialog.getByRole("alert").getByText("segment.ms").waitFor();
  await t.check("topic-create");
  await fill(t, "Value 1", "1h");
  await t.press("Create");
  await t.page.getByRole("heading", { level: 1, name }).waitFor();

  await tab(t, "Partitions");
  await t.press("Add partitions");
  await t.see("Partitions cannot be removed");
  await t.press("Add partitions");
  await t.page.locator("tbody tr").nth(1).waitFor();

  await tab(t, "Configs");
  await t.press("Edit retention.ms");
  await fill(t, "Value", "12h");
  await t.press("Save");
  await t.see("This change can delete records");
  await t.screenshot("topic-config-warning");
  await fill(t, /to confirm/, name);
  await t.press("Change config");
  await t.row("43200000").getByText("12 h").waitFor();
  await t.row("Reset segment.ms").getByText("1 h").waitFor();
  await t.check("topic-configs");
  await t.press("Reset segment.ms");
  await t.press("Reset");
  await t.row("Reset segment.ms").waitFor({ state: "detached" });

  await produce(name, 0, 2);
  await produce(name, 1, 3);
  await reported(t, name, "records", 5);
  await t.press("Purge records");
  // The dialog counts the records only when the selection changes, and a stalled broker leaves the count incomplete.
  await eventually(async () => {
    for (const selection of ["0", "1"]) await fill(t, "Partitions", selection);
    await t.dialog.getByText("Deletes up to 3 records in 1 partition").waitFor({ timeout: 10_000 });
  });
  await produce(name, 1, 4);
  await fill(t, /to confirm/, name);
  await t.check("topic-purge");
  await t.press("Purge records");
  await closed(t);
  await reported(t, name, "records", 6);

  await t.press("Delete topic");
  assert(await t.dialog.getByRole("button", { name: "Delete topic" }).isDisabled());
  await fill(t, /to confirm/, name);
  await t.screenshot("topic-delete");
  await t.press("Delete topic");
  await t.page.getByRole("heading", { level: 1, name: "Topics" }).waitFor();
  t.allow(404);
  await t.open("/topic", { name });
  await t.see("it does not exist");
});

test(
  "a restricted user sees only their topics, and why an action is unavailable",
  async (t) => {
    const suffix = unique("shown");
    await createTopic(`public-${suffix}`);
    await createTopic(`private-${suffix}`);
    t.allow(403);
    await t.open("/topics", { search: suffix });
    await t.see("lacks the Describe permission on the cluster");
    assert.equal(await t.page.locator("tbody tr").count(), 1);
    await t.page.getByRole("link", { name: `public-${suffix}` }).click();
    await t.page.getByRole("button", { name: "Delete topic" }).dispatchEvent("click");
    await t.see("You need the Delete permission");
    await tab(t, "Configs");
    await t.see("You need the DescribeConfigs permission");
    await t.open("/topic", { name: `private-${suffix}` });
    await t.see("lacks the Describe permission on the topic");
  },
  { mode: "secured", user: cluster.restricted },
);

test(
  "a tiered topic shows both tiers, and a compacted one why it cannot be purged",
  async (t) => {
    const location = mkdtempSync(join(cluster.dir, "remote-"));
    const { flags } = await t.startNode("remote.log.storage.system.enable=true", `remote.log.storage.location=${location}`, "remote.log.manager.task.interval.ms=200");
    const create = (/** @type {string[]} */ ...args) => eventually(() => kastle(["topics", "create", "--if-not-exists", ...args, ...flags]));
    await create("tiered", "--config", "remote.storage.enable=true", "--config", "segment.bytes=1MiB");
    // The second record does not fit into the first segment.
    for (const letter of "ab") await kastle(["produce", "tiered", ...flags], `${letter.repeat(600_000)}\n`);
    await eventually(async () => (await t.api("GET", "topic?name=tiered")).remote_size_bytes > 600_000);
    await t.open("/topic", { name: "tiered" });
    await t.see("586 KiB, 1 record");
    await t.screenshot("topic-tiered");
    await tab(t, "Partitions");
    await t.see("Uploaded to");

    await create("compacted", "--config", "cleanup.policy=compact");
    await t.open("/topic", { name: "compacted" });
    await t.press("Purge records");
    await t.see("A compacted topic cannot be purged");
  },
  { mode: "open" },
);
