// The login page. It leaves the URL alone, so the user arrives at the page that was requested.

import { useTitle } from "./components/layout.js";
import { ThemeSwitch } from "./frame.js";
import { logIn } from "./session.js";
import { Button, ErrorNotice, html, Notice, Segmented, TextField, useAction, useLayoutEffect, useRef, useSession, useState } from "./ui.js";

/** @type {Record<string, { label: string, fields: { name: string, label: string, type?: string, autocomplete?: string }[] }>} */
const METHODS = {
  password: {
    label: "Password",
    fields: [
      { name: "user", label: "User name", autocomplete: "username" },
      { name: "password", label: "Password", type: "password", autocomplete: "current-password" },
    ],
  },
  delegation_token: {
    label: "Delegation token",
    fields: [
      { name: "id", label: "Token ID" },
      { name: "hmac", label: "HMAC", type: "password" },
    ],
  },
  oauth_bearer: { label: "OAuth", fields: [{ name: "token", label: "Access token", type: "password" }] },
  certificate: { label: "Certificate", fields: [] },
};

/** The layout of the pages that are shown without a session. @param {{ title: string, footer?: import("./ui.js").Children, children?: import("./ui.js").Children }} props */
export function Entrance({ title, footer, children }) {
  useTitle(title);
  return html`<main class="entrance">
    <div class="brand"><img src="logo.svg" alt="" width="36" height="36" />Kastle</div>
    <div class="card stack"><h1>${title}</h1>${children}</div>
    ${footer && html`<p class="muted small">${footer}</p>`}
    <${ThemeSwitch} />
  </main>`;
}

/** @param {{ expired?: boolean }} props */
export function LoginPage({ expired }) {
  const session = useSession();
  const methods = session.methods.filter((name) => name in METHODS);
  const [method, setMethod] = useState(methods[0]);
  const form = useRef(/** @type {HTMLFormElement | null} */ (null));
  const action = useAction(logIn);
  useLayoutEffect(() => /** @type {HTMLElement | null | undefined} */ (form.current?.querySelector(".input"))?.focus(), []);
  /** The fields are read from the form, because password managers fill them without events. @param {SubmitEvent} event */
  function submit(event) {
    event.preventDefault();
    const values = new FormData(form.current ?? undefined);
    action.run({ method, ...Object.fromEntries(METHODS[method].fields.map(({ name }) => [name, String(values.get(name))])) });
  }
  const options = methods.map((value) => ({ value, label: METHODS[value].label }));
  const footer = html`Node ${session.node_id} of cluster <span class="mono">${session.cluster_id}</span>`;
  if (!method) {
    return html`<${Entrance} title="Log in" footer=${footer}>
      <${Notice} tone="warn">This cluster requires authentication, but offers no method that this browser can use. Enable SCRAM, PLAIN or OAUTHBEARER on a listener, or connect over HTTPS with a client certificate.<//>
    <//>`;
  }
  return html`<${Entrance} title="Log in" footer=${footer}>
    <p class="muted">Use your Kafka credentials. Your ACLs determine what you can see and change.</p>
    ${expired && !action.error && html`<${Notice}>Your session has ended. Log in again to continue.<//>`}
    ${!session.is_encrypted && !session.is_local && location.protocol !== "https:" &&
    html`<${Notice} tone="warn">This connection is not encrypted, so others on the network can read your credentials.<//>`}
    <form class="stack" ref=${form} onSubmit=${submit}>
      ${methods.length > 1 && html`<${Segmented} label="Login method" hideLabel value=${method} options=${options} onChange=${setMethod} />`}
      ${METHODS[method].fields.map((field) => html`<${TextField} key=${field.name} required ...${field} />`)}
      ${method === "certificate" && html`<p>You log in with the client certificate that your browser presented.</p>`}
      <${ErrorNotice} error=${action.error} />
      <${Button} type="submit" kind="primary" busy=${action.busy}>Log in<//>
    </form>
  <//>`;
}
