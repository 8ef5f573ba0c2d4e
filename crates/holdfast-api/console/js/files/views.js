// @ts-check
// Draws the entries of a folder as a table or as a grid of pictures.

import { previewOf } from "../api.js";
import { h } from "../dom.js";
import { bytes, when } from "../format.js";
import { paths } from "../router.js";
import { icon, isShownByBrowsers } from "./icons.js";
import { visible } from "./names.js";

/**
 * @typedef {import("./listing.js").Entry} Entry
 * @typedef {{ bucket: string, folder: string, selection: import("./selection.js").Selection, sort: string,
 *   folderPath: (prefix: string) => string, sortBy: (sort: string) => void, share: (entry: Entry) => void }} Shown
 */

/** The cluster makes no thumbnails, so a tile loads the whole picture. Larger ones get their icon. */
const PICTURE_BYTES_MAX = 10 << 20;

/** @type {(shown: Shown, entry: Entry, ...before: unknown[]) => unknown[]} */
function linkTo({ bucket, folder, folderPath }, { key, isFolder, siblings }, ...before) {
  const href = isFolder ? folderPath(key) : paths.object(bucket, key);
  const name = h("span", { class: "file-name" }, visible(key.slice(folder.length) || key));
  return [
    h("a", { href, "data-focus": `link ${key}` }, before, name),
    siblings > 1 && h("a", { class: "tag watch", href: paths.conflict(bucket, key) }, `${siblings} versions`),
  ];
}

/** @type {(shown: Shown, entries: Entry[]) => HTMLElement} */
export function fileTable(shown, entries) {
  const boxes = shown.selection.show(entries);
  /** @type {(title: string, orders: string[], kind?: string) => HTMLElement} */
  const heading = (title, [first, second], kind) => {
    const isSorted = shown.sort === first || shown.sort === second;
    const direction = shown.sort.startsWith("-") ? "descending" : "ascending";
    const click = () => shown.sortBy(shown.sort === first ? second : first);
    return h("th", { scope: "col", class: kind, "aria-sort": isSorted && direction },
      h("button", { type: "button", "data-focus": `sort ${title}`, on: { click } }, title));
  };
  return h("table", { class: "file-table" },
    h("caption", { class: "hide" }, `Objects of ${shown.bucket}`),
    h("thead", {}, h("tr", {}, h("td", { class: "pick" }, h("label", {}, shown.selection.all)),
      heading("Name", ["", "-name"]), heading("Size", ["-size", "size"], "num"), heading("Modified", ["-modified", "modified"], "optional date"),
      h("th", { scope: "col" }, h("span", { class: "hide" }, "Actions")))),
    h("tbody", {}, entries.map((entry, index) => h("tr", {},
      h("td", { class: "pick" }, h("label", {}, boxes[index])),
      h("th", { scope: "row" }, h("div", {}, linkTo(shown, entry, icon(entry)))),
      h("td", { class: "num" }, !entry.isFolder && bytes(entry.size)),
      h("td", { class: "optional date" }, !entry.isFolder && when(entry.modified)),
      h("td", { class: "act" }, !entry.isFolder && shareButton(shown, entry))))));
}

/** @type {(shown: Shown, entry: Entry) => HTMLElement} */
const shareButton = ({ share }, entry) => h("button", {
  type: "button", class: "plain", "aria-label": `Share ${visible(entry.key)}`, "data-focus": `share ${entry.key}`, on: { click: () => share(entry) },
}, "Share");

/** @type {(bucket: string, entry: Entry) => Element} */
function pictureOf(bucket, entry) {
  if (entry.isFolder || !isShownByBrowsers(entry.key) || entry.size > PICTURE_BYTES_MAX) return icon(entry);
  const error = () => picture.replaceWith(icon(entry));
  const picture = h("img", { loading: "lazy", decoding: "async", fetchpriority: "low", alt: "", src: previewOf(bucket, entry.key), on: { error } });
  return picture;
}

/** @type {(shown: Shown, entries: Entry[]) => HTMLElement[]} */
export function fileGrid(shown, entries) {
  const boxes = shown.selection.show(entries);
  return [
    h("label", { class: "row choose-all" }, shown.selection.all, "Choose all"),
    h("ul", { class: "file-grid", "aria-label": `Objects of ${shown.bucket}` }, entries.map((entry, index) => h("li", {},
      linkTo(shown, entry, h("span", { class: "tile" }, pictureOf(shown.bucket, entry))),
      h("label", { class: "row small dim" }, boxes[index], entry.isFolder ? "folder" : bytes(entry.size))))),
  ];
}

/**
 * Redraws a part of the page, and gives the focus to the successor of the element that had it.
 * @type {(part: HTMLElement, draw: () => void) => void}
 */
export function keepingFocus(part, draw) {
  const focused = /** @type {HTMLElement | null} */ (part.contains(document.activeElement) ? document.activeElement : null);
  draw();
  if (!focused || focused === document.activeElement) return;
  const candidates = /** @type {HTMLElement[]} */ ([...part.querySelectorAll("[data-focus]")]);
  (candidates.find((one) => one.dataset.focus === focused.dataset.focus) ?? candidates[0] ?? part.closest("main"))?.focus({ preventScroll: true });
}
