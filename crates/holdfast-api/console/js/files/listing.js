// @ts-check
// Reads listings page by page. S3 has only keys, so a folder is a prefix that ends in a slash.

import { get } from "../api.js";
import { count } from "../format.js";
import { restPath } from "../versions.js";

/**
 * A file, or a folder, whose key is its prefix.
 * @typedef {{ key: string, isFolder: boolean, size: number, modified: string, siblings: number }} Entry
 * @typedef {{ key: string, size: number, modified: string, siblings: number }} Listed
 * @typedef {{ objects: Listed[], prefixes: string[], next: string | null }} Page
 * @typedef {{ prefix?: string, delimiter?: string, after?: string, limit?: number }} PageQuery
 * @typedef {import("../api.js").Problem} Problem
 */

/** The keys of one deletion or move stay in the browser's memory, at about 200 bytes each. */
const COLLECTED_MAX = 1_000_000;
const TRIES = 3;

/** @type {(key: string) => string} */
export const folderOf = (key) => key.slice(0, key.lastIndexOf("/") + 1);

/** @type {(key: string) => string} */
export const parentOf = (key) => folderOf(key.slice(0, -1));

/** @type {(key: string) => Entry} */
export const folderEntry = (key) => ({ key, isFolder: true, size: 0, modified: "", siblings: 1 });

/**
 * An empty object whose key ends in a slash stands for a folder, as in AWS's console. The folder's own is not shown.
 * @type {(page: Page, folder: string) => Entry[]}
 */
export const entriesOf = (page, folder) => [
  ...page.prefixes.map(folderEntry),
  ...page.objects.filter(({ key, size }) => key !== folder || size > 0)
    .map(({ key, size, modified, siblings }) => ({ key, size, modified, siblings, isFolder: isFolderMarker(key, size) })),
];

/**
 * Retries when the node is busy, so that a long scan does not end at one refused page.
 * @type {(bucket: string, query: PageQuery, signal: AbortSignal) => Promise<Page>}
 */
export async function readPage(bucket, query, signal) {
  for (let tried = 1; ; tried += 1) {
    try {
      const page = await get(restPath(bucket, "objects"), query, signal);
      // Among many deleted keys a page can be empty although more follows.
      if (page.next && !page.objects.length && !page.prefixes.length) return readPage(bucket, { ...query, after: page.next }, signal);
      return page;
    } catch (problem) {
      if (/** @type {Problem} */ (problem).status !== 503 || tried === TRIES) throw problem;
      await new Promise((resolve) => setTimeout(resolve, 500 * tried));
    }
  }
}

/** @type {(bucket: string, query: PageQuery, signal: AbortSignal) => AsyncGenerator<Page>} */
export async function* pagesOf(bucket, query, signal) {
  for (let after = /** @type {string | null | undefined} */ (query.after); after !== null;) {
    const page = await readPage(bucket, { ...query, after }, signal);
    after = page.next;
    yield page;
  }
}

/**
 * The size of each object that the entries stand for, by key. Acting on this list, and not on a running listing, changes
 * exactly the objects that were counted.
 * @type {(bucket: string, entries: Entry[], signal: AbortSignal, progress: (found: number) => void) => Promise<Map<string, number>>}
 */
export async function collect(bucket, entries, signal, progress) {
  const sizes = new Map(entries.filter((entry) => !entry.isFolder).map(({ key, size }) => [key, size]));
  for (const { key: prefix } of entries.filter((entry) => entry.isFolder)) {
    for await (const page of pagesOf(bucket, { prefix }, signal)) {
      for (const { key, size } of page.objects) sizes.set(key, size);
      progress(sizes.size);
      if (sizes.size <= COLLECTED_MAX) continue;
      const message = `these are more than ${count(COLLECTED_MAX)} objects, which is too many for a browser`;
      throw Object.assign(new Error(message), { whatToDo: "choose fewer folders, or use holdfast rm -r or holdfast mv -r", stateChanged: false });
    }
  }
  return sizes;
}

/**
 * Tests whether a name contains a text, in any case. macOS stores accents as separate characters, so both are normalized.
 * @type {(text: string) => (name: string) => boolean}
 */
export function matcher(text) {
  const fold = (/** @type {string} */ name) => name.normalize().toLowerCase().replaceAll("ς", "σ");
  const wanted = fold(text);
  return (name) => fold(name).includes(wanted);
}

/**
 * Whether this is an empty object that stands for a folder.
 * @type {(key: string, size?: number) => boolean}
 */
export const isFolderMarker = (key, size) => key.endsWith("/") && !size;
