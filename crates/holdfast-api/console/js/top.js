// @ts-check
// The live load by bucket, access key, operation or object, as `holdfast top` shows it.

import { get } from "./api.js";
import { h, put, skeleton, table } from "./dom.js";
import { bytes, ms, rate } from "./format.js";
import { go } from "./router.js";

/** The nodes measure in windows of this length. */
const REFRESH_MS = 2000;
const ROWS_MAX = 10;

/**
 * @typedef {{ name: string, label: string | null, requests_per_s: number, refused_per_s: number, failed_per_s: number,
 *   bytes_in_per_s: number, bytes_out_per_s: number, mean_ms: number | null, max_ms: number | null }} Rates
 * @typedef {"buckets" | "keys" | "operations" | "objects"} List
 * @typedef {Record<List, Rates[]> & { total: Rates, gateway: boolean, silent: { name: string }[] }} Top
 */

/** @type {[List, string][]} */
const LISTS = [["buckets", "Bucket"], ["keys", "Access key"], ["operations", "Operation"], ["objects", "Object"]];

/**
 * Calls `act` now, and then at each interval while the tab is visible. A call never overlaps the one before.
 * @param {() => Promise<void>} act
 * @param {number} intervalMs
 * @param {AbortSignal} signal
 */
export async function poll(act, intervalMs, signal) {
  while (!signal.aborted) {
    const pause = new Promise((resolve) => setTimeout(resolve, intervalMs));
    await act();
    await pause;
    while (document.hidden && !signal.aborted) {
      await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
    }
  }
}

/**
 * A sheet that refreshes itself until the signal ends it.
 * @param {URLSearchParams} query
 * @param {AbortSignal} signal
 */
export function topSheet(query, signal) {
  let [list, title] = LISTS.find(([name]) => name === query.get("by")) ?? LISTS[0];
  /** @type {Top | null} */
  let top = null;
  let isPaused = false;
  const rows = h("div", {}, skeleton(3));
  const note = h("p", { class: "dim small" });
  const draw = () => {
    choices.forEach((choice, index) => choice.setAttribute("aria-pressed", String(LISTS[index][0] === list)));
    if (!top) return;
    put(rows, top[list].length ? ratesTable(title, top[list]) : h("p", { class: "dim" }, "No requests at the moment."));
    note.textContent = summary(top);
  };
  /** @type {HTMLElement[]} */
  const choices = LISTS.map((chosen) => h("button", {
    type: "button",
    on: {
      click: () => {
        [list, title] = chosen;
        go(`/console/?by=${list}`, { replace: true, quiet: true });
        draw();
      },
    },
  }, chosen[1]));
  const pause = h("button", {
    type: "button",
    class: "plain",
    on: {
      click: () => {
        isPaused = !isPaused;
        pause.textContent = isPaused ? "Resume" : "Pause";
      },
    },
  }, "Pause");
  draw();
  poll(async () => {
    if (isPaused) return;
    try {
      const answer = await get("/v1/top", {}, signal);
      // A new table would take the focus from the keyboard's user.
      if (isPaused || rows.querySelector(":focus-visible")) return;
      top = answer;
      draw();
    } catch (problem) {
      top = null;
      put(rows);
      note.textContent = `The load is unknown: ${/** @type {Error} */ (problem).message}. Trying again.`;
    }
  }, REFRESH_MS, signal);
  return h("section", { class: "sheet", "aria-label": "Load now" },
    h("div", { class: "row" }, h("h2", {}, "Load now"), pause, h("div", { class: "group push", role: "group", "aria-label": "Load by" }, choices)),
    rows, note);
}

/** @param {Top} top */
function summary({ total, gateway, silent }) {
  return [
    `In all ${rate(total.requests_per_s)} requests/s, ${bytes(total.bytes_in_per_s)}/s in and ${bytes(total.bytes_out_per_s)}/s out.`,
    gateway ? "Only the requests of this gateway." : "Requests to gateways are not included.",
    silent.length ? `No answer from ${silent.map(({ name }) => name).join(", ")}.` : "",
  ].join(" ");
}

/**
 * @param {string} title
 * @param {Rates[]} loads
 */
function ratesTable(title, loads) {
  const columns = [[title], ["Requests/s", "num"], ["Refused/s", "num optional"], ["Failed/s", "num"], ["In/s", "num optional"], ["Out/s", "num optional"],
    ["Mean", "num optional"], ["Slowest", "num optional"]];
  return table(`Load by ${title.toLowerCase()}`, columns, loads.slice(0, ROWS_MAX).map((load) => [
    [h("bdi", {}, load.name), load.label && h("span", { class: "dim" }, ` ${load.label}`)],
    rate(load.requests_per_s), rate(load.refused_per_s), h("span", { class: load.failed_per_s ? "failed" : null }, rate(load.failed_per_s)),
    bytes(load.bytes_in_per_s), bytes(load.bytes_out_per_s), ms(load.mean_ms), ms(load.max_ms),
  ]));
}
