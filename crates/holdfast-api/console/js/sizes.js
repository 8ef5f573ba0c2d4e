// @ts-check
// Limits as people write them, and their use. A quota that was set as 2 TB is shown as 2 TB, and not as 1.8 TiB.

import { h, meter } from "./dom.js";
import { bytes, count, counted } from "./format.js";

/**
 * The units of the command line, largest first.
 * @type {[string, number][]}
 */
const UNITS = [["PiB", 2 ** 50], ["PB", 1e15], ["TiB", 2 ** 40], ["TB", 1e12], ["GiB", 2 ** 30], ["GB", 1e9], ["MiB", 2 ** 20], ["MB", 1e6],
  ["KiB", 2 ** 10], ["KB", 1e3], ["B", 1]];

/**
 * Reads a size as the command line does, or returns undefined. Only a bare number differs: nobody means bytes by "10" in a form.
 * @type {(text: string) => number | undefined}
 */
export function parseSize(text) {
  const [, whole, fraction, unit] = /^\s*(?=\.?\d)(\d*)\.?(\d*)\s*([a-z]+)\s*$/i.exec(text) ?? [];
  const factor = UNITS.find(([name]) => [unit, `${unit}b`].some((written) => written?.toLowerCase() === name.toLowerCase()))?.[1];
  const maySeparateThousands = /^[1-9]\d{0,2}$/.test(whole) && fraction.length === 3;
  if (!factor || maySeparateThousands || (factor === 1 && Number(fraction) > 0)) return undefined;
  const size = Number(BigInt(whole + fraction) * BigInt(factor) / 10n ** BigInt(fraction.length));
  return size < 2 ** 63 ? size : undefined;
}

/**
 * The size in the largest unit that divides it, so that saving a form again changes nothing.
 * @type {(size: number) => string}
 */
export function exactSize(size) {
  const [unit, factor] = UNITS.find(([, factor]) => size > 0 && size % factor === 0) ?? ["B", 1];
  return `${size / factor} ${unit}`;
}

/** @type {(size: number) => string} */
const limitSize = (size) => (parseInt(exactSize(size)) < 10_000 ? exactSize(size) : bytes(size));

/** @type {(used: number, limit: number, text: string) => HTMLElement} */
const gauge = (used, limit, text) => h("div", { class: used >= limit ? "gauge full" : "gauge" }, text, used >= limit && ": full", meter(limit ? used / limit : 1));

/** @type {(used: number | null, limit?: number | null) => HTMLElement | string} */
export const sizeUse = (used, limit) =>
  (used === null ? "cannot be counted now" : typeof limit === "number" ? gauge(used, limit, `${bytes(used)} of ${limitSize(limit)}`) : bytes(used));

/** @type {(used: number | null, limit?: number | null, noun?: string) => HTMLElement | string} */
export const countUse = (used, limit, noun) => {
  const amount = noun ? (/** @type {number} */ number) => counted(number, noun) : count;
  return used === null ? "cannot be counted now" : typeof limit === "number" ? gauge(used, limit, `${count(used)} of ${amount(limit)}`) : amount(used);
};
