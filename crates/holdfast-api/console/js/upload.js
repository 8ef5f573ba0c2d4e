// Uploads files, several at a time: small ones in one request, large ones in parts. Each upload can be
// paused, resumed, retried and cancelled. Parts that were uploaded are not sent again.

import { HEADERS, Problem, at, get, send } from "./api.js";
import { h, put } from "./dom.js";
import { askAboutTaken, numbered, visible } from "./files/names.js";
import { bytes, counted } from "./format.js";
import { dock, explain, say, sayProblem } from "./notice.js";

const WHOLE_MAX = 16 << 20;
const PART = 8 << 20;
const PARTS_MAX = 9000;
/** Concurrent requests of all uploads together. */
const AT_ONCE = 4;
const TRIES = 4;

const queue = [];
let underWay = 0;
let panel = null;

/** The files of an input: { path, file }. */
export const chosenFiles = (files) => [...files].map((file) => ({ path: file.webkitRelativePath || file.name, file }));

/** The files of a drop, including those in folders. */
export async function droppedFiles(transfer) {
  // Read the whole list first: the browser empties it after the first await.
  const items = [...transfer.items].map((item) => item.webkitGetAsEntry?.() ?? item.getAsFile()).filter(Boolean);
  const found = [];
  const walk = async (entry, path) => {
    if (entry.isFile) {
      const file = await new Promise((resolve, reject) => entry.file(resolve, reject));
      found.push({ path: path + entry.name, file });
      return;
    }
    const reader = entry.createReader();
    for (;;) {
      const some = await new Promise((resolve, reject) => reader.readEntries(resolve, reject));
      if (!some.length) return;
      for (const inner of some) await walk(inner, `${path}${entry.name}/`);
    }
  };
  for (const item of items) {
    if (item instanceof File) found.push({ path: item.name, file: item });
    else await walk(item, "");
  }
  return found;
}

/** Whether a key holds an object. Null for an access key that may not find out. */
async function exists(bucket, key) {
  try {
    return (await get(at(bucket, "meta", key))).versions.some((version) => version.kind === "value");
  } catch (problem) {
    // With 400 the name is not valid, which its upload will say.
    if ([400, 404].includes(problem.status)) return false;
    if (problem.status !== 403) throw problem;
    // A key that may not read may still be allowed to list.
    const listed = get(`/v1/buckets/${encodeURIComponent(bucket)}/objects`, { prefix: key, limit: 1 });
    return listed.then((page) => page.objects[0]?.key === key, () => null);
  }
}

/** The files whose names are taken. One listing answers for a small folder; a large one takes a request for each file. */
async function existing(bucket, prefix, files) {
  const roots = new Set(files.map(({ path }) => path.replace(/\/.*/s, "/")));
  const query = { prefix: prefix + (roots.size === 1 ? [...roots][0] : ""), limit: 1000 };
  const page = await get(`/v1/buckets/${encodeURIComponent(bucket)}/objects`, query).catch(() => null);
  if (page && !page.next) {
    const keys = new Set(page.objects.map((one) => one.key));
    return files.filter(({ path }) => keys.has(prefix + path));
  }
  const [left, taken] = [[...files], []];
  await Promise.all(Array.from({ length: AT_ONCE }, async () => {
    for (let one = left.shift(); one; one = left.shift()) {
      const isTaken = await exists(bucket, prefix + one.path);
      if (isTaken) taken.push(one);
      one.isUnchecked = isTaken === null;
    }
  }));
  return taken;
}

/** `cat.jpg` becomes `cat (2).jpg`, or gets the first higher number that is free. */
async function freePath(bucket, prefix, path, used) {
  for (let number = 2; ; number += 1) {
    const other = numbered(path, number);
    const isTaken = used.has(other) || await exists(bucket, prefix + other);
    if (isTaken) continue;
    used.add(other);
    return { path: other, isUnchecked: isTaken === null };
  }
}

/** The files to send, after the user has decided about names that exist. */
async function decided(bucket, prefix, files) {
  // An upload that has not ended has no object yet, but its name is taken.
  const unfinished = queue.filter((one) => one.bucket === bucket && one.key.startsWith(prefix) && !["done", "over"].includes(one.state));
  const coming = new Set(unfinished.map(({ key }) => key.slice(prefix.length)));
  const stored = new Set(await existing(bucket, prefix, files));
  const taken = files.filter((one) => stored.has(one) || coming.has(one.path));
  const choice = taken.length && await askAboutTaken(taken.map(({ path }) => path));
  if (!choice || choice === "Replace") return files;
  const [skipped, used] = [new Set(taken), new Set([...coming, ...files.map(({ path }) => path)])];
  const chosen = files.filter((one) => !skipped.has(one));
  if (choice === "Skip") return chosen;
  for (const { path, file } of taken) chosen.push({ ...await freePath(bucket, prefix, path, used), file });
  return chosen;
}

