// @ts-check
// Shares entries of the file list. A link reads one object, so a folder gives a link for each object in it.

import { openDialog } from "../dialog.js";
import { refusal } from "../form.js";
import { counted, leaf } from "../format.js";
import { sayProblem } from "../notice.js";
import { linkControls } from "../share.js";
import { isFolderMarker, pagesOf } from "./listing.js";
import { visible } from "./names.js";

/** @typedef {import("./listing.js").Entry} Entry */

/** Each link is a request. This many allow a whole page of the list. */
const LINKS_MAX = 100;

/** @type {(bucket: string, entries: Entry[], signal: AbortSignal) => Promise<string[]>} */
async function keysOf(bucket, entries, signal) {
  const keys = new Set(entries.filter(({ isFolder }) => !isFolder).map(({ key }) => key));
  for (const { key: prefix } of entries.filter(({ isFolder }) => isFolder)) {
    for await (const page of pagesOf(bucket, { prefix, limit: LINKS_MAX + 1 }, signal)) {
      for (const { key, size } of page.objects) if (!isFolderMarker(key, size)) keys.add(key);
      if (keys.size > LINKS_MAX) throw refusal(`these are more than ${LINKS_MAX} objects, and each needs a link of its own`, "choose fewer, or download them as a zip");
    }
  }
  if (!keys.size) throw refusal("there is no object to share", "choose a file, or a folder that has files");
  return [...keys];
}

/** @type {(bucket: string, entries: Entry[], signal: AbortSignal) => Promise<unknown>} */
export const askToShare = (bucket, entries, signal) => keysOf(bucket, entries, signal).then(
  (keys) => openDialog(`Share ${keys.length === 1 ? visible(leaf(keys[0])) : counted(keys.length, "object")}`, linkControls(bucket, keys)), sayProblem);
