// The functions that browser scripts use. `run.js` runs the tests that they register.
//
// Each test has a new browser context. It fails on any page error, console error, CSP violation, alert, request to
// another origin, or failed request that it did not allow.

import axe from "axe-core";
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

export { assert };

/** @typedef {{ name: string, password: string }} User */
/** @typedef {{ mode?: "open" | "secured", user?: User | null }} TestOptions `user: null` starts without a session. */

/**
 * @type {{ mode: "open" | "secured", urls: string[], bootstrap: string, binary: string, dir: string, adminConfig: string | null,
 *   admin: User, restricted: User, registryUrl: string, sparePorts: number[] }}
 */
export const cluster = JSON.parse(readFileSync(process.argv[2], "utf8"));

/** Time limit for one action or condition. The default is long because a busy machine can stall a process for seconds. */
export const TIMEOUT_MS = Number(process.env.KASTLE_CONSOLE_TIMEOUT_MS ?? 60_000);

/** Texts that break pages which treat names as markup, URLs, templates or formulas. `shown` gives their expected display. */
export const HOSTILE = [
  `<img src=x onerror=alert(1)>`,
  `"'></a><script>alert(1)</script>`,
  "javascript:alert(1)",
  "../a/b?c=d&e#f %2F+%",
  "=1+1 ${x} {{x}}",
  "__proto__",
  "abc\u202Edef\u001B[31m\nnext",
  "日本語 🙂 مرحبا",
  "w".repeat(240),
];

/** @param {string} text */
export function shown(text) {
  return text.replaceAll("\u202E", "\\u202E").replaceAll("\u001B", "\\u001B").replaceAll("\n", "\\n");
}

/** @type {{ name: string, body: (t: Tester) => Promise<unknown>, options: TestOptions }[]} */
export const tests = [];

/** Registers a test for both modes, or only for `options.mode`. @param {string} name @param {(t: Tester) => Promise<unknown>} body @param {TestOptions} [options] */
export function test(name, body, options = {}) {
  if ((options.mode ?? cluster.mode) === cluster.mode) tests.push({ name, body, options });
}

/** Returns a name that no other test or run uses. @param {string} prefix */
export function unique(prefix) {
  return `${prefix}-${randomBytes(3).toString("hex")}`;
}

