// Tests of the list of groups, the page of one group, and the offset reset.

import { commit, commitWithoutId, kcat } from "./groups-clients.js";
import { assert, cluster, createTopic, eventually, HOSTILE, kastle, shown, test, unique } from "./harness.js";

/** @typedef {import("./harness.js").Tester} Tester */

/** Creates a topic with two partitions, the first of which has 200 records that are ten minutes old. @param {string} prefix */
async function topicWithRecords(prefix) {
  const topic = unique(prefix);
  await createTopic(topic, "--partitions", "2");
  await kastle(["produce", topic, "--partition", "0", "--timestamp", String(Date.now() - 600_000)], "x\n".repeat(200));
  return topic;
}

/** Reloads a group's page until it shows a text. @param {Tester} t @param {string} id @param {string | RegExp} text */
async function openGroup(t, id, text) {
  await eventually(async () => JSON.stringify(await t.api("GET", `group?${new URLSearchParams({ id })}`)).match(text) !== null);
  await t.open("/group", { id });
  await t.see(text);
}

/** Presses a button until the cluster is available and a text appears. @param {Tester} t @param {string} button @param {string | RegExp} text */
async function submit(t, button, text) {
  const expected = t.page.getByText(text).first();
  await eventually(async () => {
    if (await expected.isVisible()) return true;
    if ((await t.dialog.locator(".spinner").count()) === 0) await t.dialog.getByRole("button", { name: button, exact: true }).click({ timeout: 2000 });
    await expected.waitFor({ timeout: 2000 });
  });
}

test("the list is searched, filtered and sorted, and hostile group ids lead to their pages", async (t) => {
  const topic = await topicWithRecords("orders");
  const hostile = `${topic} ${HOSTILE[0]}${HOSTILE[3]}${HOSTILE[6]}`;
  await commit(hostile, topic, 50);
  await commit(`${topic}-reports`, topic, 190);
  await t.open("/groups");
  await t.page.getByLabel("Search groups").fill(topic);
  const lags = () => t.page.locator("tbody tr td:nth-child(3)").allTextContents();
  await eventually(async () => assert.deepEqual(await lags(), ["150", "10"]));
  await t.check("groups");
  await t.press("Lag");
  await eventually(async () => assert.deepEqual(await lags(), ["10", "150"]));
  await t.page.getByLabel("Type", { exact: true }).selectOption("share");
  await t.see("No group matches");
  await t.page.getByLabel("Type", { exact: true }).selectOption("");
  await t.page.getByLabel("State", { exact: true }).selectOption("Empty");
  await t.page.getByRole("link", { name: shown(HOSTILE[6]) }).and(t.page.getByRole("link", { name: topic })).click();
  await t.see("The group is 150 records behind.");
  assert.equal(await t.page.locator("main h1").textContent(), shown(hostile));

  await commit("..", topic, 200);
  await commitWithoutId(topic, 200);
  for (const id of ["..", ""]) await openGroup(t, id, topic);
  t.allow(404);
  await t.open("/group", { id: unique("none") });
  await t.see("it does not exist");
});

test("a late group shows the cause, its members and its rebalances", async (t) => {
  const topic = await topicWithRecords("payments");
  const id = unique("fraud-check");
  await commit(id, topic, 20);
  kcat(t, [`client.id=${HOSTILE[1]}`, `group.instance.id=${HOSTILE[0]}`, "enable.auto.commit=false", "enable.auto.offset.store=false"], "-G", id, topic);
  await openGroup(t, id, "The group is 180 records behind");
  await openGroup(t, id, /100 % of the lag is in|has not advanced its offset/);
  await t.row(topic).first().getByText(HOSTILE[1]).waitFor();
  await t.check("group");
  await t.page.getByRole("link", { name: "Members 1" }).click();
  await t.row(HOSTILE[0]).getByText("180", { exact: true }).waitFor();
  await t.screenshot("group-members");
  await t.page.getByRole("link", { name: /^Rebalances/ }).click();
  await t.row("A member joined").first().getByText(HOSTILE[1]).waitFor();
  await t.screenshot("group-rebalances");

  t.allow(503);
  await t.press("Reset offsets");
  await submit(t, "Preview", "Records read again");
  await t.see("all members must stop");
  assert(await t.dialog.getByRole("button", { name: "Reset offsets" }).isDisabled());
});

test("a reset is previewed, confirmed, and rejected if the offsets have changed", async (t) => {
  t.allow(409, 503);
  const topic = await topicWithRecords("invoices");
  const id = `${unique("billing")} a/b`;
  await commit(id, topic, 100);
  await openGroup(t, id, "The group is 100 records behind");
  await t.press("Reset offsets");
  await t.dialog.getByLabel("Time", { exact: true }).check();
  await t.dialog.getByLabel("Date and time").fill("2020-01-01T00:00");
  await submit(t, "Preview", "Reads 100 again");
  await t.see("No later record: log end");
  await t.press("Back");

  await t.dialog.getByLabel("Shift").check();
  await t.dialog.getByLabel("Records", { exact: true }).fill("30");
  await t.dialog.getByLabel("Choose").check();
  await t.dialog.getByLabel("Partitions", { exact: true }).fill("first");
  await submit(t, "Preview", "is not a partition");
  await t.dialog.getByLabel("Partitions", { exact: true }).fill("0");
  await t.check("group-reset");
  await submit(t, "Preview", "Skips 30");
  assert(await t.dialog.getByRole("button", { name: "Reset offsets" }).isDisabled());
  await t.dialog.getByLabel("to confirm").fill(id);
  await t.check("group-reset-preview");

  await commit(id, topic, 110);
  await submit(t, "Reset offsets", "changed from 100 to 110");
  await t.press("Back");
  await submit(t, "Preview", "Skips 30");
  await t.dialog.getByLabel("to confirm").fill(id);
  await submit(t, "Reset offsets", "The group is 60 records behind.");
});

test("a group is deleted after its id is typed", async (t) => {
  const topic = await topicWithRecords("refunds");
  const id = `${unique("retired")} ${HOSTILE[3]}`;
  await commit(id, topic, 100);
  await openGroup(t, id, "The group is 100 records behind");
  await t.press("Delete group");
  assert(await t.dialog.getByRole("button", { name: "Delete group" }).isDisabled());
  await t.dialog.getByLabel("to confirm").fill(id);
  await t.screenshot("group-delete");
  await t.press("Delete group");
  await t.see(`Deleted the group ${id}`);
  await t.page.waitForURL(/#\/groups$/);
  assert.deepEqual((await t.api("GET", `groups/of-topic?topic=${topic}`)).groups, []);
});

test(
  "a user sees only the groups that the ACLs allow",
  async (t) => {
    t.allow(403);
    const topic = await topicWithRecords("public-events");
    await commit(`public-${topic}`, topic, 1);
    await commit(`private-${topic}`, topic, 1);
    await t.open("/groups", { search: topic });
    await t.row(`public-${topic}`).getByText("199").waitFor();
    assert.equal(await t.row(topic).count(), 1);
    await t.open("/group", { id: `private-${topic}` });
    await t.see("Access denied");
  },
  { mode: "secured", user: cluster.restricted },
);
