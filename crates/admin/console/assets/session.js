// The logged-in user, and the capabilities that the node's configuration enables.

import { api, ApiError, sessionEvents } from "./api.js";
import { Store } from "./store.js";

/** @typedef {"change" | "records" | "details"} Capability */
/**
 * @typedef {{ node_id: number, cluster_id: string, version: string, login_required: boolean, methods: string[], principal: string | null,
 *   is_encrypted: boolean, is_local: boolean, has_schema_registry: boolean,
 *   capabilities: Record<Capability, { enabled: boolean, key: string, reason: string | null }> }} Session
 */

/** Neither `session` nor `error` is set until the node has responded. */
export const sessionState = new Store(/** @type {{ session?: Session, error?: ApiError, expired?: boolean }} */ ({}));

sessionEvents.addEventListener("expired", () => {
  const { session } = sessionState.value;
  // The node may have restarted with another configuration, so the login methods are loaded again.
  if (session?.principal) loadSession(true);
});

export async function loadSession(expired = false) {
  try {
    sessionState.set({ session: await api.get("session"), expired });
  } catch (error) {
    sessionState.set({ error: ApiError.from(error) });
  }
}

/** @param {Record<string, string>} credentials */
export async function logIn(credentials) {
  await api.post("session", credentials);
  /** @type {Session} */
  const session = await api.get("session");
  if (!session.principal) throw new Error("The credentials are valid, but the browser did not store the session cookie. Allow cookies for this site.");
  sessionState.set({ session });
}

export async function logOut() {
  await api.delete("session");
  await loadSession();
}

/** Returns the session. Pages are rendered only while there is one. */
export function useSession() {
  const { session } = sessionState.use();
  return /** @type {Session} */ (session);
}

/** Returns why a capability is off, or `undefined` if it is on. @param {Session} session @param {Capability} capability */
export function unavailableReason(session, capability) {
  const { enabled, key, reason } = session.capabilities[capability];
  return enabled ? undefined : (reason ?? `${key} is false`).replace(/^[a-z](?=[a-z]* )/, (first) => first.toUpperCase());
}
