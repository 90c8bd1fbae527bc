// Tests of the trash page, of the offers to undo a deletion, and of the protection from deletion.

import { assert, createTopic, eventually, HOSTILE, kastle, test, unique } from "./harness.js";

/** @typedef {import("./harness.js").Tester} Tester */

/** @param {Tester} t @param {string} name @param {number} records */
const hasRecords = (t, name, records) => eventually(async () => assert.equal((await t.api("GET", `topic?name=${name}`)).records, records));
/** @param {Tester} t @param {string} name */
const confirm = (t, name) => t.dialog.getByLabel(/to confirm/).fill(name);

/** @param {Tester} t @param {string} name @param {number} records */
async function createWithRecords(t, name, records) {
  await createTopic(name, "--partitions", "4");
  await kastle(["produce", name, "--partition", "0"], "a record\n".repeat(records));
  await hasRecords(t, name, records);
}

/** Waits for the preview in the open dialog, and confirms it. @param {Tester} t @param {string} target */
async function restoreTo(t, target) {
  await t.dialog.getByRole("definition").getByText(target, { exact: true }).waitFor();
  await t.press("Restore");
  await t.dialog.waitFor({ state: "detached" });
}

test("a purge of records and a deletion are undone at once, and a protected topic is not deleted", async (t) => {
  const name = unique("undone");
  await createWithRecords(t, name, 12);
  await t.open("/topic", { name });
  await t.press("Purge records");
  await t.see(/Removes up to 12 records \(about \d+ B\)/);
  await confirm(t, name);
  await t.press("Purge records");
  await t.see("The purged records of");
  await hasRecords(t, name, 0);
  await eventually(async () => (await t.api("GET", `trash?topic=${name}`)).selected.entries === 3);
  await t.check("trash-offer");
  await t.press("Restore");
  await restoreTo(t, name);
  await hasRecords(t, name, 12);

  await t.press("Delete topic");
  await t.see("The trash keeps what is removed for 1 d");
  await confirm(t, name);
  await t.screenshot("trash-delete");
  await t.press("Delete topic");
  await t.see(`The topic ${name} is in the trash`);
  await t.press("Restore");
  await restoreTo(t, name);
  await hasRecords(t, name, 12);

  await t.open("/topic", { name, tab: "configs" });
  await t.press("Edit deletion.protection.enable");
  await t.dialog.getByLabel("Value").selectOption("true");
  await t.press("Save");
  await t.page.locator(".page-header").getByText("protected", { exact: true }).waitFor();
  await t.press("Delete topic");
  await t.see("This topic is protected from deletion");
});

test("the trash page restores a topic whose name is in use, and purges another", async (t) => {
  const prefix = unique("trashed");
  const [orders, events] = [`${prefix}-orders`, `${prefix}-events`];
  await createWithRecords(t, orders, 25);
  await createWithRecords(t, events, 7);
  await kastle(["topics", "delete", orders, events]);
  await createTopic(orders);
  await eventually(async () => (await t.api("GET", `trash?search=${prefix}`)).items.filter((/** @type {any} */ it) => it.entries === 12).length === 2);

  t.allow(400, 409);
  await t.open("/trash", { search: prefix });
  await t.row(orders).getByRole("cell", { name: "25", exact: true }).waitFor();
  await t.row(orders).getByRole("button", { name: "Details" }).click();
  await t.see("1–10 of 12");
  await t.check("trash");
  await t.row(orders).first().getByRole("button", { name: "Restore", exact: true }).click();
  await t.dialog.getByRole("alert").getByText("TOPIC_ALREADY_EXISTS").waitFor();
  await t.dialog.getByLabel("New name").fill(HOSTILE[0]);
  await t.dialog.getByRole("alert").getByText("INVALID").waitFor();
  assert(await t.dialog.getByRole("button", { name: "Restore" }).isDisabled());
  await t.dialog.getByLabel("New name").fill(`${orders}-old`);
  await t.see("gets a new topic ID");
  await t.check("trash-restore");
  await restoreTo(t, `${orders}-old`);
  await hasRecords(t, `${orders}-old`, 25);

  await t.row(events).getByRole("button", { name: "Purge" }).click();
  await t.see("Erases 7 records");
  assert(await t.dialog.getByRole("button", { name: "Purge" }).isDisabled());
  await confirm(t, events);
  await t.screenshot("trash-purge");
  await t.press("Purge");
  await t.row(events).waitFor({ state: "detached" });

  await t.open("/trash", { topic: HOSTILE[0] });
  await t.see(HOSTILE[0]);
});
