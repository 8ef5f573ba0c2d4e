// @ts-check
// A table that stays usable with tens of thousands of items: it draws only the first rows that match a filter.

import { empty, h, put, table } from "./dom.js";
import { fields, text } from "./form.js";
import { count } from "./format.js";
import { go, route } from "./router.js";

const ROWS_MAX = 100;
/** A shorter list fits the screen, and gets no filter. */
const FILTER_ABOVE = 10;

/**
 * @template T
 * @typedef {object} Listing
 * @property {string} caption
 * @property {unknown[][]} columns
 * @property {(item: T) => unknown[]} row
 * @property {(item: T) => string} words The text in which the filter finds any part.
 * @property {(item: T) => string[]} terms References such as `group:dev`. They match only as a whole, so that this one does not find `devops`.
 * @property {string} [hint] An example of a filter.
 * @property {boolean} [isLinkable] The filter is kept in the address. A page can have only one such table.
 */

/** @type {<T>(listing: Listing<T>) => { node: HTMLElement, show: (items: T[]) => void }} */
export function filteredTable({ caption, columns, row, words, terms, hint, isLinkable }) {
  const filter = text("Filter", { type: "search", hint, value: isLinkable && route().query.get("filter") });
  const [controls, rows, summary] = [fields(filter), h("div"), h("p", { class: "dim", role: "status" })];
  /** @type {Parameters<typeof row>[0][]} */
  let all = [];
  function draw() {
    const wanted = filter.value().split(/\s+/).filter(Boolean);
    const found = all.filter((item) => wanted.every((part) => words(item).toLowerCase().includes(part.toLowerCase()) || terms(item).includes(part)));
    put(rows, found.length ? table(caption, columns, found.slice(0, ROWS_MAX).map(row)) : empty("Nothing matches the filter."));
    put(summary, found.length > ROWS_MAX ? `The first ${ROWS_MAX} of ${count(found.length)} are shown. Filter to find the others.`
      : wanted.length > 0 && `The filter shows ${count(found.length)} of ${count(all.length)}.`);
  }
  filter.input.addEventListener("input", () => {
    if (isLinkable) go(location.pathname + (filter.value() && `?${new URLSearchParams({ filter: filter.value() })}`), { replace: true, quiet: true });
    draw();
  });
  return {
    node: h("div", { class: "filtered" }, controls, summary, rows),
    show(items) {
      all = items;
      controls.hidden = items.length <= FILTER_ABOVE && !filter.value();
      draw();
    },
  };
}
