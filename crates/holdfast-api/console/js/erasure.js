// @ts-check
// Erasure coding: the code of a bucket in words, and a conversion's progress as a picture.

import { h, s } from "./dom.js";
import { count } from "./format.js";

/**
 * @typedef {object} Conversion
 * @property {string} sentence
 * @property {number} partitions_done
 * @property {number} partitions_in_step
 * @property {number} partitions_total
 * @property {string | null} [stuck]
 */

/** @param {string} code `4+2`, or `off`. */
export function explainCode(code) {
  const [k, m] = code.split("+").map(Number);
  if (!m) return "Objects are stored as copies.";
  return `Large objects are stored as ${k} data and ${m} parity fragments, and take ${+((k + m) / k).toFixed(2)} times their size. ` +
    `Objects below ${count(k * 64)} KiB keep their copies.`;
}

/** @param {{ erasure: string, erasure_before: string, erasure_is_default: boolean }} bucket */
export function codeCell({ erasure, erasure_before: before, erasure_is_default: isDefault }) {
  return h("span", { title: explainCode(erasure) }, before === erasure ? erasure : `${before} → ${erasure}`,
    isDefault && erasure !== "off" && h("span", { class: "dim small" }, " (default)"));
}

/**
 * All partitions as one bar, in the order in which they are converted.
 * @param {Conversion} conversion
 */
export function conversionPicture({ sentence, partitions_done: done, partitions_in_step: inStep, partitions_total: total, stuck }) {
  const stages = [
    { word: "done", from: 0, partitions: done, colour: "kelp" },
    { word: "in this step", from: done, partitions: inStep, colour: stuck ? "amber" : "water" },
    { word: "waiting", from: done + inStep, partitions: total - done - inStep, colour: "line" },
  ];
  const bar = s("svg", { width: "100%", height: 20, "aria-hidden": "true" }, stages.map(({ from, partitions, colour }) =>
    s("rect", { x: `${100 * from / total}%`, width: `${100 * partitions / total}%`, height: 20, fill: `var(--${colour})` })));
  const legend = stages.map(({ word, partitions, colour }) => h("span", { class: "state" },
    s("svg", { class: "sign", viewBox: "0 0 1 1", "aria-hidden": "true" }, s("rect", { width: 1, height: 1, fill: `var(--${colour})` })),
    `${count(partitions)} ${word}`));
  return h("div", { class: "stack", role: "group", "aria-label": "Conversion" }, h("h2", {}, sentence), bar,
    h("div", { class: "row" }, h("span", { class: "dim" }, "Partitions:"), legend), stuck && h("p", {}, stuck.replaceAll("`", "")));
}