/** Repeats `attempt` until it neither throws nor returns `false`. @template T @param {() => T | Promise<T>} attempt @returns {Promise<T>} */
export async function eventually(attempt) {
  const deadline = Date.now() + TIMEOUT_MS;
  for (let pauseMs = 50; ; pauseMs = Math.min(1000, pauseMs * 2)) {
    try {
      const result = await attempt();
      assert.notEqual(result, false, `still false: ${attempt}`);
      return result;
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
    await sleep(pauseMs);
  }
}

/** The environment in which `kastle` commands reach the cluster, as the super user if it is secured. */
const ENVIRONMENT = { ...process.env, KASTLE_BOOTSTRAP_SERVER: cluster.bootstrap, ...(cluster.adminConfig && { KASTLE_COMMAND_CONFIG: cluster.adminConfig }) };

/** Runs a `kastle` command, and returns its standard output. @param {string[]} args @param {string | Buffer} [input] @returns {Promise<string>} */
export function kastle(args, input = "") {
  return new Promise((resolve, reject) => {
    const options = { env: ENVIRONMENT, timeout: 2 * TIMEOUT_MS, maxBuffer: 64 << 20 };
    const child = execFile(cluster.binary, args, options, (error, stdout) => (error ? reject(error) : resolve(stdout)));
    // A command that fails early closes its input, and its exit status has the better message.
    child.stdin?.on("error", () => {}).end(input);
  });
}

/** Creates a topic, and waits until every broker knows it. @param {string} name @param {string[]} flags */
export async function createTopic(name, ...flags) {
  await kastle(["topics", "create", name, "--if-not-exists", ...flags]);
  for (const server of cluster.bootstrap.split(",")) await eventually(() => kastle(["topics", "describe", name, "--bootstrap-server", server]));
}

/** The page of one test, and the actions on it. */
export class Tester {
  /** The console that `open` and `api` use. A test can set it to that of another node. */
  url = cluster.urls[0];
  /** @type {string[]} */
  problems = [];
  /** @type {(number | RegExp)[]} */
  #allowed = [];
  /** @type {(() => unknown)[]} */
  #cleanups = [];
  #origins = new Set(cluster.urls.map((url) => new URL(url).origin));

  /** @param {import("playwright-core").Page} page @param {TestOptions} options */
  constructor(page, options) {
    this.page = page;
    this.options = options;
    page.on("pageerror", (error) => this.#report(`page error: ${error.stack}`));
    page.on("dialog", (dialog) => {
      this.#report(`the page opened an alert: ${dialog.message()}`);
      dialog.dismiss().catch(() => {});
    });
    // Chromium logs CSP violations as errors. Failed requests are reported below, with their URL.
    page.on("console", (message) => message.type() === "error" && !message.text().startsWith("Failed to load resource") && this.#report(`console error: ${message.text()}`));
    page.on("request", (request) => this.#origins.has(new URL(request.url()).origin) || request.url().startsWith("data:") || this.#report(`request to another origin: ${request.url()}`));
    page.on("requestfailed", (request) => request.failure()?.errorText === "net::ERR_ABORTED" || this.#report(`${request.failure()?.errorText} ${request.url()}`));
    page.on("response", (response) => {
      const [status, method] = [response.status(), response.request().method()];
      // A stalled machine makes reads time out. The test still fails if the page does not recover.
      const isTimeout = method === "GET" && (status === 503 || status === 504);
      if (status >= 400 && !isTimeout && !this.#allowed.includes(status)) this.#report(`${status} ${method} ${response.url()}`);
    });
  }

  /** Logs in, and with `KASTLE_CONSOLE_SOURCE` serves the assets from the source tree. */
  async start() {
    // A toast could disappear while the test is stalled, so its timer (`VISIBLE_MS` in toast.js) is never set.
    await this.page.context().addInitScript("{ const set = setTimeout; window.setTimeout = (task, ms, ...rest) => (ms === 6001 ? 0 : set(task, ms, ...rest)); }");
    if (process.env.KASTLE_CONSOLE_SOURCE) await this.#serveSources();
    if (cluster.mode === "secured" && this.options.user !== null) await this.logIn(this.options.user ?? cluster.admin);
  }

  async finish() {
    await this.page.context().close();
    for (const cleanup of this.#cleanups.reverse()) await cleanup();
  }

  /** Points `url` at a console outside the shared cluster's addresses. @param {string} url */
  useConsole(url) {
    this.url = url;
    this.#origins.add(new URL(url).origin);
  }

  /** Runs `cleanup` when the test ends, whether it passes or not. @param {() => unknown} cleanup */
  defer(cleanup) {
    this.#cleanups.push(cleanup);
  }

  /** Allows responses with a status, or problems that match a pattern, for the rest of the test. @param {(number | RegExp)[]} expected */
  allow(...expected) {
    this.#allowed.push(...expected);
  }

  /** Starts a session without the login page. The page notices when it is next loaded. @param {User} user */
  async logIn({ name, password }) {
    await this.api("POST", "session", { method: "password", user: name, password });
  }

  /** Allows requests to a server that the test started. @param {string} origin */
  allowOrigin(origin) {
    this.#origins.add(origin);
  }

  /** Sends a request with the page's session, requires success, and returns the JSON. @param {string} method @param {string} path @param {unknown} [data] @returns {Promise<any>} */
  async api(method, path, data) {
    const response = await this.page.request.fetch(`${this.url}api/v1/${path}`, { method, data, headers: { "X-Requested-With": "test" }, timeout: TIMEOUT_MS });
    const text = await response.text();
    assert(response.ok(), `${method} ${path}: ${response.status()} ${text}`);
    return text ? JSON.parse(text) : null;
  }

  /** Shows a page with fresh data. @param {string} path @param {Record<string, string>} [params] */
  async open(path, params) {
    const url = `${this.url}#${path}${params ? `?${new URLSearchParams(params)}` : ""}`;
    const isSamePage = this.page.url().split("?")[0] === url.split("?")[0];
    await this.page.goto(url);
    if (isSamePage) await this.page.reload();
    await this.page.locator("main h1").first().waitFor();
  }

  /** Waits until the page shows a text. @param {string | RegExp} text */
  async see(text) {
    await this.page.getByText(text).filter({ visible: true }).first().waitFor();
  }

  /** Presses the button with this name, in the open dialog if there is one. @param {string | RegExp} name */
  async press(name) {
    const scope = (await this.dialog.count()) > 0 ? this.dialog.last() : this.page;
    await scope.getByRole("button", { name, exact: true }).click();
  }

  /** The open dialog. */
  get dialog() {
    return this.page.locator("dialog[open]");
  }

  /** The table rows that contain a text. @param {string | RegExp} text */
  row(text) {
    return this.page.locator("tbody tr").filter({ hasText: text });
  }

  /** Starts a program that is killed when the test ends. `kastle` is the binary under test. @param {string} program @param {string[]} args */
  spawn(program, args) {
    const child = spawn(program === "kastle" ? cluster.binary : program, args, { env: ENVIRONMENT, stdio: ["pipe", "ignore", "ignore"] });
    const kill = () => child.kill("SIGKILL");
    const exited = once(child, "exit").catch((error) => this.#report(`cannot run ${program}: ${error}`));
    process.on("exit", kill);
    this.defer(async () => {
      kill();
      await exited;
      process.off("exit", kill);
    });
    return child;
  }

  /** Starts a single node without authentication and with these settings, and points `url` at it. @param {string[]} settings */
  async startNode(...settings) {
    const [client, controller, http] = cluster.sparePorts;
    const dir = mkdtempSync(join(cluster.dir, "node-"));
    const config = join(dir, "server.properties");
    const lines = [
      `process.roles=broker,controller\nnode.id=1\nlog.dirs=${dir}/data\nhttp.listener=127.0.0.1:${http}`,
      `listeners=PLAINTEXT://127.0.0.1:${client},CONTROLLER://127.0.0.1:${controller}`,
      `controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@127.0.0.1:${controller}`,
      "offsets.topic.replication.factor=1\noffsets.topic.num.partitions=1",
    ];
    writeFileSync(config, [...lines, ...settings].join("\n"));
    await kastle(["storage", "format", "--cluster-id", "AAAAAAAAQACAAAAAAAAAAA", "--config", config]);
    const child = this.spawn("kastle", ["start", config]);
    this.useConsole(`http://127.0.0.1:${http}/`);
    await eventually(async () => (await this.page.request.get(`${this.url}readyz`)).ok());
    writeFileSync(join(dir, "client.properties"), "");
    return { child, flags: ["--bootstrap-server", `127.0.0.1:${client}`, "--command-config", join(dir, "client.properties")] };
  }

  /**
   * Checks what is shown for accessibility in both themes, and for overflow at a width of 375 px. Saves screenshots in
   * `KASTLE_SCREENSHOTS`. This is slow, so a test that runs in both modes does it only in the secured one.
   * @param {string} name
   */
  async check(name) {
    if (cluster.mode === "open" && !this.options.mode && !process.env.KASTLE_SCREENSHOTS) return;
    const { page } = this;
    const viewport = page.viewportSize();
    await this.#audit(`${name}-light`, {});
    await page.emulateMedia({ colorScheme: "dark" });
    await this.#audit(`${name}-dark`, { runOnly: ["color-contrast", "link-in-text-block"] });
    await page.emulateMedia({ colorScheme: "light" });
    await page.setViewportSize({ width: 375, height: 740 });
    await this.screenshot(`${name}-narrow`);
    await eventually(async () => assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 375, `${name} scrolls horizontally on a small screen`));
    if (viewport) await page.setViewportSize(viewport);
  }

  /** Saves a screenshot if `KASTLE_SCREENSHOTS` names a directory. @param {string} name */
  async screenshot(name) {
    const dir = process.env.KASTLE_SCREENSHOTS;
    if (!dir) return;
    mkdirSync(dir, { recursive: true });
    await this.page.evaluate(() => scrollTo(0, 0));
    await this.#settle();
    await this.page.screenshot({ path: join(dir, `${name}.png`), fullPage: (await this.dialog.count()) === 0, caret: "initial" });
  }

  /** Waits for two frames, so that resize observers and the renders that they cause have run. */
  async #settle() {
    await this.page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))));
  }

  /** @param {string} name @param {import("axe-core").RunOptions} options */
  async #audit(name, options) {
    await this.screenshot(name);
    if (process.env.KASTLE_CONSOLE_SKIP_AXE) return;
    if (!(await this.page.evaluate(() => "axe" in window))) await this.page.evaluate(axe.source);
    /** @type {import("axe-core").RunOptions} */
    const all = { ...options, preload: false, resultTypes: ["violations"] };
    await this.#settle();
    // A scrollable element becomes a tab stop in the frame after its render, so no refresh may come just before the pass.
    const resume = await this.page.evaluateHandle(pauseRendering);
    await this.#settle();
    /** @type {import("axe-core").Result[]} */
    const violations = await this.page.evaluate(async (given) => (await /** @type {any} */ (window).axe.run(document, given)).violations, all);
    await resume.evaluate((call) => call());
    const findings = violations.map(({ id, nodes }) => `${id} (${nodes.length}): ${nodes[0].html.slice(0, 200)}\n${nodes[0].failureSummary}`);
    if (findings.length > 0) this.#report(`accessibility of ${name}:\n${findings.join("\n")}`);
  }

  /** @param {string} problem */
  #report(problem) {
    if (!this.#allowed.some((pattern) => pattern instanceof RegExp && pattern.test(problem))) this.problems.push(problem);
  }

  async #serveSources() {
    const assets = fileURLToPath(new URL("../../../crates/admin/console/assets", import.meta.url));
    const headers = { "content-security-policy": (await this.page.request.get(`${this.url}api/v1/session`)).headers()["content-security-policy"] };
    await this.page.context().route(/^http:\/\/[^/]+\/(?!api\/)/, (route) => {
      const path = join(assets, new URL(route.request().url()).pathname.replace(/^\/$/, "index.html"));
      return existsSync(path) ? route.fulfill({ path, headers }) : route.continue();
    });
  }
}

/** Runs in the browser. Defers Preact's renders, which it schedules with `queueMicrotask`, until the result is called. */
function pauseRendering() {
  const schedule = window.queueMicrotask;
  /** @type {VoidFunction[]} */
  const deferred = [];
  window.queueMicrotask = (task) => void deferred.push(task);
  return () => {
    window.queueMicrotask = schedule;
    for (const task of deferred) schedule(task);
  };
}
