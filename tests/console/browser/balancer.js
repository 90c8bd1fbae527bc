// Tests of the balancer's page.

import { cluster, kastle, test, unique } from "./harness.js";

test("the plan shows its moves with their causes, and each broker's load before and after", async (t) => {
  const topic = unique("uneven");
  t.url = cluster.urls[0];
  await kastle(["topics", "create", topic, "--config", "min.insync.replicas=1", "--replica-assignment", Array(150).fill(1).join(",")]);
  t.defer(() => kastle(["topics", "delete", topic, "--yes"]));

  await t.open("/balancer");
  await t.page.getByText("Nothing moves in this mode").waitFor();
  await t.row(topic).first().getByText("Uneven").last().waitFor();
  await t.page.getByLabel("Load", { exact: true }).selectOption("replicas");
  await t.page.locator(".balance").getByText(/^\d+ → \d+$/).first().waitFor();
  await t.check("balancer");
});
