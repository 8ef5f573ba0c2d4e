// The frame around every page: navigation, the signed-in user, and the health of the cluster.

import { healthInFull, healthLine } from "./diagnosis.js";
import { h, put } from "./dom.js";
import { span } from "./format.js";
import { live, membersTitle, on } from "./live.js";
import { patch } from "./patch.js";
import { mayOpen } from "./router.js";

/** Name, path and title of each page, and the entry of the navigation that it shares with others. */
const PAGES = [
  ["overview", "/console/", "Overview"],
  ["buckets", "/console/buckets", "Buckets"],
  ["nodes", "/console/nodes", "Nodes", "Cluster"],
  ["ring", "/console/ring", "Ring", "Cluster"],
  ["layout", "/console/layout", "Layout", "Cluster"],
  ["activity", "/console/activity", "Activity", "Cluster"],
  ["keys", "/console/keys", "Keys", "Security"],
  ["users", "/console/users", "Users", "Security"],
  ["groups", "/console/groups", "Groups", "Security"],
  ["policies", "/console/policies", "Policies", "Security"],
  ["roles", "/console/roles", "Roles", "Security"],
  ["why", "/console/why", "Why refused?", "Security"],
  ["secrets", "/console/secrets", "Secrets", "Security"],
  ["audit", "/console/audit", "Audit log", "Security"],
  ["webhooks", "/console/webhooks", "Webhooks", "Integrations"],
  ["remotes", "/console/remotes", "Remotes", "Integrations"],
  ["imports", "/console/imports", "Imports", "Integrations"],
];

/** The navigation entry of pages that have none of their own. */
const OF_PAGE = { summary: "buckets", access: "buckets", rules: "buckets", web: "buckets", versioning: "buckets", history: "buckets", deleted: "buckets", rewind: "buckets", objects: "buckets", object: "buckets", node: "nodes", conflicts: "buckets", conflict: "buckets" };

const nav = h("nav", { class: "pages", "aria-label": "Pages" });
const sentence = h("section", { class: "sentence", "aria-label": "Health of the cluster", role: "status" });

/** What `mark` was last called with, and the title that it gave to the page of the members. */
let marked = {};

/** Adds the frame. */
export function mountFrame({ session, openPalette, signOut }) {
  const app = document.getElementById("app");
  const top = app.querySelector(".top");
  app.classList.add("framed");
  app.querySelector(".who")?.remove();
  top.append(nav, h("div", { class: "who" },
    h("button", { type: "button", class: "find", "aria-keyshortcuts": "Control+K /", on: { click: openPalette } }, "Find", h("kbd", {}, "Ctrl K")),
    h("span", {}, "Signed in as ", h("span", { class: "mono" }, session.user ?? session.principal)),
    h("button", { type: "button", on: { click: signOut } }, "Sign out")));
  if (session.limited) return;
  top.after(sentence);
  for (const kind of ["view", "lost"]) on(kind, tell);
  tell();
  setInterval(tell, 1000);
}

/** Removes the frame. */
export function unmountFrame() {
  const app = document.getElementById("app");
  app.classList.remove("framed");
  app.querySelector(".who")?.remove();
  nav.remove();
  sentence.remove();
}

/** Marks the current page in the navigation. */
export function mark(page, session) {
  marked = { page, session, title: membersTitle() };
  tell();
  const current = OF_PAGE[page] || page;
  const link = ([name, path, title]) => h("a", { href: path, "aria-current": name === current ? "page" : null }, name === "nodes" ? marked.title : title);
  // Others than operators reach the audit log from a bucket or an object.
  const isListed = ([name]) => (name === "audit" ? session.manages_keys : mayOpen(session, name));
  const entries = Map.groupBy(PAGES.filter(isListed), ([, , title, group]) => group ?? title);
  put(nav, [...entries].map(([group, pages]) => {
    if (pages.length === 1) return link(pages[0]);
    const isOpen = pages.some(([name]) => name === current);
    return [h("a", { href: pages[0][1], class: isOpen ? "open" : null }, group),
      isOpen && h("div", { class: "within", role: "group", "aria-label": group }, pages.map(link))];
  }));
}

function health() {
  const view = live.view;
  // Ignore short interruptions.
  if (live.lostAt && Date.now() - live.lostAt > 2500) {
    const from = view ? ` This page shows the state of ${span((Date.now() - live.lostAt) / 1000)} ago.` : "";
    return { level: "alarm", headline: `${view && !view.members_are_disks ? view.node.name : "This server"} does not answer.${from} Retrying.` };
  }
  return view ?? { level: "watch", headline: "Asking for the state of the cluster…" };
}

function tell() {
  if (marked.session && marked.title !== membersTitle()) return mark(marked.page, marked.session);
  const [now, mayRecover] = [health(), Boolean(marked.session?.manages_keys)];
  sentence.dataset.level = now.level;
  patch(sentence, marked.page === "overview" ? healthInFull(now, mayRecover, Boolean(sentence.querySelector("[open]"))) : healthLine(now, mayRecover));
}
