// @ts-check
// Renames and moves files and folders. The server copies each object, and deletes the source if it is unchanged.
//
// The first pass replaces nothing. The user is then asked once about all names that exist, so no check can be outdated.

import { get } from "../api.js";
import { field, h, put } from "../dom.js";
import { counted } from "../format.js";
import { button, restPath, select } from "../versions.js";
import { showForm, textInput } from "./forms.js";
import { collect, folderOf, isFolderMarker, parentOf, readPage } from "./listing.js";
import { askAboutTaken, keyFault, nameFault, numbered, someOf, visible } from "./names.js";
import { Task, batchesOf } from "./task.js";

/**
 * @typedef {import("./forms.js").Place} Place
 * @typedef {import("./listing.js").Entry} Entry
 * @typedef {{ key: string, to_key: string }} Move
 */

/** A stop waits for the running batch, so a batch holds about a second of work. */
const BATCH_OBJECTS = 128;
const BATCH_BYTES = 128 << 20;
const SUBFOLDERS_MAX = 50;

/** The objects of one rename or move. */
class Mover {
  /** @type {Map<string, number>} */
  #sizes = new Map();

  /** @param {Task} task @param {string} bucket @param {string} toBucket */
  constructor(task, bucket, toBucket) {
    this.task = task;
    this.bucket = bucket;
    this.toBucket = toBucket;
  }

