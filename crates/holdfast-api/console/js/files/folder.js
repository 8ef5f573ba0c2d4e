// @ts-check
// The list of one folder: loads what the URL asks for, and draws the entries, the progress of a scan, and the pager.
//
// In the order of names it reads one page. Any other order and a search need a scan, and the list says how far that has come.

import { command, empty, h, put, skeleton } from "../dom.js";
import { count, counted } from "../format.js";
import { explain, problemSheet } from "../notice.js";
import { paths } from "../router.js";
import { button } from "../versions.js";
import { entriesOf, folderOf, readPage } from "./listing.js";
import { visible } from "./names.js";
import { Scan } from "./scan.js";
import { askToShare } from "./share.js";
import { fileGrid, fileTable, keepingFocus } from "./views.js";

/**
 * What the URL says. `after` is the position in the order of names, and `page` that in a scan, from 1.
 * @typedef {{ prefix: string, search: string, sort: string, view: string, after: string, page: string }} Address
 * @typedef {import("./listing.js").Entry} Entry
 * @typedef {import("../api.js").Problem} Problem
 */

const PAGE_ENTRIES = 100;
/** During a scan the rows change at most this often, so that they can be read and clicked. */
const REDRAW_MS = 1000;

export class FolderList {
  #progress = h("div", { class: "row scan" });
  #status = h("p", { class: "dim" });
  /** Screen readers hear the end of a scan, and not each of its steps. */
  #announcement = h("p", { class: "hide", role: "status" });
  #rows = h("div");
  #pager = h("div", { class: "row pager" });
  element = h("div", {}, this.#progress, this.#announcement, this.#rows, this.#pager);
  /** Whether the folder has more entries than are shown. */
  hasOtherPages = false;
  #loading = new AbortController();
  /** @type {Scan | null} */
  #scan = null;
  /** @type {Entry[]} */
  #entries = [];
  #drawn = "";

  /**
   * @param {{ bucket: string, address: Address, signal: AbortSignal, selection: import("./selection.js").Selection,
   *   change: (change: Partial<Address>) => void, onRefusal: () => void }} page
   */
  constructor(page) {
    this.page = page;
    page.signal.addEventListener("abort", () => this.#loading.abort());
    put(this.#rows, skeleton());
  }

  async load() {
    const { bucket, address } = this.page;
    const signal = this.#restart();
    this.#scan = address.search || address.sort ? new Scan(bucket, { ...address }) : null;
    if (this.#scan) return void this.#continueScan(this.#scan);
    put(this.#progress);
    const { prefix, after } = address;
    try {
      const page = await readPage(bucket, { prefix, delimiter: "/", after, limit: PAGE_ENTRIES }, signal);
      this.#entries = entriesOf(page, folderOf(prefix));
      this.hasOtherPages = Boolean(after || page.next);
      const link = (/** @type {string} */ title, /** @type {string} */ from) =>
        h("a", { class: "button", href: paths.bucket(bucket, { ...address, after: from }) }, title);
      put(this.#pager, after !== "" && link("First page", ""), page.next && link("Next page", page.next));
      this.draw();
    } catch (problem) {
      if (!signal.aborted) this.#showProblem(/** @type {Problem} */ (problem));
    }
  }

  /** Draws what is loaded, unless it is there already. */
  draw() {
    const { bucket, address, selection, change } = this.page;
    if (this.#scan) this.#choosePage(this.#scan);
    const isUnfinished = this.#scan?.isComplete === false;
    const wanted = JSON.stringify([address, this.#entries, !this.#entries.length && isUnfinished]);
    if (wanted === this.#drawn) return selection.changed();
    this.#drawn = wanted;
    const shown = {
      bucket, selection, folder: folderOf(address.prefix), sort: address.sort,
      folderPath: (/** @type {string} */ prefix) => paths.bucket(bucket, { prefix, sort: address.sort, view: address.view }),
      sortBy: (/** @type {string} */ sort) => change({ sort }),
      share: (/** @type {Entry} */ entry) => askToShare(bucket, [entry], this.page.signal),
    };
    keepingFocus(this.#rows, () => {
      if (this.#entries.length) return put(this.#rows, (address.view ? fileGrid : fileTable)(shown, this.#entries));
      selection.show([]);
      put(this.#rows, isUnfinished ? empty("Nothing so far.") : nothing(bucket, address));
    });
  }

  #restart() {
    this.#loading.abort();
    this.#loading = new AbortController();
    return this.#loading.signal;
  }

  /** @param {Scan} scan */
  async #continueScan(scan) {
    const signal = this.#restart();
    const stop = button("Stop", () => this.#loading.abort());
    stop.dataset.focus = "scan";
    put(this.#status, scanWords(scan));
    keepingFocus(this.#progress, () => put(this.#progress, h("progress", { "aria-label": "Reading the folder" }), this.#status, stop));
    let drawnAt = 0;
    const problem = await scan.run(signal, () => {
      put(this.#status, scanWords(scan));
      if (Date.now() - drawnAt < REDRAW_MS) return;
      drawnAt = Date.now();
      this.draw();
    }).catch((error) => (signal.aborted ? null : error));
    if (this.#scan !== scan || this.page.signal.aborted) return;
    if (problem && !scan.examined) return this.#showProblem(problem);
    const words = [!scan.isComplete && "Stopped.", scanWords(scan), problem && explain(problem)].flat().filter(Boolean).join(" ");
    const resume = button("Go on", () => this.#continueScan(scan));
    resume.dataset.focus = "scan";
    keepingFocus(this.#progress, () => put(this.#progress, put(this.#status, words), !scan.isComplete && resume));
    put(this.#announcement, `${scan.isComplete ? "Done" : "Interrupted"}: ${counted(scan.matches, "entry", "entries")}.`);
    this.draw();
  }

  /** @param {Scan} scan */
  #choosePage(scan) {
    const { address, change } = this.page;
    const pages = Math.max(1, Math.ceil(scan.kept.length / PAGE_ENTRIES));
    const page = Math.min(pages, Math.max(1, Math.floor(Number(address.page)) || 1));
    this.#entries = scan.kept.slice((page - 1) * PAGE_ENTRIES, page * PAGE_ENTRIES);
    this.hasOtherPages = pages > 1 || !scan.isComplete;
    const step = (/** @type {string} */ title, /** @type {number} */ to) => h("button", { type: "button", "data-focus": title, on: { click: () => {
      change({ page: to > 1 ? String(to) : "" });
      scrollTo(0, 0);
    } } }, title);
    const cut = scan.matches > scan.kept.length ? `, with the first ${count(scan.kept.length)}. Search to see others` : "";
    keepingFocus(this.#pager, () => put(this.#pager, page > 1 && step("Previous page", page - 1), page < pages && step("Next page", page + 1),
      pages > 1 && h("span", { class: "dim" }, `Page ${page} of ${pages}${cut}`)));
  }

  /** @param {Problem} problem */
  #showProblem(problem) {
    [this.#scan, this.#entries, this.#drawn] = [null, [], ""];
    this.page.selection.show([]);
    put(this.#progress);
    put(this.#pager);
    if (problem.status !== 403) return void put(this.#rows, problemSheet(problem, () => this.load()));
    put(this.#rows, empty("This key may not list these objects. If it is limited to a folder, type its whole path above."));
    this.page.onRefusal();
  }
}

/** @type {(scan: Scan) => string} */
function scanWords({ wanted, examined, matches, isComplete }) {
  if (wanted.search) return `${counted(matches, "match", "matches")} among ${isComplete ? "all" : "the first"} ${counted(examined, "name")}.`;
  return isComplete ? `All ${count(examined)} are sorted.` : `Only the first ${count(examined)} by name are sorted so far.`;
}

/** @type {(bucket: string, address: Address) => HTMLElement} */
function nothing(bucket, { prefix, search, after }) {
  const everywhere = (/** @type {string} */ title) => h("a", { href: paths.bucket(bucket, { search }) }, title);
  if (search) return empty(`No name ${prefix ? "in this folder " : ""}contains “${visible(search)}”.`, prefix !== "" && everywhere("Search all of the bucket"));
  if (after) return empty("There are no further objects.");
  if (prefix !== folderOf(prefix)) return empty(`No key of ${bucket} begins with “${visible(prefix)}”.`, everywhere("All of the bucket"));
  if (prefix) return empty("This folder is empty. Drop files here, or choose Upload files.");
  return empty("Nothing is in this bucket yet. Drop files here, or:", command(`holdfast cp -r . hf://${bucket}`));
}
