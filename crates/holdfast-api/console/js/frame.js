// The frame around every page: navigation, the signed-in user, and the health of the cluster.

import { h, put, sign } from "./dom.js";
import { span } from "./format.js";
import { live, on } from "./live.js";
import { mayOpen } from "./router.js";

/** Name, path and title of each page, and the entry of the navigation that it shares with others. */
const PAGES = [
  ["overview", "/console/", "Overview"],
  ["buckets", "/console/buckets", "Buckets"],
  ["conflicts", "/console/conflicts", "Conflicts"],
  ["nodes", "/console/nodes", "Nodes", "Cluster"],
  ["ring", "/console/ring", "Ring", "Cluster"],
  ["layout", "/console/layout", "Layout", "Cluster"],
  ["activity", "/console/activity", "Activity", "Cluster"],
  ["keys", "/console/keys", "Keys", "Security"],
  ["users", "/console/users", "Users", "Security"],
  ["roles", "/console/roles", "Roles", "Security"],
  ["secrets", "/console/secrets", "Secrets", "Security"],
  ["audit", "/console/audit", "Audit log", "Security"],
  ["webhooks", "/console/webhooks", "Webhooks", "Integrations"],
  ["remotes", "/console/remotes", "Remotes", "Integrations"],
  ["imports", "/console/imports", "Imports", "Integrations"],
];

/** The navigation entry of pages that have none of their own. */
const OF_PAGE = { access: "buckets", rules: "buckets", web: "buckets", versioning: "buckets", history: "buckets", deleted: "buckets", rewind: "buckets", objects: "buckets", object: "buckets", node: "nodes", conflict: "conflicts" };

const nav = h("nav", { class: "pages", "aria-label": "Pages" });
const words = h("p", {});
const findings = h("ul", {});
const seen = h("small", {});
const shape = h("span", { class: "sign" });
const sentence = h("section", { class: "sentence", "aria-label": "Health of the cluster", role: "status" }, shape, h("div", {}, words, findings), seen);

let level = "";
let listed = "[]";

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
  const current = OF_PAGE[page] || page;
  const link = ([name, path, title]) => h("a", { href: path, "aria-current": name === current ? "page" : null }, title);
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

function tell() {
  const view = live.view;
  // Ignore short interruptions.
  if (live.lostAt && Date.now() - live.lostAt > 2500) {
    const since = Math.round((Date.now() - live.lostAt) / 1000);
    const from = view ? ` This page shows the state of ${span(since)} ago.` : "";
    show("alarm", `${view ? view.node.name : "This node"} does not answer.${from} Retrying.`, "");
    return;
  }
  if (!view) {
    show("watch", "Asking for the state of the cluster…", "");
    return;
  }
  show(view.level, view.headline, `as seen by ${view.node.name}`, view.findings);
}

/** Only the most severe finding has its advice in the open, so that the list leaves room for the page. */
function findingItem({ message, what_to_do: advice }, index) {
  const parts = `What to do: ${advice}.`.split("`").map((part, at) => (at % 2 ? h("code", {}, part) : part));
  return h("li", { title: index ? `What to do: ${advice}.` : null }, message, index === 0 && h("div", { class: "small dim" }, parts));
}

function show(now, text, by, found = []) {
  if (listed !== JSON.stringify(found)) {
    listed = JSON.stringify(found);
    put(findings, found.map(findingItem));
  }
  if (words.textContent !== text) words.textContent = text;
  if (seen.textContent !== by) seen.textContent = by;
  if (level !== now) {
    level = now;
    sentence.dataset.level = now;
    put(shape, sign(now));
  }
}
