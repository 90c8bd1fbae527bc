// The frame around every page: the sidebar, and the main area that shows the page of the URL.

import { clearToasts, Toasts } from "./components/toast.js";
import { Jump } from "./jump.js";
import { route } from "./router.js";
import { ROUTES, SECTIONS } from "./routes.js";
import { logOut } from "./session.js";
import { setTheme, theme } from "./theme.js";
import { setTimeZone, timeZone, timeZoneName } from "./time-zone.js";
import { Badge, Button, Card, classes, Dialog, Empty, href, html, Icon, Loading, Notice, PageHeader, Segmented, Select, sentence, Text, toast, unavailableReason, useSession } from "./ui.js";
import { useErrorBoundary, useLayoutEffect, useRef, useState } from "./vendor/preact.js";

const THEMES = [
  { value: "light", label: "Light theme", icon: "light" },
  { value: "system", label: "System theme", icon: "system" },
  { value: "dark", label: "Dark theme", icon: "dark" },
];

/** @type {Map<string, import("./routes.js").Page>} */
const loadedPages = new Map();

export function Frame() {
  const { path, query } = route.use();
  const pageKey = JSON.stringify([path, query.name, query.id]);
  // Another zone mounts the page again, because its forms hold times of the old one.
  const zone = timeZone.use();
  const main = useRef(/** @type {HTMLElement | null} */ (null));
  const shownKey = useRef(pageKey);
  // As after loading a document, the keyboard and the screen reader start at the top of the new page.
  useLayoutEffect(() => {
    if (shownKey.current === pageKey) return;
    shownKey.current = pageKey;
    main.current?.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [pageKey]);
  useLayoutEffect(() => clearToasts, []);
  /** @param {Event} event */
  function skip(event) {
    event.preventDefault();
    main.current?.focus();
  }
  return html`<a class="skip-link" href="#main" onClick=${skip}>Skip to content</a>
    <div class="frame">
      <${Sidebar} path=${path} />
      <main id="main" class="page" tabindex="-1" ref=${main}><${Outlet} key=${pageKey + zone} path=${path} query=${query} /></main>
    </div>
    <${Toasts} />`;
}

export function ThemeSwitch() {
  return html`<${Segmented} label="Theme" hideLabel value=${theme.use().choice} options=${THEMES} onChange=${setTheme} />`;
}

/** @param {{ path: string }} props */
function Sidebar({ path }) {
  const session = useSession();
  const [open, setOpen] = useState(false);
  const [isChoosingZone, setChoosingZone] = useState(false);
  useLayoutEffect(() => setOpen(false), [route.value]);
  const current = ROUTES.find((entry) => entry.path === path)?.section;
  const readOnly = unavailableReason(session, "change");
  const leave = () => logOut().catch((error) => toast(`Cannot log out. ${sentence(error.message)}`, "bad"));
  return html`<aside class=${classes("sidebar", open && "open")} aria-label="Sidebar">
    <div class="sidebar-top">
      <a class="brand" href=${href("/")}><img src="logo.svg" alt="" width="28" height="28" />Kastle</a>
      ${readOnly && html`<${Badge} tone="warn" icon="lock" title=${readOnly}>Read-only<//>`}
      <button type="button" class="icon-button menu-button" aria-label="Menu" aria-expanded=${open} onClick=${() => setOpen(!open)}><${Icon} name=${open ? "close" : "menu"} /></button>
    </div>
    <${Jump} />
    <nav aria-label="Main" onClick=${() => setOpen(false)}>
      ${SECTIONS.map((section) => html`<a href=${href(section.path)} aria-current=${section.path === current ? "page" : undefined}><${Icon} name=${section.icon} />${section.label}</a>`)}
    </nav>
    <div class="sidebar-bottom">
      <dl class="sidebar-facts">
        <dt>Cluster</dt>
        <dd><${Text} value=${session.cluster_id} truncate /></dd>
        <dt>Served by</dt>
        <dd>Node ${session.node_id}</dd>
        <dt>Version</dt>
        <dd title=${session.version}>${session.version.split(" ")[0]}</dd>
        <dt>Time zone</dt>
        <dd><button type="button" title="Choose a time zone" aria-label="Choose a time zone, now ${timeZoneName()}" onClick=${() => setChoosingZone(true)}>${timeZoneName()}</button></dd>
      </dl>
      <${ThemeSwitch} />
      <div class="sidebar-user">
        <${Icon} name="user" />
        ${session.login_required
          ? html`<${Text} value=${session.principal?.replace(/^User:/, "")} truncate />
              <button type="button" class="icon-button" aria-label="Log out" title="Log out" onClick=${leave}><${Icon} name="logout" /></button>`
          : html`<span title=${session.principal}>No authentication</span>`}
      </div>
    </div>
  </aside>
  ${isChoosingZone && html`<${TimeZoneDialog} onClose=${() => setChoosingZone(false)} />`}`;
}

/** @param {{ onClose: () => void }} props */
function TimeZoneDialog({ onClose }) {
  const [name, setName] = useState(timeZone.value);
  const options = [{ value: "", label: "This browser's" }, ...new Set(["UTC", ...Intl.supportedValuesOf("timeZone")])];
  return html`<${Dialog} title="Choose a time zone" onSubmit=${() => setTimeZone(name)} onClose=${onClose}>
    <${Select} label="Time zone" hint="It applies to all times that you see or type in this browser." options=${options} value=${name} onChange=${setName} />
  <//>`;
}

/** Loads and shows one page. A page that throws leaves the sidebar usable. @param {{ path: string, query: import("./ui.js").Query }} props */
function Outlet({ path, query }) {
  const entry = ROUTES.find((candidate) => candidate.path === path);
  const [crash] = useErrorBoundary((error) => console.error(error));
  const [loaded, setLoaded] = useState(/** @type {{ error?: Error }} */ ({}));
  useLayoutEffect(() => {
    if (loadedPages.has(path)) return;
    entry?.load().then(
      (page) => {
        loadedPages.set(path, page);
        setLoaded({});
      },
      (error) => setLoaded({ error }),
    );
  }, []);
  const error = crash ?? loaded.error;
  if (error) {
    const reload = html`<${Button} small icon="refresh" onClick=${() => location.reload()}>Reload<//>`;
    return html`<${PageHeader} title="Cannot show this page" /><${Notice} tone="bad" actions=${reload}><${Text} value=${String(error.message ?? error)} /><//>`;
  }
  if (!entry) {
    return html`<${PageHeader} title="Page not found" />
      <${Card}><${Empty} icon="search" title="The console has no page at this address"><a href=${href("/")}>Go to the overview</a><//><//>`;
  }
  const Page = loadedPages.get(path);
  return Page ? html`<${Page} query=${query} />` : html`<${Loading} />`;
}