  /** @param {[Entry, string][]} targets Each entry with its new key or prefix. */
  async run(targets) {
    const { task } = this;
    /** @type {Move[]} */
    const moves = [];
    for (const [entry, target] of targets) {
      const progress = (/** @type {number} */ found) => task.tell(`Counting… ${counted(moves.length + found, "object")} so far`);
      for (const [key, size] of await collect(this.bucket, [entry], task.signal, progress)) {
        const to_key = target + key.slice(entry.key.length);
        // A search can show a folder and its files. The top of a bucket needs no object that stands for it.
        if (to_key && !this.#sizes.has(key)) moves.push({ key, to_key });
        this.#sizes.set(key, size);
      }
    }
    task.total = moves.length;
    const taken = await this.#moveToFreeNames(moves);
    // Folders merge without a question: the empty object that stands for the old one is just deleted.
    const isFolder = (/** @type {Move} */ { key }) => isFolderMarker(key, this.#sizes.get(key));
    for (const objects of batchesOf(taken.filter(isFolder).map(({ key }) => ({ key })), () => 1 / BATCH_OBJECTS)) {
      for (const failure of await task.send(restPath(this.bucket, "delete"), { objects })) task.fail(failure);
    }
    const files = taken.filter((move) => !isFolder(move));
    if (!files.length) return;
    task.signal.throwIfAborted();
    const choice = await askAboutTaken(files.map(({ to_key }) => to_key));
    if (choice === "Replace") await this.#replace(files, moves);
    else if (choice === "Keep both") await this.#keepBoth(files);
    else task.skipped = files.length;
  }

  /** A name may be taken by an object that moves itself, so its move is tried again. @param {Move[]} moves */
  async #moveToFreeNames(moves) {
    let taken = await this.#pass(moves, false);
    for (let tried = moves; this.bucket === this.toBucket;) {
      const staying = new Set(taken.map(({ key }) => key));
      const freed = new Set(tried.map(({ key }) => key).filter((key) => !staying.has(key)));
      tried = taken.filter(({ to_key }) => freed.has(to_key));
      if (!tried.length) break;
      taken = taken.filter(({ to_key }) => !freed.has(to_key)).concat(await this.#pass(tried, false));
    }
    return taken;
  }

  /** Returns the moves whose target exists. @param {Move[]} moves @param {boolean} replace */
  async #pass(moves, replace) {
    const weight = (/** @type {Move} */ { key }) => Math.max(1 / BATCH_OBJECTS, (this.#sizes.get(key) ?? 0) / BATCH_BYTES);
    const valid = moves.filter(({ key, to_key }) => !keyFault(to_key) || this.#refuse(key, keyFault(to_key)));
    const taken = [];
    for (const objects of batchesOf(valid, weight)) {
      for (const failure of await this.task.send(restPath(this.bucket, "move"), { objects, to_bucket: this.toBucket, replace })) {
        if (failure.problem.error === "target_exists") taken.push(objects[failure.index]);
        else this.task.fail(failure);
      }
    }
    return taken;
  }

  /** Replaces only objects that are not part of the move themselves. @param {Move[]} moves @param {Move[]} all */
  async #replace(moves, all) {
    /** @type {Map<string, number>} */
    const uses = new Map();
    for (const { key, to_key } of all) {
      for (const used of this.bucket === this.toBucket ? [key, to_key] : [to_key]) uses.set(used, (uses.get(used) ?? 0) + 1);
    }
    const why = "Its new name belongs to another object of this move, which would be lost.";
    await this.#pass(moves.filter(({ key, to_key }) => uses.get(to_key) === 1 || this.#refuse(key, why)), true);
  }

  /** @param {Move[]} moves */
  async #keepBoth(moves) {
    for (let [left, number] = [moves, 2]; left.length; number += 1) {
      const taken = await this.#pass(left.map(({ key, to_key }) => ({ key, to_key: numbered(to_key, number) })), false);
      const keys = new Set(taken.map(({ key }) => key));
      left = left.filter(({ key }) => keys.has(key));
    }
  }

  /** @param {string} key @param {string} message */
  #refuse(key, message) {
    this.task.fail({ key, problem: { error: "", message, what_to_do: "" } });
    return false;
  }
}

/**
 * Starts the move, or returns why it makes no sense.
 * @type {(place: Place, title: string, toBucket: string, targets: [Entry, string][]) => string | void}
 */
function start({ bucket, changed }, title, toBucket, targets) {
  const moving = targets.filter(([{ key }, target]) => bucket !== toBucket || key !== target);
  if (!moving.length) return "That is where it is now.";
  if (bucket === toBucket && moving.some(([{ key, isFolder }, target]) => isFolder && target.startsWith(key))) {
    return "A folder cannot be moved into itself.";
  }
  const task = new Task(title, "moved");
  task.run(() => new Mover(task, bucket, toBucket).run(moving)).then(changed);
}

/** @type {(entry: Entry) => string} */
const ownName = ({ key }) => key.slice(parentOf(key).length);

/** @type {(place: Place) => HTMLElement} */
function versionNote({ versioning }) {
  const note = h("p", { class: "dim small" }, "Links to the old name stop working. ");
  versioning.then((settings) => settings && settings.versioning !== "off" && note.append("Old versions stay under it."));
  return note;
}

/** @type {(place: Place, entry: Entry) => void} */
export function askToRename(place, entry) {
  const slash = entry.isFolder ? "/" : "";
  const name = ownName(entry).replace(/\/$/, "");
  const input = textInput(name);
  showForm(place, `Rename ${visible(name)}`, "Rename", () => {
    const typed = input.value.trim();
    const target = parentOf(entry.key) + typed + slash;
    return nameFault(typed) || keyFault(target) || start(place, `Renaming ${visible(name)}`, place.bucket, [[entry, target]]);
  }, field("New name", input), versionNote(place));
  const dot = input.value.lastIndexOf(".");
  input.setSelectionRange(0, dot > 0 && !entry.isFolder ? dot : input.value.length);
}

/**
 * With `isWholeFolder`, the only entry is the shown folder, of which the contents move.
 * @type {(place: Place, entries: Entry[], isWholeFolder: boolean) => void}
 */
export function askToMove(place, entries, isWholeFolder) {
  const buckets = select([place.bucket]);
  // A folder that exists is taken as it is, also with line breaks, which an input cannot hold.
  let picked = place.folder;
  const input = textInput(visible(picked));
  const isPicked = () => input.value === visible(picked);
  input.placeholder = "The top of the bucket";
  const subfolders = h("div", { class: "row subfolders", role: "group", "aria-label": "Folders there" });
  let browsing = new AbortController();
  const open = (/** @type {string} */ folder) => {
    picked = folder;
    input.value = visible(folder);
    input.focus();
    browse();
  };
  async function browse() {
    browsing.abort();
    browsing = new AbortController();
    const [{ signal }, prefix] = [browsing, isPicked() ? picked : input.value];
    // A key that may not list can still type the folder.
    const page = await readPage(buckets.value, { prefix, delimiter: "/" }, signal).catch(() => null);
    if (signal.aborted) return;
    put(subfolders, prefix !== "" && button("↑ Up", () => open(parentOf(prefix))),
      page?.prefixes.slice(0, SUBFOLDERS_MAX).map((folder) => button(visible(folder.slice(folderOf(prefix).length)), () => open(folder))));
  }
  input.addEventListener("input", browse);
  buckets.addEventListener("change", () => {
    input.value = "";
    browse();
  });
  get("/v1/buckets", {}, place.signal).then((/** @type {{ buckets: { name: string }[] }} */ all) =>
    buckets.append(...all.buckets.filter(({ name }) => name !== place.bucket).map(({ name }) => h("option", {}, name)))).catch(() => {});
  const what = isWholeFolder ? `everything in ${visible(place.folder) || place.bucket}` : someOf(entries.map(ownName));
  showForm(place, `Move ${what}`, "Move here", () => {
    const folder = isPicked() ? picked : input.value.trim().replace(/^\/+/, "").replace(/[^/]$/, "$&/");
    if (!isPicked() && /(^|\/)\.\.?\//.test(folder)) return "Type the whole path from the top of the bucket, without “.” or “..”.";
    return start(place, `Moving to ${buckets.value}/${visible(folder)}`, buckets.value,
      entries.map((entry) => [entry, isWholeFolder ? folder : folder + ownName(entry)]));
  }, h("div", { class: "row" }, field("To bucket", buckets), field("To folder", input)), subfolders, versionNote(place));
  browse();
}
