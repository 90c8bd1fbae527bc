// Tests of the pages of subjects.

import { assert, cluster, createTopic, eventually, HOSTILE, kastle, test, unique } from "./harness.js";

/** Sends a request to the registry as the super user. @param {string} method @param {string} subject @param {string} route @param {object} [body] @returns {Promise<any>} */
function registry(method, subject, route, body) {
  const authorization = `Basic ${btoa(`${cluster.admin.name}:${cluster.admin.password}`)}`;
  const headers = { "content-type": "application/json", ...(cluster.mode === "secured" && { authorization }) };
  return eventually(async () => {
    const response = await fetch(`${cluster.registryUrl}subjects/${encodeURIComponent(subject)}${route}`, { method, headers, body: JSON.stringify(body) });
    assert(response.ok, await response.clone().text());
    return response.json();
  });
}

test("a topic leads to its subjects, their references and a diff, as far as the user may read them", async (t) => {
  const topic = unique("public-orders");
  const [orders, address, deleted] = [`${topic}-value`, `${topic.slice(7)}${HOSTILE[0]}${HOSTILE[3]}`, `:.team:${topic}-key`];
  await createTopic(topic);
  await registry("POST", address, "/versions", { schema: JSON.stringify({ type: "record", name: "Address", fields: [{ name: "city", type: "string" }] }) });
  await registry("POST", deleted, "/versions", { schemaType: "PROTOBUF", schema: 'syntax = "proto3"; message OrderKey { int64 number = 1; }' });
  await registry("DELETE", deleted, "");
  /** @param {string} type @param {object[]} more */
  function register(type, ...more) {
    const notes = ["a", "b", "c", "d", "e"].map((name) => ({ name, type: "string" }));
    const fields = [{ name: "total", type }, { name: "to", type: "Address" }, ...notes, ...more];
    return registry("POST", orders, "/versions", { schema: JSON.stringify({ type: "record", name: "Order", fields }), references: [{ name: "Address", subject: address, version: 1 }] });
  }
  const { guid } = await register("int");
  await register("long");
  await register("long", { name: "coupon", type: "string", doc: HOSTILE[1], default: "" });
  const link = (/** @type {string} */ name) => t.page.getByRole("main").getByRole("link", { name, exact: true });
  const detail = (/** @type {string} */ name) => t.page.locator(`dt:text-is("${name}") + dd`).innerText();

  await eventually(async () => (await t.api("GET", `subjects?topic=${topic}`)).items[0].version === 3);
  await t.open("/topic", { name: topic });
  await link("Subjects").click();
  await t.row(orders).getByRole("cell", { name: "Avro" }).waitFor();
  assert.equal(await t.page.locator("tbody tr").count(), 1);
  await t.page.getByLabel("Show soft-deleted").check();
  await t.row(deleted).getByText("soft-deleted").waitFor();
  await t.check("subjects");
  await link(deleted).click();
  await t.see("int64 number = 1;");
  await t.screenshot("subject-protobuf");

  await t.open("/subject", { name: orders });
  await t.see('"coupon"');
  assert.deepEqual([await detail("Compatibility"), await detail("Mode")], ["BACKWARD", "READWRITE"]);
  await t.screenshot("subject");
  await t.page.getByLabel("Compare with").selectOption("1");
  await t.see("Changes from version 1 to version 3");
  await t.see(/^\d+ unchanged lines$/);
  const changes = async (/** @type {string} */ tag) => (await t.page.locator(tag).allInnerTexts()).join("").replace(/\s+/g, "");
  assert.equal(await changes("del"), '-"type":"int"');
  assert.equal(await changes("ins"), `+"type":"long"+},+{+"name":"coupon",+"type":"string",+"doc":${JSON.stringify(HOSTILE[1])},+"default":""`);
  await t.check("subject-diff");
  await link(address).click();
  await eventually(async () => assert.equal(await link(orders).count(), 3));
  await link(orders).first().click();
  await t.see(guid);

  // The value is the total 21, the city "Oslo" and five empty strings.
  const headers = [{ key: "__value_schema_id", valueHex: `01${guid.replaceAll("-", "")}` }];
  await kastle(["produce", topic, "--format", "json"], JSON.stringify({ valueHex: "2a084f736c6f0000000000", headers }));
  if (cluster.mode === "secured") await t.logIn(cluster.restricted);
  await eventually(async () => {
    await t.open("/topic/records", { name: topic });
    await t.page.locator("tbody tr").first().waitFor();
    await t.row('"city"').getByRole("button", { name: "Details" }).click({ timeout: 1000 });
  });
  await t.see(`Schema ${guid}`);
  if (cluster.mode === "open") return;

  await t.open("/subject", { name: orders });
  await link(address).click();
  await t.see('"city"');
  assert.deepEqual([await detail("Versions"), await detail("Compatibility")], ["–", "–"]);
  t.allow(403);
  await t.open("/subject", { name: address });
  await t.see("Access denied");
});

test(
  "the list says how to enable the registry",
  async (t) => {
    await t.startNode();
    await t.open("/subjects");
    await t.see("schema.registry.listener");
    await t.screenshot("subjects-disabled");
  },
  { mode: "open" },
);
