// @ts-check
// Counts a listing in the browser, because a cluster keeps totals only for whole buckets. Unasked, it reads one page.

import { get } from "./api.js";
import { h, put } from "./dom.js";
import { isFolderMarker } from "./files/listing.js";
import { bytes, counted } from "./format.js";
import { explain } from "./notice.js";
import { restPath } from "./versions.js";

/**
 * @typedef {{ count: number, bytes: number, markers: number }} Totals
 * @typedef {{ sizes: number[], markers: number, next: object | null }} Step `next` is the query that continues the listing.
 * @typedef {{ element: HTMLElement, restart: () => void }} Tally
 */

/** One click reads at most this many pages of 1,000 entries. */
const PAGES_PER_CLICK = 100;

/** @type {(read: (position: object, signal: AbortSignal) => Promise<Step>, words: (totals: Totals) => string, leaving: AbortSignal) => Tally} */
function tally(read, words, leaving) {
  const [figures, progress] = [h("span"), h("progress", { "aria-label": "Counting", hidden: true })];
  const action = h("button", { type: "button", class: "plain", hidden: true, on: { click: () => (progress.hidden ? run(PAGES_PER_CLICK) : running.abort()) } });
  const element = h("p", { class: "tally", role: "status", tabindex: -1 }, progress, figures, action);
  let running = new AbortController();
  let totals = { count: 0, bytes: 0, markers: 0 };
  /** @type {object | null} */
  let position = {};
  let [wasAsked, isStale] = [false, false];

  /** @type {(isCounting: boolean, note?: string) => void} */
  function show(isCounting, note = "") {
    // Screen readers hear the result, and not each step.
    element.ariaBusy = String(isCounting);
    put(figures, position && "At least ", words(totals), isStale && ", before the last changes", note && `. ${note}`);
    if (!position && document.activeElement === action) element.focus();
    [progress.hidden, action.hidden] = [!isCounting, !position && !isStale];
    put(action, isCounting ? "Stop counting" : isStale ? "Count again" : "Count more");
  }

  /** @param {number} pages */
  async function run(pages) {
    running.abort();
    const own = running = new AbortController();
    const [signal, isAsked] = [AbortSignal.any([own.signal, leaving]), pages > 1];
    let note = "";
    wasAsked ||= isAsked;
    if (isStale) [totals, position, isStale] = [{ count: 0, bytes: 0, markers: 0 }, {}, false];
    try {
      for (let left = pages; position && left > 0; left -= 1) {
        if (isAsked) show(true);
        const step = await read(position, signal);
        signal.throwIfAborted();
        totals = { count: totals.count + step.sizes.length, bytes: step.sizes.reduce((sum, size) => sum + size, totals.bytes), markers: totals.markers + step.markers };
        position = step.next;
      }
    } catch (problem) {
      if (running !== own) return;
      // The list below explains a failure that nobody has asked for.
      if (!isAsked) return void (element.hidden = true);
      if (!signal.aborted) note = explain(problem)[0];
    }
    element.hidden = !position && !totals.count && !totals.markers;
    show(false, note);
  }

  function restart() {
    // A count that somebody has waited for is kept, and marked as outdated.
    isStale = wasAsked;
    if (isStale) return show(!progress.hidden);
    [totals, position] = [{ count: 0, bytes: 0, markers: 0 }, {}];
    action.hidden = true;
    run(1);
  }
  restart();
  return { element, restart };
}

/**
 * The objects below a prefix, without the empty ones that stand for folders.
 * @type {(bucket: string, prefix: string, leaving: AbortSignal) => Tally}
 */
export const folderTally = (bucket, prefix, leaving) => tally(async (position, signal) => {
  /** @type {import("./files/listing.js").Page} */
  const { objects, next } = await get(restPath(bucket, "objects"), { prefix, ...position }, signal);
  return { sizes: objects.filter(({ key, size }) => !isFolderMarker(key, size)).map(({ size }) => size), markers: 0, next: next ? { after: next } : null };
}, (totals) => `${counted(totals.count, "object")}, ${bytes(totals.bytes)}`, leaving);

/** @type {(bucket: string, key: string, leaving: AbortSignal) => Tally} */
export const versionTally = (bucket, key, leaving) => tally(async (position, signal) => {
  /** @type {import("./versions.js").VersionPage} */
  const { versions, next, next_version: version } = await get(restPath(bucket, "versions"), { key, ...position }, signal);
  const sizes = versions.filter((one) => !one.delete_marker).map(({ size }) => size);
  return { sizes, markers: versions.length - sizes.length, next: next ? { after: next, after_version: version } : null };
}, (totals) => `${counted(totals.count, "version")}, ${bytes(totals.bytes)}${totals.markers ? `, and ${counted(totals.markers, "delete marker")}` : ""}`, leaving);
