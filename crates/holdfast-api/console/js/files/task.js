// @ts-check
// A long deletion or move: its batches, its progress, the button that stops it, and the report of what failed.
// Its panel is docked, so it goes on while the user opens other pages.

import { send } from "../api.js";
import { h, put } from "../dom.js";
import { count, counted } from "../format.js";
import { dock, explain, say } from "../notice.js";
import { button } from "../versions.js";
import { utf8Bytes, visible } from "./names.js";

/**
 * @typedef {import("../api.js").Problem} Problem
 * @typedef {{ index: number, key: string, problem: { error: string, message: string, what_to_do: string } }} Failure
 */

/** The server takes documents of up to 64 KiB. */
const DOCUMENT_BYTES_MAX = 60_000;
const REPORTED_MAX = 200;

/**
 * Splits items into requests. `weight` says which part of a request an item fills.
 * @template T
 * @param {Iterable<T>} items
 * @param {(item: T) => number} weight
 * @returns {Generator<T[]>}
 */
export function* batchesOf(items, weight) {
  let [batch, bytes, filled] = [/** @type {T[]} */ ([]), 0, 0];
  for (const item of items) {
    const itemBytes = utf8Bytes(JSON.stringify(item)) + 1;
    if (batch.length && (bytes + itemBytes > DOCUMENT_BYTES_MAX || filled + weight(item) > 1)) {
      yield batch;
      [batch, bytes, filled] = [[], 0, 0];
    }
    batch.push(item);
    bytes += itemBytes;
    filled += weight(item);
  }
  if (batch.length) yield batch;
}

export class Task {
  done = 0;
  skipped = 0;
  failed = 0;
  /** Unknown while it is 0. */
  total = 0;
  #stop = new AbortController();
  /** Aborts listings. A batch that was sent is never aborted, because its outcome would be unknown. */
  signal = this.#stop.signal;
  #failures = h("ul", { class: "failures", tabindex: 0, "aria-label": "What failed" });
  #status = h("p", { class: "dim" }, "Starting…");

  /** @param {string} title @param {string} verb What became of an object, such as `deleted`. @param {string} noun */
  constructor(title, verb, noun = "object") {
    this.verb = verb;
    this.noun = noun;
    this.bar = h("progress", { "aria-label": title });
    const stop = button("Stop", () => {
      this.#stop.abort();
      stop.textContent = "Stopping…";
    });
    this.panel = h("section", { class: "sheet task", "aria-label": title }, h("h2", {}, title), this.bar, h("div", { class: "row" }, this.#status, stop));
  }

  /** Shows the panel while the work runs, and reports its end. @param {() => Promise<void>} work */
  async run(work) {
    const warn = (/** @type {Event} */ event) => event.preventDefault();
    addEventListener("beforeunload", warn);
    dock.append(this.panel);
    this.panel.querySelector("button").focus();
    const problem = await work().then(() => null, (error) => (error.name === "AbortError" ? null : error));
    removeEventListener("beforeunload", warn);
    this.#report(problem);
  }

  /** @param {string} text */
  tell(text) {
    this.#status.textContent = text;
  }

  /**
   * Sends one batch, and returns its failures.
   * @param {string} path @param {{ objects: { key: string }[], [option: string]: unknown }} batch @returns {Promise<Failure[]>}
   */
  async send(path, batch) {
    this.signal.throwIfAborted();
    const outcome = await send("POST", path, batch).catch((/** @type {Problem} */ problem) => {
      // The key may have the right to other objects than those of this batch.
      if (problem.status !== 403) throw problem;
      const refusal = { error: problem.error, message: problem.message, what_to_do: problem.whatToDo };
      return { done: 0, failures: batch.objects.map(({ key }, index) => ({ index, key, problem: refusal })) };
    });
    this.done += outcome.done;
    if (this.total) Object.assign(this.bar, { max: this.total, value: this.done + this.failed });
    this.tell(`${count(this.done)}${this.total ? ` of ${count(this.total)}` : ""} ${this.verb}${this.failed ? `, ${count(this.failed)} failed` : ""}`);
    return outcome.failures;
  }

  /** @param {Omit<Failure, "index">} failure */
  fail({ key, problem }) {
    this.failed += 1;
    if (this.failed > REPORTED_MAX) return;
    // The advice is mostly the same for all, so only the first has it.
    const words = explain({ message: visible(problem.message), whatToDo: this.failed === 1 && problem.what_to_do });
    this.#failures.append(h("li", {}, h("strong", {}, visible(key)), h("div", { class: "small dim" }, words.join(" "))));
  }

  /** @param {Problem | null} problem */
  #report(problem) {
    const left = this.total - this.done - this.failed - this.skipped;
    const summary = [
      this.signal.aborted && "Stopped.",
      `${counted(this.done, `${this.noun} is`, `${this.noun}s are`)} ${this.verb}.`,
      this.skipped && `${count(this.skipped)} skipped.`,
      this.failed && `${count(this.failed)} failed.`,
      left > 0 && !problem && `${count(left)} not ${this.verb}.`,
    ].filter(Boolean).join(" ");
    const hadFocus = this.panel.contains(document.activeElement);
    const close = () => {
      if (this.panel.contains(document.activeElement)) document.getElementById("main")?.focus({ preventScroll: true });
      this.panel.remove();
    };
    if (!problem && !this.failed) {
      close();
      say(summary);
      return;
    }
    const closer = button("Close", close);
    put(this.panel, h("div", { role: "alert" }, h("h2", {}, summary), problem && h("p", {}, explain(problem).join(" "))),
      this.failed > 0 && this.#failures,
      this.failed > REPORTED_MAX && h("p", { class: "dim" }, `These are the first ${REPORTED_MAX}.`), closer);
    if (hadFocus) closer.focus();
  }
}
