// @ts-check
// The first page: how safe the data are, how much is stored, and what the load is and was.

import { get } from "../api.js";
import { dayChart, storedChart, sums } from "../charts.js";
import { empty, h, meter, put, skeleton, table, withCode } from "../dom.js";
import { bytes, clock, count, counted } from "../format.js";
import { openHelp } from "../help.js";
import { byName, hostsSheet, viewOfDisks } from "../hosts.js";
import { live, on } from "../live.js";
import { problemSheet } from "../notice.js";
import { patch } from "../patch.js";
import { paths } from "../router.js";
import { poll, topSheet } from "../top.js";
import { SOON_DAYS, roomLevel, vitals } from "../vitals.js";

/** Each refresh counts all buckets in the whole cluster. */
const REFRESH_MS = 30_000;
const LAG_REFRESH_MS = 10_000;
/** Steps are five minutes long. Bars of one step would be thinner than a pixel on a phone. */
const STEPS_PER_BAR = 3;
const STEPS_PER_HOUR = 12;
const BUCKETS_SHOWN = 5;

/**
 * @typedef {"requests" | "refused" | "failed" | "bytes_in" | "bytes_out"} Figure
 * @typedef {Record<Figure, number[]> & { begins: string, step_ms: number }} LastDay
 * @typedef {object} Overview
 * @property {{ bytes: number, objects: number, buckets: number, buckets_uncounted: number }} stored
 * @property {{ bytes: number, message: string, limited_by: { name: string }[] } | null} room
 * @property {{ bytes_per_day: number | null, days_left: number | null, message: string }} forecast
 * @property {{ name: string, bytes: number, objects: number }[]} largest
 * @property {(Record<Figure, number> & { name: string })[]} busiest
 * @property {LastDay | null} last_day
 * @property {{ at: string, bytes: number }[]} stored_history
 * @property {string[]} warnings
 */

/**
 * @param {HTMLElement} main
 * @param {{ query: URLSearchParams, session: { manages_keys: boolean, region: string }, signal: AbortSignal }} here
 */
export function show(main, { query, session, signal }) {
  const [figures, trouble, hosts, upper, lower] = [h("div"), h("div"), h("div"), h("div", { class: "overview" }, skeleton()), h("div")];
  const [version, help] = [h("div", { class: "push dim" }), h("button", { type: "button", on: { click: () => openHelp(session) } }, "Help")];
  put(main, h("div", { class: "head" }, h("h1", {}, "Overview"), version, help),
    h("div", { class: "overview" }, figures, hosts, trouble, upper, topSheet(query, signal), lower));
  /** @type {{ overview?: Overview | null, replication?: import("../vitals.js").Replication | null }} */
  const answers = {};
  const showState = () => {
    patch(version, h("span", {}, versions(live.view)));
    patch(figures, vitals(live.view, answers.overview, answers.replication));
    const view = viewOfDisks();
    if (view) patch(hosts, hostsSheet(view));
  };
  on("view", showState, signal);
  showState();
  const readLag = async () => {
    answers.replication = session.manages_keys ? await get("/v1/replication", {}, signal).catch(() => null) : null;
    showState();
  };
  poll(readLag, LAG_REFRESH_MS, signal);
  const refresh = async () => {
    try {
      /** @type {Overview} */
      const overview = await get("/v1/overview", {}, signal);
      answers.overview = overview;
      put(trouble, overview.warnings.length > 0 && h("div", { class: "attention" }, overview.warnings.map((text) => h("p", {}, withCode(text)))));
      // New elements would take the focus from the keyboard's user.
      if (!upper.querySelector(":focus-visible")) {
        put(upper, space(overview), overview.last_day && graphs(overview.last_day), h("div", { class: "two" }, largest(overview), busiest(overview)));
      }
      if (!lower.querySelector("[open], :focus-visible")) put(lower, overview.last_day && hours(overview.last_day));
    } catch (problem) {
      if (signal.aborted) return;
      upper.querySelector(".skeleton")?.remove();
      answers.overview = null;
      put(trouble, problemSheet(problem, refresh));
    }
    showState();
  };
  poll(refresh, REFRESH_MS, signal);
}

/**
 * During an upgrade the members run several releases.
 * @param {{ members: { up: boolean, version?: string | null }[] } | null} view
 */
function versions(view) {
  const running = new Set(view?.members.flatMap(({ up, version }) => (up && version ? [version] : [])));
  return running.size > 0 && `Holdfast ${[...running].sort(byName).join(" and ")}`;
}

/**
 * @param {string} title
 * @param {...unknown} content
 */
const sheet = (title, ...content) => h("section", { class: "sheet", "aria-label": title }, h("h2", {}, title), content);

