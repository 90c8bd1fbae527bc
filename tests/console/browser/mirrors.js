// Tests of the page of mirrors.

import { assert, cluster, eventually, kastle, test, unique } from "./harness.js";

test("a mirror is paused and resumed, and fails over after a confirmation", async (t) => {
  t.allow(409);
  const [name, first, second] = [unique("dr"), unique("orders"), unique("payments")];
  const source = await t.startNode();
  t.url = cluster.urls[0];
  for (const topic of [first, second]) {
    await kastle(["topics", "create", topic, ...source.flags]);
    await kastle(["produce", topic, ...source.flags], "copied\n");
  }
  await kastle(["mirrors", "create", name, "--source", source.flags[1], "--wait"]);
  t.defer(() => kastle(["mirrors", "failover", name, "--yes"]).then(() => kastle(["mirrors", "delete", name, "--yes"])));
  const actions = t.page.locator(".card-header").filter({ hasText: name });
  const submit = (/** @type {string} */ label) => t.dialog.getByRole("button", { name: label }).click();

  await t.open("/mirrors");
  await t.row(first).getByText("mirroring").waitFor();
  await actions.getByRole("button", { name: "Pause" }).click();
  await submit("Pause");
  await t.row(first).getByText("paused").waitFor();
  await t.row(first).getByRole("button", { name: "Promote" }).click();
  await submit("Promote");
  await t.dialog.getByText("is paused").waitFor();
  await t.press("Cancel");
  await actions.getByRole("button", { name: "Resume" }).click();
  await submit("Resume");
  await t.row(first).getByText("mirroring").waitFor();

  source.child.kill("SIGKILL");
  await t.row(second).getByText("stalled").waitFor();
  await t.row(second).getByText("Unknown").waitFor();
  await t.check("mirrors");
  await t.row(second).getByRole("button", { name: "Fail over" }).click();
  assert(await t.dialog.getByRole("button", { name: "Fail over" }).isDisabled());
  await t.dialog.getByLabel("to confirm").fill(second);
  await t.screenshot("mirrors-failover");
  await submit("Fail over");
  await t.row(second).getByText("promoted").waitFor();
  await t.row(first).getByText("stalled").waitFor();
  await eventually(() => kastle(["produce", second], "new\n"));
  assert.equal(await kastle(["consume", second, "--from-beginning", "--exit-at-end"]), "copied\nnew\n");
});
