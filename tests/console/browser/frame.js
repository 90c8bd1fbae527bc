// Tests of the login page and of the frame around every page.

import { once } from "node:events";
import { createServer, request } from "node:http";
import { assert, cluster, createTopic, eventually, kastle, test, unique } from "./harness.js";

/** @typedef {import("./harness.js").Tester} Tester */

/** Submits the login form with the keyboard. @param {Tester} t @param {import("./harness.js").User} user */
async function typeCredentials({ page }, { name, password }) {
  await page.getByLabel("User name").fill(name);
  await page.keyboard.press("Tab");
  await page.keyboard.press("Control+A");
  await page.keyboard.type(password);
  await page.keyboard.press("Enter");
}

/** @param {Tester} t @param {string} name */
const heading = (t, name) => t.page.getByRole("heading", { level: 1, name }).waitFor();
/** @param {Tester} t @param {string} name */
const link = (t, name) => t.page.getByRole("navigation", { name: "Main" }).getByRole("link", { name });

test(
  "a user logs in, returns to the same URL after the session ends, and logs out",
  async (t) => {
    t.allow(401);
    await t.open("/topics", { search: "a&b" });
    const url = t.page.url();
    await heading(t, "Log in");
    await typeCredentials(t, { name: "<b>nobody</b>", password: "wrong" });
    await t.page.getByRole("alert").waitFor();
    await t.check("login");
    await typeCredentials(t, cluster.restricted);
    await heading(t, "Topics");
    assert.equal(t.page.url(), url);
    await t.page.getByRole("complementary").getByText(cluster.restricted.name).waitFor();

    await t.api("DELETE", "session");
    await t.page.evaluate(() => (location.hash = "#/groups"));
    await t.see("Your session has ended");
    await typeCredentials(t, cluster.admin);
    await heading(t, "Groups");

    await t.press("Log out");
    await heading(t, "Log in");
    assert.equal((await t.api("GET", "session")).principal, null);
  },
  { mode: "secured", user: null },
);

test(
  "the frame works with the keyboard, in each theme and on a small screen",
  async (t) => {
    const { page } = t;
    const focused = () => page.evaluate(() => document.activeElement?.id || document.activeElement?.textContent);
    await t.open("/nowhere");
    await heading(t, "Page not found");
    await t.see("Node 1");
    await t.check("not-found");

    await page.keyboard.press("Tab");
    assert.equal(await focused(), "Skip to content");
    await page.keyboard.press("Enter");
    assert.equal(await focused(), "main");
    await link(t, "Balancer").focus();
    await page.keyboard.press("Tab");
    await page.keyboard.press("Enter");
    await heading(t, "Topics");
    assert.equal(await focused(), "main");
    assert.equal(await page.title(), "Topics · Kastle");
    assert.equal(await link(t, "Topics").getAttribute("aria-current"), "page");
    await page.goBack();
    await heading(t, "Page not found");

    const background = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor);
    const light = await background();
    await page.getByRole("radio", { name: "Dark theme" }).check();
    await page.reload();
    await heading(t, "Page not found");
    const dark = await background();
    assert.notEqual(dark, light);
    await page.emulateMedia({ colorScheme: "dark" });
    await page.getByRole("radio", { name: "Light theme" }).check();
    assert.equal(await background(), light);
    await page.getByRole("radio", { name: "System theme" }).check();
    assert.equal(await background(), dark);

    await page.setViewportSize({ width: 375, height: 740 });
    await link(t, "Groups").waitFor({ state: "hidden" });
    await t.press("Menu");
    await t.screenshot("menu-narrow");
    await link(t, "Groups").click();
    await heading(t, "Groups");
    await link(t, "Groups").waitFor({ state: "hidden" });
    await eventually(() => page.url().endsWith("#/groups"));
  },
  { mode: "open" },
);

test(
  "behind a proxy with a path prefix, a user logs in and jumps to a topic",
  async (t) => {
    const topic = unique("jump");
    await createTopic(topic);
    const node = t.url;
    const proxy = createServer((incoming, outgoing) => {
      if (!incoming.url?.startsWith("/kafka/")) return void outgoing.writeHead(404).end();
      const { method, headers } = incoming;
      const forwarded = request(node + incoming.url.slice("/kafka/".length), { method, headers }, (response) => {
        response.pipe(outgoing.writeHead(response.statusCode ?? 502, response.headers));
      });
      incoming.pipe(forwarded.on("error", () => outgoing.destroy()));
    });
    await once(proxy.listen(0, "127.0.0.1"), "listening");
    t.defer(() => proxy.close().closeAllConnections());
    t.useConsole(`http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (proxy.address()).port}/kafka/`);

    await t.open("/nowhere");
    await typeCredentials(t, cluster.admin);
    await heading(t, "Page not found");
    await t.page.keyboard.press("/");
    await t.dialog.getByRole("combobox").fill(topic.toUpperCase());
    await t.dialog.getByRole("option", { name: topic, selected: true }).waitFor();
    await t.check("jump");
    await t.page.keyboard.press("Enter");
    await heading(t, topic);
    assert.equal(t.page.url(), `${t.url}#/topic?name=${topic}`);
  },
  { mode: "secured", user: null },
);

test(
  "a read-only node explains its disabled buttons, and a page keeps its data when the node stops",
  async (t) => {
    const node = await t.startNode("console.changes.enable=false");
    await eventually(() => kastle(["topics", "create", "orders", "--if-not-exists", ...node.flags]));
    await eventually(async () => (await t.api("GET", "topics")).total === 1);
    await t.page.clock.install();
    // The first request fails, as it does while a node starts.
    await t.page.route("**/api/v1/topics?*", (route) => route.fulfill({ status: 503 }), { times: 1 });
    await t.open("/topics");
    await t.see("Read-only");
    await t.row("orders").waitFor();
    await t.page.getByRole("button", { name: "Create topic", disabled: true }).press("Enter");
    await t.see("console.changes.enable");
    assert.equal(await t.dialog.count(), 0);

    t.allow(/net::ERR_/);
    node.child.kill("SIGKILL");
    await eventually(async () => {
      await t.page.clock.fastForward(30_000);
      return t.page.getByText("Showing data from").isVisible();
    });
    await t.row("orders").waitFor();
    await t.screenshot("read-only-and-unreachable");
  },
  { mode: "open" },
);
