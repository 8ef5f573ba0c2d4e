// Maps URLs to pages, so that pages can be linked and reloaded, and the browser's back button works.

const ROUTES = [
  [/^\/console\/?$/, "overview", "Overview"],
  [/^\/console\/ring\/?$/, "ring", "Ring"],
  [/^\/console\/buckets\/?$/, "buckets", "Buckets"],
  [/^\/console\/buckets\/([^/]+)\/object$/, "object", "Object"],
  [/^\/console\/buckets\/([^/]+)\/summary$/, "summary", "Summary"],
  [/^\/console\/buckets\/([^/]+)\/access$/, "access", "Access"],
  [/^\/console\/buckets\/([^/]+)\/rules$/, "rules", "Rules"],
  [/^\/console\/buckets\/([^/]+)\/web$/, "web", "Web"],
  [/^\/console\/buckets\/([^/]+)\/versioning$/, "versioning", "Versioning"],
  [/^\/console\/buckets\/([^/]+)\/history$/, "history", "History"],
  [/^\/console\/buckets\/([^/]+)\/deleted$/, "deleted", "Deleted objects"],
  [/^\/console\/buckets\/([^/]+)\/rewind$/, "rewind", "Rewind"],
  [/^\/console\/buckets\/([^/]+)\/?$/, "objects", "Objects"],
  [/^\/console\/nodes\/?$/, "nodes", "Nodes and disks"],
  [/^\/console\/nodes\/([^/]+)$/, "node", "Node"],
  [/^\/console\/conflicts\/?$/, "conflicts", "Conflicts"],
  [/^\/console\/conflicts\/([^/]+)$/, "conflict", "Conflict"],
  [/^\/console\/activity\/?$/, "activity", "Activity"],
  [/^\/console\/layout\/?$/, "layout", "Layout"],
  [/^\/console\/imports\/?$/, "imports", "Imports"],
  [/^\/console\/keys\/?$/, "keys", "Keys"],
  [/^\/console\/users\/?$/, "users", "Users"],
  [/^\/console\/groups\/?$/, "groups", "Groups"],
  [/^\/console\/policies\/?$/, "policies", "Policies"],
  [/^\/console\/why\/?$/, "why", "Why was this refused?"],
  [/^\/console\/roles\/?$/, "roles", "Roles"],
  [/^\/console\/secrets\/?$/, "secrets", "Secrets"],
  [/^\/console\/audit\/?$/, "audit", "Audit log"],
  [/^\/console\/webhooks\/?$/, "webhooks", "Webhooks"],
  [/^\/console\/remotes\/?$/, "remotes", "Remotes"],
];

const FOR_OPERATORS = ["imports", "users", "groups", "policies", "why", "roles", "secrets", "webhooks", "remotes"];
const ABOUT_THE_CLUSTER = ["overview", "ring", "nodes", "node", "layout", "activity", "keys"];

/** A limited key may not look at the cluster. Users and people who signed in at a provider see their own keys. */
export function mayOpen(session, page) {
  if (page === "keys" && (session.manages_own_keys || session.temporary)) return true;
  return FOR_OPERATORS.includes(page) ? session.manages_keys : !session.limited || !ABOUT_THE_CLUSTER.includes(page);
}

/** The title and path of each page that needs no name, and that the session may open. */
export const pagesOf = (session) => ROUTES.filter(([, page]) => mayOpen(session, page)).flatMap(([pattern, page, title]) => {
  const path = [`/console/${page}`, "/console/"].find((one) => pattern.test(one));
  return path ? [{ title, path }] : [];
});

export const paths = {
  access: (name) => `/console/buckets/${encodeURIComponent(name)}/access`,
  audit: (query) => withQuery("/console/audit", query),
  why: (query) => withQuery("/console/why", query),
  filtered: (page, filter) => withQuery(`/console/${page}`, { filter }),
  bucket: (name, query = {}) => withQuery(`/console/buckets/${encodeURIComponent(name)}`, query),
  object: (bucket, key) => withQuery(`/console/buckets/${encodeURIComponent(bucket)}/object`, { key }),
  node: (name) => `/console/nodes/${encodeURIComponent(name)}`,
  conflict: (bucket, key) => withQuery(`/console/conflicts/${encodeURIComponent(bucket)}`, { key }),
};

function withQuery(path, query) {
  const told = Object.entries(query).filter(([, value]) => value);
  return told.length ? `${path}?${new URLSearchParams(told)}` : path;
}

let onRoute = () => {};

/** The page of the current URL. */
export function route() {
  for (const [pattern, page, title] of ROUTES) {
    const found = pattern.exec(location.pathname);
    if (found) return { page, title, name: found[1] && decodeURIComponent(found[1]), query: new URLSearchParams(location.search) };
  }
  return { page: null, title: "Not found", query: new URLSearchParams() };
}

/** Navigates. `replace` adds no step to the browser's history, for example while a filter is typed. */
export function go(path, { replace = false, quiet = false } = {}) {
  history[replace ? "replaceState" : "pushState"](null, "", path);
  if (!quiet) onRoute();
}

/** Handles links within the console without reloading it. */
export function follow(listener) {
  onRoute = listener;
  addEventListener("popstate", listener);
  document.addEventListener("click", (event) => {
    const link = event.target.closest?.("a[href]");
    if (!link || event.defaultPrevented || event.button || event.metaKey || event.ctrlKey || event.shiftKey || event.altKey) return;
    const to = new URL(link.href);
    const isOurs = to.origin === location.origin && /^\/console(\/|$)/.test(to.pathname) && !link.target && !link.hasAttribute("download");
    if (!isOurs || to.pathname.startsWith("/console/preview/") || (to.hash && to.pathname === location.pathname)) return;
    event.preventDefault();
    go(to.pathname + to.search);
  });
}
