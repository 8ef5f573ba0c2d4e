// @ts-check
// The versions of one key, and one of them in detail: its preview, its lock, and what can be done with it.

import { ask, at, get, previewOf } from "../api.js";
import { confirm, empty, escaped, facts, h, put, table } from "../dom.js";
import { bytes, leaf, when } from "../format.js";
import { activeRetention, lockSheet, shortId } from "../lock.js";
import { problemSheet, say, sayProblem } from "../notice.js";
import { preview } from "../preview.js";
import { go, paths } from "../router.js";
import { versionTally } from "../tally.js";
import { button, pageHead, pagePath, restPath, versioningOf } from "../versions.js";

/**
 * @import { Route, Version, VersionPage } from "../versions.js"
 * @typedef {(method: string, resource: string, query: object, done: string) => Promise<void>} Change
 */

const PAGE = 25;

/** @type {(version: Version) => unknown[]} */
function tags(version) {
  const locks = [activeRetention(version)?.mode, version.legal_hold && "legal hold"];
  return [version.latest && [h("span", { class: "tag" }, "current"), " "], locks.map((word) => word && [h("span", { class: "tag watch" }, word), " "])];
}

/** @type {(version: Version, change: Change) => HTMLElement} */
function removalQuestion(version, change) {
  const bypasses = activeRetention(version)?.mode === "governance";
  const detail = [version.delete_marker ? "A delete marker holds no data." : `${bytes(version.size)}, written ${when(version.modified)}.`,
    version.latest && "The version before it, if there is one, becomes current.", bypasses && "This bypasses its retention in governance mode."];
  return confirm({
    question: `Delete version ${shortId(version)} for good?`, detail: detail.filter(Boolean).join(" "), word: shortId(version),
    button: bypasses ? "Bypass and delete" : "Delete this version",
    act: () => change("DELETE", "objects", { version_id: version.version_id, bypass_governance: bypasses || null }, "The version is deleted for good."),
  });
}

/** @type {(route: Route, version: Version, canRestore: boolean, change: Change) => HTMLElement} */
function versionSheet({ name, signal }, version, canRestore, change) {
  const { key, version_id } = version;
  const [asked, shown] = [h("div"), h("div")];
  const remove = button("Delete for good…", () => put(asked, removalQuestion(version, change)), "danger");
  remove.disabled = Boolean(version.legal_hold) || activeRetention(version)?.mode === "compliance";
  const restore = () => change("POST", "restore", { version_id }, "The version is restored, as a new version.");
  if (version.delete_marker) put(shown, h("p", {}, "This marker records a deletion. While it is current, it hides the versions before it."));
  else {
    get(at(name, "meta", key), { version_id }, signal)
      .then((known) => put(shown, preview(name, key, { ...known.versions[0], version_id }, { signal })))
      .catch((problem) => put(shown, problemSheet(problem)));
  }
  return h("section", { class: "sheet", "aria-label": "Chosen version" },
    h("h2", {}, `${version.delete_marker ? "Deleted" : "Written"} ${when(version.modified)}`), shown,
    facts([["Version ID", h("code", {}, version_id)]]),
    h("div", { class: "row" },
      !version.delete_marker && [
        canRestore && (!version.latest || version_id === "null") && button("Restore", restore, "main"),
        h("a", { class: "button", href: previewOf(name, key, { versionId: version_id, download: true }), download: leaf(key) }, "Download"),
      ], remove, remove.disabled && h("span", { class: "dim" }, "It is locked.")),
    asked);
}

/** @type {(main: HTMLElement, route: Route) => Promise<void>} */
export async function show(main, route) {
  const { name, query, signal } = route;
  const [key, wanted, below] = [query.get("key") ?? "", query.get("version"), query.get("below")];
  document.title = `History of ${escaped(leaf(key))} · Holdfast`;
  /** @type {[VersionPage, Awaited<ReturnType<typeof versioningOf>>]} */
  const [page, settings] = await Promise.all([
    get(restPath(name, "versions"), { key, after: below && key, after_version: below, limit: PAGE }, signal), versioningOf(name, signal)]);
  /** @type {(more?: Record<string, string | null>) => string} */
  const url = (more) => pagePath(name, "history", { key, ...more });
  /** @type {(path: string) => void} */
  const reload = (path) => void (signal.aborted || go(path, { replace: true }));
  let isBusy = false;
  /** @type {Change} */
  const change = async (method, resource, query, done) => {
    // A double click would restore a version twice.
    if (isBusy) return;
    isBusy = true;
    try {
      await ask(method, at(name, resource, key), { query });
      say(done);
      reload(url());
    } catch (problem) {
      isBusy = false;
      sayProblem(problem);
    }
  };

  const current = page.versions.find((one) => one.latest);
  const head = pageHead(name, key, "History", current && (current.delete_marker
    ? button("Undelete", () => change("POST", "undelete", {}, `${key} is back.`), "main")
    : h("a", { class: "button", href: paths.object(name, key) }, "Current object")));
  if (!page.versions.length && !below) return void put(main, head, h("div", { class: "sheet" }, empty(`${key} has no versions.`)));
  const chosen = page.versions.find((one) => (wanted ? one.version_id === wanted : !one.delete_marker)) ?? (wanted ? undefined : page.versions[0]);
  const rows = page.versions.map((one) => [
    h("a", { href: url({ version: one.version_id, below }), "aria-current": one === chosen && "true" }, when(one.modified)),
    h("code", {}, shortId(one)), one.delete_marker ? "deleted" : bytes(one.size), tags(one)]);
  put(main, head, h("div", { class: "two" },
    h("section", { class: "sheet history" }, versionTally(name, key, signal).element,
      table("Versions", [["Time", "break"], ["Version", "optional"], ["Size", "num"], ["State"]], rows),
      (below || page.next_version) && h("div", { class: "row pager" }, below && h("a", { class: "button", href: url() }, "Newest"),
        page.next_version && h("a", { class: "button", href: url({ below: page.next_version }) }, "Older"))),
    chosen ? h("div", {}, versionSheet(route, chosen, settings?.versioning !== "suspended", change),
      settings?.object_lock && !chosen.delete_marker && lockSheet(name, chosen, () => reload(url({ version: chosen.version_id, below }))))
      : h("div", { class: "sheet" }, empty("That version is not on this page. It is older, or it was deleted for good."))));
}
