// @ts-check
// Deletes files and folders, or empties a bucket, after a typed confirmation.

import { get } from "../api.js";
import { confirm, h, put } from "../dom.js";
import { bytes, counted } from "../format.js";
import { say, sayProblem } from "../notice.js";
import { button, deletionEnding, hasVersions, restPath } from "../versions.js";
import { collect, pagesOf } from "./listing.js";
import { someOf } from "./names.js";
import { Task, batchesOf } from "./task.js";

/** @typedef {import("./forms.js").Place} Place */

/** Small enough for a lively progress bar and a quick stop. It is a power of two, so the sum of the weights is exact. */
const BATCH_OBJECTS = 512;

/** @type {(task: Task, bucket: string, objects: { key: string, version_id?: string }[]) => Promise<void>} */
async function deleteAll(task, bucket, objects) {
  for (const batch of batchesOf(objects, () => 1 / BATCH_OBJECTS)) {
    for (const failure of await task.send(restPath(bucket, "delete"), { objects: batch })) task.fail(failure);
  }
}

/**
 * Counts the objects in the folders first, so that the question names their number.
 * @type {(place: Place, entries: import("./listing.js").Entry[]) => Promise<void>}
 */
export async function askToDelete(place, entries) {
  const { bucket, asked } = place;
  const stop = new AbortController();
  const status = h("p", {}, "Counting…");
  const counting = h("div", { class: "confirm row" }, status, button("Cancel", () => {
    stop.abort();
    counting.remove();
  }));
  put(asked, counting);
  counting.querySelector("button").focus();
  const sizes = await collect(bucket, entries, AbortSignal.any([stop.signal, place.signal]), (found) => {
    status.textContent = `Counting… ${counted(found, "object")} so far`;
    // Another form has taken the place of this one.
    if (!counting.isConnected) stop.abort();
  }).catch(sayProblem);
  const ending = deletionEnding(await place.versioning);
  if (!counting.isConnected) return;
  counting.remove();
  if (!sizes) return;
  if (!sizes.size) {
    say("Nothing is left to delete.");
    return place.changed();
  }
  const number = counted(sizes.size, "object");
  const size = [...sizes.values()].reduce((sum, one) => sum + one, 0);
  const task = new Task(`Deleting ${number}`, "deleted");
  task.total = sizes.size;
  put(asked, confirm({
    question: `Delete ${number} of ${bucket}${ending}`, word: sizes.size, button: `Delete ${number}`,
    detail: `${someOf(entries.map(({ key }) => key || "Everything"))} (${bytes(size)})`,
    act: () => void task.run(() => deleteAll(task, bucket, [...sizes.keys()].map((key) => ({ key })))).then(place.changed),
  }));
}

/** @type {(task: Task, bucket: string) => Promise<void>} */
async function deleteObjects(task, bucket) {
  for await (const page of pagesOf(bucket, {}, task.signal)) await deleteAll(task, bucket, page.objects.map(({ key }) => ({ key })));
}

/** @type {(task: Task, bucket: string) => Promise<void>} */
async function destroyVersions(task, bucket) {
  for (let position = /** @type {object | null} */ ({}); position;) {
    /** @type {import("../versions.js").VersionPage} */
    const page = await get(restPath(bucket, "versions"), position, task.signal);
    await deleteAll(task, bucket, page.versions.map(({ key, version_id }) => ({ key, version_id })));
    position = page.next === null ? null : { after: page.next, after_version: page.next_version };
  }
  if (!task.failed) return;
  // The versions that stay have lost their delete markers, which brings even deleted objects back. New markers hide them.
  const { done } = task;
  await deleteObjects(task, bucket).finally(() => { task.done = done; });
}

/** @type {(settings: import("../versions.js").Versioning | null, destroys: boolean) => string} */
function consequences(settings, destroys) {
  if (!hasVersions(settings)) return "The objects cannot be brought back.";
  if (destroys) {
    const locks = " A version with a retention or a legal hold stays as an old version, and is reported.";
    return `Every version is destroyed, and nothing can be undeleted.${settings?.object_lock ? locks : ""}`;
  }
  if (settings?.versioning === "enabled") return "All versions stay, locked or not, and take space. You can undelete or rewind later.";
  return "Versioning is suspended: what was written while it was off or suspended cannot be brought back. Other versions stay.";
}

/**
 * A bucket may be larger than the browser's memory, so it is deleted while it is listed.
 * @type {(place: Place) => Promise<void>}
 */
export async function askToEmpty(place) {
  const { bucket } = place;
  const [settings, info] = await Promise.all([
    place.versioning, get(`/v1/buckets/${encodeURIComponent(bucket)}`, {}, place.signal).catch(() => null),
  ]);
  const effect = h("p", { "aria-live": "polite" }, consequences(settings, false));
  /** @type {HTMLInputElement} */
  const destroys = h("input", { type: "checkbox", on: { change: () => put(effect, consequences(settings, destroys.checked)) } });
  const holds = typeof info?.objects === "number" ? `It holds ${counted(info.objects, "object")}. ` : "";
  put(place.asked, confirm({
    question: `Delete all objects of ${bucket}?`, word: bucket, button: `Empty ${bucket}`,
    detail: [
      h("p", {}, `${holds}The bucket, its settings and unfinished uploads stay.`), effect,
      hasVersions(settings) && h("label", { class: "row option" }, destroys, "Also destroy all old versions"),
    ],
    act: () => {
      const task = new Task(`Emptying ${bucket}`, "deleted", destroys.checked ? "version" : "object");
      task.total = destroys.checked ? 0 : info?.objects ?? 0;
      const work = destroys.checked ? destroyVersions : deleteObjects;
      // The bucket's count is an estimate. It serves the progress bar, and must not appear in the report.
      task.run(() => work(task, bucket).finally(() => { task.total = 0; })).then(place.changed);
    },
  }));
}