/** Uploads files under a prefix. It asks before it replaces an object. */
export async function upload(bucket, prefix, wanted, done) {
  const files = wanted.length ? await decided(bucket, prefix, wanted).catch(sayProblem) : [];
  if (!files?.length) return;
  const batch = { left: files.length, done };
  for (const { path, file, isUnchecked } of files) queue.push(new Transfer(bucket, prefix + path, file, batch, isUnchecked));
  showPanel();
  work();
}

class Transfer {
  constructor(bucket, key, file, batch, isUnchecked) {
    Object.assign(this, { bucket, key, file, batch, state: "waiting", upload: null, parts: [], sent: new Map(), requests: new Set() });
    // If the name could not be checked, the write itself refuses to replace an object, and the user is asked then.
    this.condition = isUnchecked ? { "If-None-Match": "*" } : {};
    this.partBytes = Math.max(PART, Math.ceil(file.size / PARTS_MAX));
    this.inParts = file.size > WHOLE_MAX;
    this.next = 1;
    this.count = this.inParts ? Math.ceil(file.size / this.partBytes) : 1;
    this.bar = h("progress", { max: Math.max(1, file.size), value: 0, "aria-label": `${key}, sent` });
    this.word = h("span", { class: "dim small" });
    this.acts = h("span", { class: "row" });
    this.row = h("li", {}, h("span", { class: "name", title: key }, visible(key)), this.acts, this.bar, this.word);
    this.tell();
  }

  /** Whether there is a piece to send. */
  get isHungry() {
    return (this.state === "waiting" || this.state === "sending") && (this.next <= this.count) && !(this.inParts && !this.upload && this.state === "sending");
  }

  tell(problem) {
    const sent = [...this.sent.values()].reduce((all, one) => all + one, 0);
    this.bar.value = this.state === "done" ? this.bar.max : sent;
    const size = bytes(this.file.size);
    this.word.textContent = {
      waiting: `waiting, ${size}`, sending: `${bytes(sent)} of ${size}`, paused: `paused at ${bytes(sent)} of ${size}`,
      done: `${size}, on disk`, failed: problem ? explain(problem).join(" ") : "failed", over: "cancelled",
      taken: "this name exists already",
    }[this.state];
    // A button that is replaced with each progress report loses clicks and the focus.
    if (this.shownState === this.state) return;
    this.shownState = this.state;
    const act = (title, run) => h("button", { type: "button", on: { click: run } }, title);
    put(this.acts, {
      waiting: [act("Cancel", () => this.giveUp())],
      sending: [act("Pause", () => this.pause()), act("Cancel", () => this.giveUp())],
      paused: [act("Go on", () => this.resume()), act("Cancel", () => this.giveUp())],
      failed: [act("Try again", () => this.resume()), act("Cancel", () => this.giveUp())],
      taken: [act("Replace", () => this.replace()), act("Skip", () => this.giveUp())],
      done: [], over: [],
    }[this.state]);
    tellPanel();
  }

  pause() {
    this.state = "paused";
    for (const request of this.requests) request.abort();
    this.tell();
  }

  resume() {
    this.state = "sending";
    this.next = 1;
    this.tell();
    work();
  }

  replace() {
    this.condition = {};
    this.resume();
  }

  async giveUp() {
    this.pause();
    this.state = "over";
    this.tell();
    this.batch.left -= 1;
    if (this.upload) await send("DELETE", at(this.bucket, "uploads", this.key), undefined, { query: { upload: this.upload } }).catch(() => {});
  }

  fail(problem) {
    if (this.state !== "sending") return;
    this.pause();
    this.state = problem.status === 412 ? "taken" : "failed";
    this.tell(problem);
  }

  finish() {
    this.state = "done";
    this.tell();
    this.batch.left -= 1;
    this.batch.done();
  }

