// @ts-check
// The deleted objects of a folder, each with a button that brings it back.

import { at, get, send } from "../api.js";
import { empty, h, put, table } from "../dom.js";
import { leaf, when } from "../format.js";
import { say, sayProblem } from "../notice.js";
import { paths } from "../router.js";
import { button, pageHead, pagePath, restPath } from "../versions.js";

/** @import { Route, Version, VersionPage } from "../versions.js" */

/** No further page of versions is read once this many rows are found. */
const ROWS_ENOUGH = 100;

/** @type {(bucket: string, marker: Version) => unknown[]} */
function deletedRow(bucket, { key, modified }) {
  const undelete = button("Undelete", async () => {
    undelete.disabled = true;
    try {
      await send("POST", at(bucket, "undelete", key));
      const link = h("a", { href: paths.object(bucket, key) }, "Undeleted");
      undelete.replaceWith(link);
      link.focus();
      say(`${key} is back.`);
    } catch (problem) {
      undelete.disabled = false;
      sayProblem(problem);
    }
  }, "plain");
  undelete.ariaLabel = `Undelete ${key}`;
  return [h("a", { href: pagePath(bucket, "history", { key }), class: "break" }, leaf(key) || key), when(modified), undelete];
}

/** @type {(main: HTMLElement, route: Route) => Promise<void>} */
export async function show(main, { name, query, signal }) {
  const prefix = query.get("prefix") ?? "";
  const list = h("div", { class: "sheet" }, h("p", { role: "status" }, "Searching…"));
  put(main, pageHead(name, prefix, "Deleted objects", h("a", { class: "button", href: paths.bucket(name, { prefix }) }, "Hide deleted"),
    h("a", { class: "button", href: pagePath(name, "rewind", { prefix }) }, "Rewind…")), list);
  const [folders, objects] = /** @type {unknown[][][]} */ ([[], []]);
  let after = query.get("after");
  do {
    // Without `after_version`, the next page skips the older versions of the last key.
    /** @type {VersionPage} */
    const page = await get(restPath(name, "versions"), { prefix, delimiter: "/", after }, signal);
    folders.push(...page.prefixes.map((folder) =>
      [h("a", { href: pagePath(name, "deleted", { prefix: folder }), class: "break" }, leaf(folder)), "", h("span", { class: "dim" }, "folder")]));
    objects.push(...page.versions.filter((one) => one.latest && one.delete_marker).map((one) => deletedRow(name, one)));
    after = page.next;
  } while (after && folders.length + objects.length < ROWS_ENOUGH);
  put(list, folders.length + objects.length
    ? [table("Deleted objects", [["Name"], ["Deleted", "optional"], [h("span", { class: "hide" }, "Actions"), "num"]], [...folders, ...objects]),
      h("p", { class: "dim" }, "All folders are listed, deleted or not. To bring back a whole folder, rewind it.")]
    : empty("No deleted object is kept here."),
  after && h("div", { class: "row pager" }, h("a", { class: "button", href: pagePath(name, "deleted", { prefix, after }) }, "Next page")));
}
