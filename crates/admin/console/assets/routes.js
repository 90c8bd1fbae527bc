// The pages of the console and their entries in the sidebar. A page's module is loaded when it is first shown.

/** @typedef {import("preact").ComponentType<any>} Page */

export const SECTIONS = [
  { path: "/", label: "Overview", icon: "overview" },
  { path: "/brokers", label: "Brokers", icon: "brokers" },
  { path: "/balancer", label: "Balancer", icon: "activity" },
  { path: "/topics", label: "Topics", icon: "topics" },
  { path: "/subjects", label: "Subjects", icon: "subjects" },
  { path: "/groups", label: "Groups", icon: "groups" },
  { path: "/transactions", label: "Transactions", icon: "transactions" },
  { path: "/mirrors", label: "Mirrors", icon: "copy" },
  { path: "/access", label: "Access", icon: "access" },
  { path: "/trash", label: "Trash", icon: "trash" },
  { path: "/history", label: "History", icon: "history" },
  { path: "/logs", label: "Logs", icon: "activity" },
];

/** @type {{ path: string, section: string, load: () => Promise<Page> }[]} */
export const ROUTES = [
  { path: "/", section: "/", load: async () => (await import("./pages/overview.js")).OverviewPage },
  { path: "/brokers", section: "/brokers", load: async () => (await import("./pages/overview.js")).BrokersPage },
  { path: "/broker", section: "/brokers", load: async () => (await import("./pages/overview.js")).BrokerPage },
  { path: "/topics", section: "/topics", load: async () => (await import("./pages/topics.js")).TopicsPage },
  { path: "/topic", section: "/topics", load: async () => (await import("./pages/topics.js")).TopicPage },
  { path: "/topic/records", section: "/topics", load: async () => (await import("./pages/records.js")).RecordsPage },
  { path: "/subjects", section: "/subjects", load: async () => (await import("./pages/subjects.js")).SubjectsPage },
  { path: "/subject", section: "/subjects", load: async () => (await import("./pages/subject.js")).SubjectPage },
  { path: "/groups", section: "/groups", load: async () => (await import("./pages/groups.js")).GroupsPage },
  { path: "/group", section: "/groups", load: async () => (await import("./pages/groups.js")).GroupPage },
  { path: "/transactions", section: "/transactions", load: async () => (await import("./pages/transactions.js")).TransactionsPage },
  { path: "/balancer", section: "/balancer", load: async () => (await import("./pages/balancer.js")).BalancerPage },
  { path: "/mirrors", section: "/mirrors", load: async () => (await import("./pages/mirrors.js")).MirrorsPage },
  { path: "/access", section: "/access", load: async () => (await import("./pages/access.js")).AccessPage },
  { path: "/trash", section: "/trash", load: async () => (await import("./pages/trash.js")).TrashPage },
  { path: "/history", section: "/history", load: async () => (await import("./pages/history.js")).HistoryPage },
  { path: "/logs", section: "/logs", load: async () => (await import("./pages/logs.js")).LogsPage },
];
