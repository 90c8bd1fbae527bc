// Entry point: loads the session, and shows the login page or the console.

import { Frame } from "./frame.js";
import { Entrance, LoginPage } from "./login.js";
import { loadSession, sessionState } from "./session.js";
import { ErrorNotice, html, Loading } from "./ui.js";
import { render } from "./vendor/preact.js";

function App() {
  const { session, error, expired } = sessionState.use();
  if (error) {
    return html`<${Entrance} title="The console is unavailable">
      <${ErrorNotice} error=${error} />
      <button type="button" class="button" onClick=${() => loadSession()}>Retry</button>
    <//>`;
  }
  if (!session) return html`<main><${Loading} /></main>`;
  // The key discards everything that was loaded for another user.
  return session.principal ? html`<${Frame} key=${session.principal} />` : html`<${LoginPage} expired=${expired} />`;
}

render(html`<${App} />`, /** @type {HTMLElement} */ (document.getElementById("app")));
loadSession();
