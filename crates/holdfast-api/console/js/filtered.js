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
 * @property {(item: T) => string[]} terms What the filter searches: names, and references such as `group:staff`.
 * @property {string} [hint] An example of a filter.
 * @property {boolean} [isLinkable] The filter is kept in the address. A page can have only one such table.
 */

/**
 * A word with a colon must match a whole term, so that `group:dev` does not find the members of `devops`.
 * @type {(terms: string[], word: string) => boolean}
 */
const matches = (terms, word) =>
  (word.includes(":") ? terms.includes(word) : terms.some((term) => term.slice(term.indexOf(":") + 1).toLowerCase().includes(word.toLowerCase())));

/** @type {<T>(listing: Listing<T>) => { node: HTMLElement, show: (items: T[]) => void }} */
export function filteredTable({ caption, columns, row, terms, hint, isLinkable }) {
  const filter = text("Filter", { type: "search", hint, value: isLinkable && route().query.get("filter") });
  const [controls, rows, summary] = [fields(filter), h("div"), h("p", { class: "dim", role: "status" })];
  /** @type {Parameters<typeof row>[0][]} */
  let all = [];
  function draw() {
    const words = filter.value().split(/\s+/).filter(Boolean);
    const found = all.filter((item) => words.every((word) => matches(terms(item), word)));
    put(rows, found.length ? table(caption, columns, found.slice(0, ROWS_MAX).map(row)) : empty("Nothing matches the filter."));
    put(summary, found.length > ROWS_MAX ? `The first ${ROWS_MAX} of ${count(found.length)} are shown. Filter to find the others.`
      : words.length > 0 && `${count(found.length)} of ${count(all.length)} match.`);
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
