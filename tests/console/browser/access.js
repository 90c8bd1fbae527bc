// Tests of the pages for users, ACLs and quotas, and of the permission check.

import { assert, cluster, eventually, HOSTILE, kastle, shown, test, unique } from "./harness.js";

/** @typedef {import("./harness.js").Tester} Tester */

/** @param {Tester} t @param {string} label @param {string} value */
const fill = (t, label, value) => t.page.getByLabel(label, { exact: true }).fill(value);
/** @param {Tester} t @param {string} name */
const choose = (t, name) => t.page.locator("label").filter({ has: t.page.getByRole("radio", { name, exact: true }) }).first().click();
/** @param {Tester} t */
const closed = (t) => t.dialog.waitFor({ state: "detached" });

test("a user is created, gets a new password, and is deleted", async (t) => {
  const name = `${unique("ui")} ${HOSTILE[0]}`;
  /** @type {string[]} */
  const urls = [];
  t.page.on("request", (request) => urls.push(request.url()));
  await t.open("/access");
  await t.press("Create user");
  await fill(t, "User name", name);
  await fill(t, "Password", "first-secret");
  await t.check("access-create-user");
  await t.press("Create");
  await t.page.getByRole("heading", { level: 1, name: `User:${name}` }).waitFor();
  await eventually(async () => (await t.api("GET", `principal?${new URLSearchParams({ name: `User:${name}` })}`)).mechanisms.length === 2);
  await t.page.reload();

  await t.press("Change password");
  await t.press("Generate");
  const password = await t.page.getByLabel("New password").inputValue();
  await t.press("Change password");
  await closed(t);
  if (cluster.mode === "secured") {
    // The node applies the new password after the controller.
    await eventually(() => t.logIn({ name, password }));
    await t.logIn(cluster.admin);
  }

  await t.press("Delete user");
  await t.dialog.getByRole("textbox").fill(name);
  await t.press("Delete");
  await t.page.getByRole("heading", { level: 1, name: "Access" }).waitFor();
  await eventually(async () => !(await kastle(["users", "list"])).includes(name));
  assert(!urls.some((url) => url.includes("first-secret") || url.includes(password)));
});

test(
  "ACLs are added from presets, checked, and removed one at a time",
  async (t) => {
    const [user, topic] = [unique("shop"), unique("orders")];
    await t.open("/access", { tab: "acls", search: user });
    await t.press("Add ACLs");
    await fill(t, "Principal", user);
    await choose(t, "Consumer");
    await fill(t, "Topic", `${topic}*`);
    await fill(t, "Group", "billing");
    await t.check("access-add-acls");
    await t.press("Review");
    await t.see("is not a wildcard");
    await t.screenshot("access-review");
    await t.press("Back");
    await fill(t, "Topic", topic);
    await choose(t, "Prefix");
    await t.press("Review");
    await t.press("Add 3 ACLs");
    await closed(t);

    await t.open("/access", { name: user });
    await t.press("Add ACLs");
    await fill(t, "Topic", topic);
    await t.press("Review");
    await t.press("Add 3 ACLs");
    await closed(t);
    await t.press("Add ACLs");
    await choose(t, "Custom");
    await choose(t, "Deny");
    await fill(t, "Resource name", `${topic}-pii`);
    await t.page.getByLabel("Read", { exact: true }).check();
    await t.screenshot("access-custom");
    await t.press("Review");
    await t.press("Add 1 ACL");
    await closed(t);
    await eventually(async () => (await t.api("GET", `acls?search=${user}`)).total === 7);
    await t.page.reload();
    await t.row("Deny").filter({ hasText: user }).waitFor();
    await t.check("access-principal");

    await t.page.getByRole("link", { name: "Check access" }).click();
    await choose(t, "Consume");
    await fill(t, "Topic", `${topic}-pii`);
    await fill(t, "Group", "billing");
    await t.press("Check");
    await t.see(`No, User:${user} may not do this`);
    await t.see("Deny overrides Allow");
    await t.check("access-check");
    const question = t.page.url();

    await t.open("/access", { tab: "acls", search: user });
    await t.row("Deny").getByRole("button", { name: "Remove ACL" }).click();
    await t.dialog.getByText(`${topic}-pii`).waitFor();
    await t.press("Remove");
    await closed(t);
    await eventually(async () => (await t.api("GET", `acls?search=${user}`)).total === 6);
    await t.page.goto(question);
    await t.see(`Yes, User:${user} may do this`);
  },
  { mode: "secured" },
);

