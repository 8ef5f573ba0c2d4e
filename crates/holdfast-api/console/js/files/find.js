// @ts-check
// Searches the names in all buckets for the palette. It reads one page of each bucket in turn, so that a large bucket
// does not hide a small one.

import { matcher, readPage } from "./listing.js";

/** The palette searches unasked, so it costs the cluster at most this many listings. */
const PAGES_MAX = 200;

/**
 * @typedef {{ bucket: string, key: string, size: number }} Match
 * @typedef {{ matches: Match[], examined: number, unfinished: string[], refused: string[] }} Finding
 */

/**
 * Reports after each page, and ends with enough matches or when all is read.
 * @type {(buckets: string[], text: string, wanted: number, signal: AbortSignal) => AsyncGenerator<Finding>}
 */
export async function* findInBuckets(buckets, text, wanted, signal) {
  const isWanted = matcher(text);
  const queue = buckets.map((bucket) => ({ bucket, after: "" }));
  /** @type {Finding} */
  const finding = { matches: [], examined: 0, unfinished: buckets, refused: [] };
  for (let pages = 0; queue.length && pages < PAGES_MAX && finding.matches.length < wanted; pages += 1) {
    const [{ bucket, after }] = queue.splice(0, 1);
    const page = await readPage(bucket, { after }, signal).catch(() => null);
    if (signal.aborted) return;
    if (!page) finding.refused.push(bucket);
    if (page?.next) queue.push({ bucket, after: page.next });
    for (const { key, size } of page?.objects ?? []) if (isWanted(key)) finding.matches.push({ bucket, key, size });
    finding.examined += page?.objects.length ?? 0;
    finding.unfinished = queue.map((left) => left.bucket);
    yield finding;
  }
}
