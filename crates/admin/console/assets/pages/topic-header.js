// The title, actions and tabs above each page of one topic.

import { html, href, useApi, useState, Badge, Button, ErrorNotice, PageHeader, Tabs } from "../ui.js";
import { AddPartitions, DeleteTopic, PurgeRecords } from "./topic-actions.js";
import { Health, hasPolicy, missing, refreshMs, tabHref } from "./topic-common.js";
import { RestoreOffer } from "./trash-actions.js";

/** @typedef {import("./topic-common.js").TopicDetails} TopicDetails */

const DIALOGS = { grow: AddPartitions, purge: PurgeRecords, delete: DeleteTopic };

/** @param {TopicDetails | undefined} topic */
const refreshTopic = (topic) => refreshMs(topic?.partitions);

/** @param {string} name @returns {import("../api.js").Resource<TopicDetails>} */
export const useTopic = (name) => useApi("topic", { name }, { refreshMs: refreshTopic });

/**
 * The header for a page that does not load the topic itself. `onChange` is called after an action, and the children are further actions.
 * @param {{ name: string, tab: string, onChange?: () => void, children?: import("../ui.js").Children }} props
 */
export function TopicHeader({ name, tab, onChange, children }) {
  const topic = useTopic(name);
  return html`<${LoadedTopicHeader} name=${name} tab=${tab} resource=${topic} onChange=${onChange}>${children}<//>
    ${topic.error && !topic.data && html`<${ErrorNotice} error=${topic.error} />`}`;
}

/** @param {{ name: string, tab: string, resource: import("../api.js").Resource<TopicDetails>, onChange?: () => void, children?: import("../ui.js").Children }} props */
export function LoadedTopicHeader({ name, tab, resource, onChange, children }) {
  // A dialog keeps the topic that it was opened for, so it never acts on a new topic of the same name.
  const [dialog, setDialog] = useState(/** @type {{ kind: keyof typeof DIALOGS, topic: TopicDetails } | null} */ (null));
  const [purged, setPurged] = useState(/** @type {import("./trash-actions.js").Selection | null} */ (null));
  const topic = resource.data;
  const changed = () => {
    resource.reload();
    onChange?.();
  };
  /** @param {keyof typeof DIALOGS} kind @param {string} label @param {"alter" | "delete"} permission @param {string} [look] */
  const action = (kind, label, permission, look) => {
    if (!topic) return null;
    const reason = topic.is_internal ? "The brokers manage this internal topic." : missing(topic.permissions[permission], permission === "alter" ? "Alter" : "Delete");
    return html`<${Button} kind=${look} needs="change" reason=${reason} onClick=${() => setDialog({ kind, topic })}>${label}<//>`;
  };
  const badges = topic && html`<${Health} topic=${topic} />
    ${topic.is_internal && html`<${Badge}>internal<//>`}
    ${hasPolicy(topic, "compact") && html`<${Badge} tone="info">compact<//>`}
    ${topic.is_tiered && html`<${Badge} tone="info">tiered<//>`}
    ${topic.is_protected && html`<${Badge} icon="lock" title="deletion.protection.enable=true">protected<//>`}`;
  const restored = () => {
    setPurged(null);
    changed();
  };
  const tabs = [
    { id: "overview", label: "Overview" },
    { id: "records", label: "Records" },
    { id: "partitions", label: "Partitions", count: topic?.partitions },
    { id: "groups", label: "Groups" },
    { id: "configs", label: "Configs" },
  ];
  return html`<${PageHeader} title=${name} copy crumbs=${[{ label: "Topics", href: href("/topics") }]} badges=${badges}>
      ${children}
      <${Button} href=${href("/subjects", { topic: name })}>Subjects<//>
      <${Button} icon="history" href=${href("/history", { topic: name })}>History<//>
      <${Button} href=${href("/trash", { topic: name })}>Trash<//>
      ${action("grow", "Add partitions", "alter")}
      ${topic &&
      html`<div class="row topic-destructive" role="group" aria-label="Destructive actions">
        ${action("purge", "Purge records", "delete", "danger")} ${action("delete", "Delete topic", "delete", "danger")}
      </div>`}
    <//>
    ${purged && html`<${RestoreOffer} key=${purged.since} selection=${purged} onRestored=${restored} />`}
    <${Tabs} label="Topic" current=${tab} tabs=${tabs.map((it) => ({ ...it, href: tabHref(name, it.id) }))} />
    ${dialog && html`<${DIALOGS[dialog.kind]} topic=${dialog.topic} onChange=${changed} onPurged=${setPurged} onClose=${() => setDialog(null)} />`}`;
}
