// Generates `crates/admin/console/assets/vendor` from the packages that `package.json` pins.
//
// The result is committed, so building Kastle needs no Node.js. With `--check`, fails if it is out of date.

import { buildSync } from "esbuild";
import { mkdirSync, readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

const here = fileURLToPath(new URL(".", import.meta.url));
const target = join(here, "../../crates/admin/console/assets/vendor");
const read = (/** @type {string} */ path) => readFileSync(join(here, path), "utf8");

const MODULES = {
  preact: `export { Component, Fragment, h, render } from "preact";\nexport * from "preact/hooks";\nexport { default as htm } from "htm";\n`,
  uplot: `export { default } from "uplot";\n`,
};

/** @type {Map<string, string>} */
const files = new Map();
for (const [name, contents] of Object.entries(MODULES)) {
  const banner = { js: "// Generated. The versions and licenses are in licenses.txt." };
  const stdin = { contents, resolveDir: here };
  // An empty tsconfig, because the real one maps the packages to their type declarations.
  const built = buildSync({ stdin, banner, bundle: true, minify: true, format: "esm", write: false, tsconfigRaw: {} });
  files.set(`${name}.js`, built.outputFiles[0].text);
  files.set(`${name}.d.ts`, contents);
}
files.set("uplot.css", read("node_modules/uplot/dist/uPlot.min.css"));

const licenses = Object.keys(JSON.parse(read("package.json")).dependencies).map((name) => {
  const { version, license } = JSON.parse(read(`node_modules/${name}/package.json`));
  return `==== ${name} ${version} (${license})\n\n${read(`node_modules/${name}/LICENSE`).replaceAll("\r", "").trimEnd()}\n`;
});
files.set("licenses.txt", licenses.join("\n"));

if (process.argv.includes("--check")) {
  const present = readdirSync(target);
  const isCurrent = (/** @type {string} */ name) => present.includes(name) && readFileSync(join(target, name), "utf8") === files.get(name);
  const stale = [...new Set([...present, ...files.keys()])].filter((name) => !isCurrent(name));
  if (stale.length > 0) throw new Error(`${stale.join(", ")} in ${target}: out of date; run "npm run vendor" in tests/console`);
} else {
  rmSync(target, { recursive: true, force: true });
  mkdirSync(target);
  for (const [name, text] of files) writeFileSync(join(target, name), text);
}