  /** Sends the next piece, unless it was uploaded before. */
  async step() {
    this.state = "sending";
    const number = this.next;
    this.next += 1;
    // All parts are there if only the completion has failed.
    if (this.parts[number - 1]) return number === this.count && this.parts.filter(Boolean).length === this.count ? this.complete() : undefined;
    // Where the browser knows no type, the server guesses one from the key.
    const typed = this.file.type ? { "Content-Type": this.file.type } : {};
    if (!this.inParts) {
      await this.send(at(this.bucket, "objects", this.key), this.file, 1, { ...typed, ...this.condition });
      this.finish();
      return;
    }
    if (!this.upload) {
      const told = await send("POST", at(this.bucket, "uploads", this.key), undefined, { headers: typed });
      this.upload = told.upload;
      work();
    }
    const from = (number - 1) * this.partBytes;
    const path = `${at(this.bucket, "uploads", this.key)}?upload=${this.upload}&part=${number}`;
    this.parts[number - 1] = await this.send(path, this.file.slice(from, from + this.partBytes), number);
    if (this.parts.filter(Boolean).length === this.count && this.state === "sending") await this.complete();
  }

  async complete() {
    const parts = this.parts.map(({ number, etag }) => ({ number, etag }));
    await send("POST", at(this.bucket, "uploads", this.key), { parts }, { query: { upload: this.upload }, headers: this.condition });
    this.finish();
  }

  async send(path, blob, number, headers = {}) {
    for (let tried = 1; ; tried += 1) {
      try {
        return await this.sendOnce(path, blob, number, headers);
      } catch (problem) {
        const passes = problem.status === 0 || problem.status === 503 || problem.status === 408;
        if (!passes || tried === TRIES || this.state !== "sending") throw problem;
        await new Promise((resolve) => setTimeout(resolve, 400 * 2 ** tried));
      }
    }
  }

  /** Uses XMLHttpRequest, because fetch does not report upload progress. */
  sendOnce(path, blob, number, headers) {
    const request = new XMLHttpRequest();
    this.requests.add(request);
    return new Promise((resolve, reject) => {
      request.open("PUT", path);
      for (const [name, value] of Object.entries({ ...HEADERS, ...headers })) request.setRequestHeader(name, value);
      request.upload.onprogress = ({ loaded }) => {
        this.sent.set(number, loaded);
        this.tell();
      };
      request.onload = () => {
        const told = parsed(request.responseText);
        if (request.status < 300) {
          this.sent.set(number, blob.size);
          resolve(told);
        } else {
          reject(new Problem(request.status, told, request.getResponseHeader("x-holdfast-reason")));
        }
      };
      request.onerror = () => reject(new Problem(0, { message: "the connection was lost", what_to_do: "try again", state_changed: null }));
      request.onabort = () => reject(new Problem(0, { message: "paused" }));
      request.onloadend = () => this.requests.delete(request);
      request.send(blob);
    }).catch((problem) => {
      this.sent.delete(number);
      throw problem;
    });
  }
}

function parsed(text) {
  try {
    return JSON.parse(text);
  } catch {
    return {};
  }
}

function work() {
  while (underWay < AT_ONCE) {
    const transfer = queue.find((one) => one.isHungry);
    if (!transfer) return;
    underWay += 1;
    transfer.step().catch((problem) => transfer.fail(problem)).finally(() => {
      underWay -= 1;
      work();
    });
  }
}

function showPanel() {
  if (!panel) {
    const title = h("h2", { "aria-live": "polite" });
    const close = h("button", { type: "button", class: "plain push", "aria-label": "Close the list of uploads", on: { click: () => {
      if (queue.some((one) => ["waiting", "sending"].includes(one.state))) {
        say("Uploads are still running. Pause or cancel them first.", { bad: true });
        return;
      }
      queue.length = 0;
      panel.root.remove();
      panel = null;
    } } }, "✕");
    const list = h("ul", {});
    panel = { title, list, root: h("section", { class: "transfers", "aria-label": "Uploads" }, h("div", { class: "head" }, title, close), list) };
    dock.append(panel.root);
  }
  const shown = new Set(panel.list.children);
  panel.list.append(...queue.filter((one) => !shown.has(one.row)).map((one) => one.row));
  tellPanel();
}

function tellPanel() {
  if (!panel) return;
  const done = queue.filter((one) => one.state === "done").length;
  const text = `${done} of ${queue.length} uploaded`;
  if (panel.title.textContent !== text) panel.title.textContent = text;
}

addEventListener("beforeunload", (event) => {
  if (queue.some((one) => one.state === "sending")) event.preventDefault();
});
