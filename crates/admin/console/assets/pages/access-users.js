// The dialogs that create and delete a SCRAM user, and change its password.

import { api, Button, Checkbox, Confirm, copyText, Dialog, format, href, html, navigate, Notice, Select, Text, TextField, toast, useSession, useState, visible } from "../ui.js";

const MECHANISMS = [{ value: "", label: "SCRAM-SHA-256 and SCRAM-SHA-512" }, "SCRAM-SHA-256", "SCRAM-SHA-512"];
/** Has 32 characters, so that each is equally likely, and none needs quoting in a client's config. */
const ALPHABET = "abcdefghijkmnpqrstuvwxyz23456789";

/** @param {{ onClose: () => void }} props */
export function CreateUserDialog({ onClose }) {
  const [name, setName] = useState("");
  const [password, setPassword] = useState("");
  const [mechanism, setMechanism] = useState("");
  async function submit() {
    await api.post("users", { name, password, mechanism: mechanism || null });
    toast(`Created the user ${visible(name)}.`);
    navigate("/access", { name: `User:${name}` });
  }
  return html`<${Dialog} title="Create user" submitLabel="Create" onSubmit=${submit} onClose=${onClose}>
    <${TextField} label="User name" value=${name} onChange=${setName} required />
    <${PasswordField} label="Password" value=${password} onChange=${setPassword} />
    <${Select} label="Mechanism" value=${mechanism} onChange=${setMechanism} options=${MECHANISMS} />
  <//>`;
}

/** @param {{ user: string, isSuperUser?: boolean | null, onClose: () => void }} props */
export function PasswordDialog({ user, isSuperUser, onClose }) {
  const [password, setPassword] = useState("");
  async function submit() {
    await api.put("users", { name: user, password });
    toast(`Changed the password of ${visible(user)}.`);
  }
  return html`<${Dialog} title=${`Change the password of ${user}`} submitLabel="Change password" onSubmit=${submit} onClose=${onClose}>
    <p>The old password stops working at once, for all SCRAM mechanisms.</p>
    <${LockoutWarnings} user=${user} isSuperUser=${isSuperUser} own="Your session ends, and you log in again with the new password." />
    <${PasswordField} label="New password" value=${password} onChange=${setPassword} />
  <//>`;
}

/** @param {{ user: string, details?: import("./access.js").Principal, onClose: () => void }} props */
export function DeleteUserDialog({ user, details, onClose }) {
  async function submit() {
    await api.delete("users", { name: user });
    toast(`Deleted the user ${visible(user)}.`);
    location.hash = href("/access");
  }
  const remaining = [details?.acl_count && format.plural(details.acl_count, "ACL"), details?.quota_count && format.plural(details.quota_count, "quota")].filter(Boolean);
  return html`<${Confirm} title="Delete user" name=${user} onSubmit=${submit} onClose=${onClose}>
    <p>This deletes the SCRAM credentials of <b><${Text} value=${user} /></b>, and closes the user's connections.</p>
    ${remaining.length > 0 && html`<p>Its ${remaining.join(" and ")} will remain, and apply to any new user with this name.</p>`}
    <${LockoutWarnings} user=${user} isSuperUser=${details?.is_super_user} own="This locks you out: your session ends, and you cannot log in again." />
  <//>`;
}

/** @param {{ user: string, isSuperUser?: boolean | null, own: string }} props */
function LockoutWarnings({ user, isSuperUser, own }) {
  const isOwn = useSession().principal === `User:${user}`;
  return html`${isOwn && html`<${Notice} tone="warn" title="This is your own user">${own}<//>`}
  ${isSuperUser && html`<${Notice} tone="warn" title="This is a super user">If the nodes authenticate to each other as this user, they can no longer connect, and the cluster stops working.<//>`}`;
}

/** @param {{ label: string, value: string, onChange: (value: string) => void }} props */
function PasswordField({ label, value, onChange }) {
  const [shown, setShown] = useState(false);
  function generate() {
    onChange([...crypto.getRandomValues(new Uint8Array(26))].map((byte) => ALPHABET[byte % ALPHABET.length]).join(""));
    setShown(true);
  }
  const hint = "The cluster stores only a hash, so the password cannot be shown later.";
  return html`<${TextField} label=${label} type=${shown ? "text" : "password"} autocomplete="new-password" mono value=${value} onChange=${onChange} required hint=${hint} />
    <div class="row">
      <${Checkbox} label="Show" checked=${shown} onChange=${setShown} />
      <span class="spacer" />
      <${Button} small icon="refresh" onClick=${generate}>Generate<//>
      <${Button} small icon="copy" disabled=${!value} onClick=${() => copyText(value)}>Copy<//>
    </div>`;
}
