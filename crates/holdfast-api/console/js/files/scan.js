// @ts-check
// Sorts or searches a folder. A cluster lists only by name, so the browser reads every page and keeps the best entries.

import { entriesOf, folderOf, matcher, pagesOf } from "./listing.js";

/** @typedef {import("./listing.js").Entry} Entry */

/** Limits the browser's memory, whatever the size of the folder. */
const KEPT_MAX = 10_000;

/** The orders, by their word in a URL. The empty one is the cluster's own. */
export const ORDERS = new Map([
  ["", "Name, A to Z"], ["-name", "Name, Z to A"], ["-size", "Largest first"], ["size", "Smallest first"],
  ["-modified", "Newest first"], ["modified", "Oldest first"],
]);

/** @type {(sort: string) => (a: Entry, b: Entry) => number} */
function comparison(sort) {
  const field = sort.endsWith("size") ? "size" : sort.endsWith("modified") ? "modified" : "key";
  const sign = sort.startsWith("-") ? -1 : 1;
  const compare = (/** @type {string | number} */ a, /** @type {string | number} */ b) => Number(a > b) - Number(a < b);
  return (a, b) => Number(b.isFolder) - Number(a.isFolder) || sign * compare(a[field], b[field]) || compare(a.key, b.key);
}

/** A scan of one folder. A search includes the subfolders. It can be stopped and continued. */
export class Scan {
  /** @type {Entry[]} */
  kept = [];
  examined = 0;
  matches = 0;
  isComplete = false;
  #after = "";

  /** @param {string} bucket @param {{ prefix: string, search: string, sort: string }} wanted */
  constructor(bucket, wanted) {
    this.bucket = bucket;
    this.wanted = wanted;
  }

  /** @param {AbortSignal} signal @param {() => void} progress */
  async run(signal, progress) {
    const { prefix, search, sort } = this.wanted;
    const [folder, isWanted, order] = [folderOf(prefix), matcher(search), comparison(sort)];
    for await (const page of pagesOf(this.bucket, { prefix, delimiter: search ? "" : "/", after: this.#after }, signal)) {
      const entries = entriesOf(page, folder);
      const found = search ? entries.filter(({ key }) => isWanted(key.slice(folder.length))) : entries;
      if (found.length) this.kept = this.kept.concat(found).sort(order).slice(0, KEPT_MAX);
      this.examined += entries.length;
      this.matches += found.length;
      this.#after = page.next ?? "";
      this.isComplete = page.next === null;
      progress();
    }
  }
}
