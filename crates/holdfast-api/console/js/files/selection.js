// @ts-check
// Which of the shown entries are chosen, and their checkboxes. Shift chooses a range, and the arrow keys go from box to box.

import { h } from "../dom.js";
import { visible } from "./names.js";

/** @typedef {import("./listing.js").Entry} Entry */

export class Selection {
  /** Only shown entries are chosen, so no action reaches something that the user cannot see. @type {Map<string, Entry>} */
  chosen = new Map();
  /** The user has asked for all of the folder, beyond the shown page. */
  isWholeFolder = false;
  /** @type {Entry[]} */
  #shown = [];
  /** @type {HTMLInputElement[]} */
  #boxes = [];
  #lastIndex = 0;

  /** @param {() => void} changed */
  constructor(changed) {
    this.changed = changed;
    const change = () => this.#set(this.#shown, this.all.checked);
    /** @type {HTMLInputElement} */
    this.all = h("input", { type: "checkbox", "aria-label": "Choose all objects of this page", "data-focus": "all", on: { change } });
  }

  /** Returns a checkbox for each entry. @param {Entry[]} entries */
  show(entries) {
    this.#shown = entries;
    this.#lastIndex = 0;
    this.chosen = new Map(entries.filter(({ key }) => this.isWholeFolder || this.chosen.has(key)).map((entry) => [entry.key, entry]));
    this.#boxes = entries.map(({ key }, index) => h("input", {
      type: "checkbox", "aria-label": `Choose ${visible(key)}`, "data-focus": `box ${key}`,
      on: {
        click: (/** @type {MouseEvent} */ event) => this.#toggle(index, event.shiftKey),
        keydown: (/** @type {KeyboardEvent} */ event) => this.#step(index, event),
      },
    }));
    this.#update();
    return this.#boxes;
  }

  clear() {
    this.#set(this.#shown, false);
  }

  chooseWholeFolder() {
    this.isWholeFolder = true;
    this.#update();
  }

  /** @param {number} index @param {boolean} isRange */
  #toggle(index, isRange) {
    const other = isRange ? this.#lastIndex : index;
    this.#lastIndex = index;
    this.#set(this.#shown.slice(Math.min(index, other), Math.max(index, other) + 1), this.#boxes[index].checked);
  }

  /** @param {number} index @param {KeyboardEvent} event */
  #step(index, event) {
    const next = { ArrowDown: index + 1, ArrowUp: index - 1, Home: 0, End: this.#boxes.length - 1 }[event.key];
    if (next === undefined || !this.#boxes[next]) return;
    event.preventDefault();
    this.#boxes[next].focus();
    if (event.shiftKey) this.#set(this.#shown.slice(Math.min(index, next), Math.max(index, next) + 1), true);
  }

  /** @param {Entry[]} entries @param {boolean} isChosen */
  #set(entries, isChosen) {
    this.isWholeFolder = false;
    for (const entry of entries) {
      if (isChosen) this.chosen.set(entry.key, entry);
      else this.chosen.delete(entry.key);
    }
    this.#update();
  }

  #update() {
    this.#boxes.forEach((box, index) => { box.checked = this.chosen.has(this.#shown[index].key); });
    this.all.checked = this.chosen.size > 0 && this.chosen.size === this.#shown.length;
    this.all.indeterminate = this.chosen.size > 0 && !this.all.checked;
    this.changed();
  }
}
