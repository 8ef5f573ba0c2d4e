// @ts-check
// The graphs of the overview, in plain SVG. Each has a caption with its figures, so none must be seen to be understood.

import { h, s } from "./dom.js";
import { bytes, when } from "./format.js";

const HEIGHT = 100;
/** A bar is at least this high, so that one error among a million requests still shows. */
const BAR_HEIGHT_MIN = 2;
/** The part of its column that a bar fills. */
const BAR_WIDTH = 0.8;

/**
 * @typedef {{ name: string, colour: "kelp" | "water" | "amber" | "red", values: number[] }} Series
 */

/** @param {number[]} values */
export const sum = (values) => values.reduce((all, value) => all + value, 0);

/**
 * The sums of each `size` values.
 * @param {number[]} values
 * @param {number} size
 */
export const sums = (values, size) =>
  Array.from({ length: Math.ceil(values.length / size) }, (_, index) => sum(values.slice(index * size, (index + 1) * size)));

/** @param {...(string | Node)} labels */
const axis = (...labels) => h("div", { class: "axis", "aria-hidden": "true" }, labels.map((label) => h("span", {}, label)));

/**
 * Stacked bars over the last day.
 * @param {Series[]} series The lowest comes first.
 * @param {(value: number) => string} format
 * @param {(bar: number) => string} timeOf When a bar begins.
 */
export function dayChart(series, format, timeOf) {
  const totals = series[0].values.map((_, bar) => sum(series.map(({ values }) => values[bar])));
  const top = Math.max(...totals);
  const period = `${(24 * 60) / totals.length} min`;
  const tops = totals.map(() => HEIGHT);
  const bars = series.map(({ colour, values }) => s("path", {
    class: colour,
    d: values.map((value, bar) => {
      if (!value) return "";
      const height = Math.max(BAR_HEIGHT_MIN, (value / top) * (HEIGHT - BAR_HEIGHT_MIN));
      tops[bar] -= height;
      return `M${bar} ${tops[bar].toFixed(1)}h${BAR_WIDTH}v${height.toFixed(1)}h-${BAR_WIDTH}z`;
    }).join(""),
  }));
  const columns = totals.map((total, bar) => total > 0 && s("rect", { class: "column", x: bar, width: 1, height: HEIGHT },
    s("title", {}, `${timeOf(bar)}: ${series.map(({ name, values }) => `${format(values[bar])} ${name}`).join(", ")}`)));
  const peak = top ? `At most ${format(top)} in ${period}, from ${timeOf(totals.indexOf(top))}.` : "None in the last 24 hours.";
  return h("figure", { class: "chart" },
    axis(top ? `${format(top)} in ${period}` : "none"),
    s("svg", { viewBox: `0 0 ${totals.length} ${HEIGHT}`, preserveAspectRatio: "none", role: "img", "aria-label": peak }, bars, columns),
    axis("24 h ago", "12 h ago", "now"),
    h("figcaption", { class: "legend" }, series.map(({ name, colour, values }) =>
      h("span", {}, h("span", { class: `swatch ${colour}` }), h("b", {}, format(sum(values))), ` ${name}`))));
}

/**
 * The stored bytes over time.
 * @param {{ at: string, bytes: number }[]} samples At least two, the oldest first.
 */
export function storedChart(samples) {
  const times = samples.map(({ at }) => Date.parse(at));
  const length = Math.max(1, times[times.length - 1] - times[0]);
  const top = Math.max(1, ...samples.map((sample) => sample.bytes));
  const points = samples.map((sample, index) =>
    `${(((times[index] - times[0]) / length) * 1000).toFixed(1)} ${(HEIGHT - (sample.bytes / top) * (HEIGHT - 4)).toFixed(1)}`);
  const [first, last] = [samples[0], samples[samples.length - 1]];
  const label = `Stored: ${bytes(first.bytes)} on ${when(first.at)}, and ${bytes(last.bytes)} now.`;
  return h("figure", { class: "chart flat" },
    s("svg", { viewBox: `0 0 1000 ${HEIGHT}`, preserveAspectRatio: "none", role: "img", "aria-label": label },
      s("path", { class: "area", d: `M0 ${HEIGHT}L${points.join("L")}V${HEIGHT}z` }),
      s("path", { class: "line", d: `M${points.join("L")}` })),
    axis(`${bytes(first.bytes)} on ${when(first.at).split(",")[0]}`, `${bytes(last.bytes)} now`));
}