test("quotas are set, edited and removed, also for a default", async (t) => {
  const client = `${unique("ui")} ${HOSTILE[1]}`;
  const limits = async () => (await t.api("GET", `quotas?${new URLSearchParams({ search: client })}`)).items.map((/** @type {any} */ quota) => [quota.entity.user, quota.limits]);
  await t.open("/access", { tab: "quotas", search: client });
  await t.press("Set quotas");
  await t.page.getByLabel("Applies to").selectOption("user,client-id");
  await fill(t, "Client ID", client);
  await fill(t, "Produce rate", "fast");
  await t.see("Enter a number above 0");
  await fill(t, "Produce rate", "10 MiB");
  await fill(t, "Request time", "50");
  await t.check("access-set-quotas");
  await t.press("Save as default");
  await eventually(async () => assert.deepEqual(await limits(), [[null, { producer_byte_rate: 10_485_760, request_percentage: 50 }]]));
  await t.page.reload();

  await t.row(client).getByRole("button", { name: "Edit quotas" }).click();
  await fill(t, "Request time", "");
  await t.press("Save as default");
  await closed(t);
  await eventually(async () => assert.deepEqual(await limits(), [[null, { producer_byte_rate: 10_485_760 }]]));
  await t.row(client).getByRole("button", { name: "Remove quotas" }).click();
  await t.check("access-remove-quotas");
  await t.press("Remove");
  await eventually(async () => assert.deepEqual(await limits(), []));
});

test(
  "hostile principals and resource names stay text in lists with several pages",
  async (t) => {
    const tag = unique("bad");
    const acl = { permission: "Deny", operation: "Read", resource_type: "Group", pattern: "Literal", host: "*" };
    const acls = HOSTILE.flatMap((user) => HOSTILE.slice(0, 7).map((name) => ({ ...acl, principal: `User:${tag}${user}`, name: tag + name })));
    await t.api("POST", "acls", { acls });
    await eventually(async () => (await t.api("GET", `acls?search=${tag}`)).total === 63);
    await t.open("/access", { tab: "acls", search: tag });
    await t.see("1–50 of 63");
    await t.check("access-acls");
    await t.press("Next page");
    await t.see("51–63 of 63");

    await t.open("/access", { search: tag });
    for (const name of HOSTILE) await t.see(shown(tag + name));
    await t.check("access-users");
    await t.page.getByRole("link", { name: shown(tag + HOSTILE[6]) }).click();
    await t.row(shown(tag + HOSTILE[3])).getByRole("button", { name: "Remove ACL" }).click();
    await t.press("Remove");
    await eventually(async () => (await t.api("GET", `acls?search=${tag}`)).total === 62);
  },
  { mode: "secured" },
);

test(
  "an ACL that would lock its author out needs a confirmation",
  async (t) => {
    await t.startNode("authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true");
    await t.open("/access", { tab: "acls" });
    await t.see("Resources without any ACL are open to everyone");
    await t.press("Add ACLs");
    await fill(t, "Principal", "alice");
    await choose(t, "Custom");
    await t.dialog.getByLabel("Resource type").selectOption("Cluster");
    await t.page.getByLabel("Describe", { exact: true }).check();
    await t.press("Review");
    await t.see("This locks you out: User:ANONYMOUS loses Alter");
    await t.see("This is the first ACL for the cluster");
    const submit = t.dialog.getByRole("button", { name: "Add anyway" });
    assert(await submit.isDisabled());
    await t.page.getByLabel("I have read the warnings").check();
    await eventually(() => submit.isEnabled());
  },
  { mode: "open" },
);

test(
  "a cluster without an authorizer says so",
  async (t) => {
    await t.open("/access", { tab: "acls" });
    await t.see("This cluster has no authorizer");
    await t.open("/access", { tab: "check", principal: "alice", operation: "Alter", type: "Cluster" });
    await t.see("The cluster has no authorizer, so it allows everything");
  },
  { mode: "open" },
);

test(
  "a restricted user is denied",
  async (t) => {
    t.allow(403);
    for (const tab of ["users", "acls", "quotas", "check"]) {
      await t.open("/access", { tab, principal: "admin", operation: "produce", resource: "t" });
      await t.see("Access denied");
    }
  },
  { mode: "secured", user: cluster.restricted },
);