/** @param {Overview} overview */
function space(overview) {
  const { stored, room, forecast, stored_history: history } = overview;
  /** @type {(term: string, value: string, detail: string, isSoon?: boolean) => HTMLElement} */
  const headline = (term, value, detail, isSoon) =>
    h("div", {}, h("dt", {}, term), h("dd", { class: isSoon ? "value soon" : "value" }, value), h("dd", { class: "dim small" }, detail));
  const isFull = room?.bytes === 0;
  const now = stored.buckets_uncounted ? [] : [{ at: new Date().toISOString(), bytes: stored.bytes }];
  return h("section", { class: "sheet", "aria-label": "Space" },
    h("dl", { class: "headlines" },
      headline("Stored", `${stored.buckets_uncounted ? "at least " : ""}${bytes(stored.bytes)}`,
        `${counted(stored.objects, "object")} in ${counted(stored.buckets, "bucket")}.`),
      headline(isFull ? "Forecast" : "Full in", isFull ? "Full now" : timeLeft(forecast), forecast.message, isFull || (forecast.days_left ?? Infinity) < SOON_DAYS)),
    room && [meter(isFull ? 1 : stored.bytes / (stored.bytes + room.bytes), roomLevel(overview)),
      h("p", { class: "dim small" }, `Room for ${bytes(room.bytes)} more. `, withCode(room.message))],
    history.length > 1 && storedChart([...history, ...now]));
}

/** @param {Overview["forecast"]} forecast */
function timeLeft({ days_left: days, bytes_per_day: growth }) {
  if (days === null) return growth === null || growth > 0 ? "Not known yet" : "Not growing";
  if (days < 1) return "Less than a day";
  if (days < 90) return counted(Math.round(days), "day");
  if (days < 730) return counted(Math.round(days / 30.4), "month");
  return days < 3650 ? counted(Math.round(days / 365), "year") : "Over 10 years";
}

/**
 * The time of day at which a step begins, without seconds.
 * @param {LastDay} day
 * @param {number} step
 */
const timeOf = (day, step) => clock(Date.parse(day.begins) + step * day.step_ms).slice(0, 5);

/** @param {LastDay} day */
function graphs(day) {
  /** @type {(name: string, colour: import("../charts.js").Series["colour"], figure: Figure) => import("../charts.js").Series} */
  const series = (name, colour, figure) => ({ name, colour, values: sums(day[figure], STEPS_PER_BAR) });
  /** @param {number} bar */
  const begin = (bar) => timeOf(day, bar * STEPS_PER_BAR);
  return h("div", { class: "three" },
    sheet("Requests", dayChart([series("requests", "kelp", "requests")], count, begin)),
    sheet("Errors", dayChart([series("failed (5xx)", "red", "failed"), series("refused (4xx)", "amber", "refused")], count, begin)),
    sheet("Transfer", dayChart([series("in", "kelp", "bytes_in"), series("out", "water", "bytes_out")], bytes, begin)));
}

/** @param {LastDay} day */
function hours(day) {
  const [requests, refused, failed, bytesIn, bytesOut] =
    [day.requests, day.refused, day.failed, day.bytes_in, day.bytes_out].map((values) => sums(values, STEPS_PER_HOUR));
  const rows = requests.map((_, hour) =>
    [timeOf(day, hour * STEPS_PER_HOUR), count(requests[hour]), count(refused[hour]), count(failed[hour]), bytes(bytesIn[hour]), bytes(bytesOut[hour])]);
  const columns = [["Hour from"], ["Requests", "num"], ["Refused", "num"], ["Failed", "num"], ["In", "num"], ["Out", "num"]];
  return h("details", { class: "sheet" }, h("summary", {}, "The graphs as a table"), table("The last 24 hours", columns, rows.reverse()));
}

/** @param {string} name */
const bucketLink = (name) => h("a", { href: paths.bucket(name) }, name);

/** @param {Overview} overview */
function largest({ largest: buckets, stored }) {
  const rows = buckets.slice(0, BUCKETS_SHOWN).map((bucket) =>
    [bucketLink(bucket.name), meter(bucket.bytes / Math.max(1, stored.bytes)), bytes(bucket.bytes), count(bucket.objects)]);
  const none = stored.buckets ? empty("No bucket could be counted.") : empty("There is no bucket yet.", h("a", { class: "button", href: "/console/buckets" }, "Create one"));
  return sheet("Largest buckets",
    rows.length ? table("Buckets by size", [["Bucket"], ["Share", "share optional"], ["Size", "num"], ["Objects", "num"]], rows) : none);
}

/** @param {Overview} overview */
function busiest({ busiest: buckets, last_day: day }) {
  const rows = buckets.slice(0, BUCKETS_SHOWN).map((bucket) =>
    [bucketLink(bucket.name), count(bucket.requests), count(bucket.refused + bucket.failed), bytes(bucket.bytes_in), bytes(bucket.bytes_out)]);
  const columns = [["Bucket"], ["Requests", "num"], ["Errors", "num"], ["In", "num optional"], ["Out", "num optional"]];
  return sheet("Busiest buckets of the last day",
    rows.length ? table("Buckets by load", columns, rows) : empty(day ? "No bucket has had a request." : "The history cannot be read."));
}
