// @ts-check
// Rewinds a folder to a time: shows the plan, asks, and carries out exactly the plan that was shown.
// Each step adds a version or a delete marker, so a rewind destroys nothing and can itself be rewound.

import { ask, at, get, send } from "../api.js";
import { variables } from "../credentials.js";
import { command, confirm, empty, field, h, put, table } from "../dom.js";
import { feedback } from "../form.js";
import { bytes, count, counted, when } from "../format.js";
import { problemSheet } from "../notice.js";
import { go, paths } from "../router.js";
import { quoted } from "../share.js";
import { button, formRow, pageHead, pagePath, readVersioning, restPath, timeInput } from "../versions.js";

/**
 * @import { Route } from "../versions.js"
 * @typedef {{ key: string, action: keyof typeof ACTIONS, version_id?: string, size: number, modified?: string }} Step
 * @typedef {{ keptSince?: string, unknown: number, warnings: string[] }} Gaps
 */

const ACTIONS = { restore: "restore the earlier version", undelete: "undelete", delete: "delete: it is newer" };
const ROWS_MAX = 100;
/** The browser holds the whole plan, and has to stay open until it is carried out. */
const STEPS_MAX = 100_000;
/** Browsers open at most six connections to a host, and the live stream takes one. */
const AT_ONCE = 4;

/** @type {(route: Route) => Promise<boolean>} */
const isEnabled = async ({ name, signal }) => (await readVersioning(name, signal)).versioning === "enabled";

/** @type {(bucket: string) => HTMLElement} */
const needsVersioning = (bucket) => empty("A rewind needs versioning to be enabled, so that it destroys nothing.",
  h("a", { href: pagePath(bucket, "versioning") }, "Open the bucket's versioning"));

/** @type {(route: Route, steps: Step[], place: HTMLElement) => Promise<void>} */
async function carryOut(route, steps, place) {
  const { name, query, signal } = route;
  // If versioning was suspended since the preview, a deletion could destroy an object.
  if (!await isEnabled(route)) return void put(place, needsVersioning(name));
  let [started, done, isStopped] = [0, 0, false];
  /** @type {{ key: string, problem: unknown }[]} */
  const failures = [];
  const [bar, status] = [h("progress", { max: steps.length, value: 0, "aria-label": "Progress of the rewind" }), h("p")];
  const stop = button("Stop", () => isStopped = stop.disabled = true);
  put(place, h("h2", {}, "Rewinding. Keep this page open."), bar, status, stop);
  stop.focus();
  await Promise.all(Array.from({ length: AT_ONCE }, async () => {
    while (started < steps.length && !isStopped && !signal.aborted) {
      const { key, action, version_id } = steps[started++];
      try {
        await (action === "delete" ? ask("DELETE", at(name, "objects", key)) : ask("POST", at(name, "restore", key), { query: { version_id } }));
        done += 1;
      } catch (problem) {
        failures.push({ key, problem });
      }
      bar.value = done + failures.length;
      status.textContent = `${count(bar.value)} of ${count(steps.length)}`;
    }
  }));
  const isComplete = done === steps.length;
  const result = h("h2", { tabindex: -1 }, isComplete ? `Rewound ${counted(done, "object")}.` : `Rewound only ${count(done)} of ${counted(steps.length, "object")}.`);
  put(place, result,
    failures.length > 0 && [h("p", { class: "break" }, `${count(failures.length)} failed. The first was ${failures[0].key}:`), problemSheet(failures[0].problem)],
    h("p", {}, "What the rewind replaced is still in each object's history."),
    h("div", { class: "row" }, h("a", { class: "button", href: paths.bucket(name, { prefix: query.get("prefix") }) }, "Show the objects"),
      !isComplete && h("a", { class: "button", href: location.href }, "Preview what is left")));
  result.focus();
}

/** @type {(route: Route, plan: Step[], gaps: Gaps, place: HTMLElement) => void} */
function showPlan(route, plan, { keptSince, unknown, warnings }, place) {
  const { name, query } = route;
  const time = when(query.get("to"));
  const causes = warnings.map((text) => `${text[0].toUpperCase()}${text.slice(1)}. `);
  if (keptSince) causes.push(`Lifecycle rules keep old versions only since ${when(keptSince)}. `);
  const warning = (causes.length > 0 || unknown > 0) && h("p", { role: "status" }, h("strong", {}, causes.join("")),
    `Versions of ${time} may be gone. Left unchanged for that reason: ${counted(unknown, "object")}. Choose a later time, or restore a backup.`);
  if (!plan.length) return void put(place, warning || empty(`Nothing has changed since ${time}.`));
  /** @type {(action: Step["action"]) => number} */
  const total = (action) => plan.filter((step) => step.action === action).length;
  const asked = h("div");
  const shown = plan.slice(0, ROWS_MAX).map((step) => ({ ...step, cell: h("span", {}, ACTIONS[step.action]) }));
  const keepsNewer = h("input", { type: "checkbox", on: { change: () => {
    put(asked);
    for (const { action, cell } of shown) if (action === "delete") put(cell, keepsNewer.checked ? "keep" : ACTIONS.delete);
  } } });
  const question = () => {
    const steps = plan.filter((step) => step.action !== "delete" || !keepsNewer.checked);
    const size = steps.reduce((sum, step) => sum + (step.action === "delete" ? 0 : step.size), 0);
    put(asked, steps.length === 0 ? h("p", { role: "status" }, "That leaves nothing to do.") : confirm({
      question: `Rewind ${counted(steps.length, "object")} of ${name} to ${time}?`, word: steps.length, button: `Rewind ${counted(steps.length, "object")}`,
      detail: `Nothing is destroyed. The restored versions are copies, and take ${bytes(size)}.`, refuse: "Cancel",
      act: () => carryOut(route, steps, place).catch((problem) => put(place, problemSheet(problem))),
    }));
  };
  put(place, h("h2", {}, `Since ${time}: ${count(total("restore"))} overwritten, ${count(total("undelete"))} deleted, ${count(total("delete"))} new`), warning,
    h("div", { class: "row" }, button("Rewind…", question, "main"), total("delete") > 0 && h("label", {}, keepsNewer, " Keep the new objects")), asked,
    table("What a rewind changes", [["Key"], ["Change"], ["Size", "num optional"], ["Written", "optional"]], shown.map((step) => [
      h("a", { href: pagePath(name, "history", { key: step.key }), class: "break" }, step.key), step.cell,
      step.action === "delete" ? "" : bytes(step.size), step.action === "delete" ? "" : when(step.modified)])),
    plan.length > ROWS_MAX && h("p", { class: "dim" }, `And ${count(plan.length - ROWS_MAX)} more.`));
}

/**
 * A time without a fraction includes the versions of its whole second, as the history shows them.
 * @type {(local: string) => string}
 */
const wholeSecond = (local) => new Date(local).toISOString().replace(".000Z", "Z");

/**
 * Offers an access key with which other programs read the folder as it was at the time in the input.
 * @type {(bucket: string, prefix: string, time: HTMLInputElement) => HTMLElement}
 */
function pastKeySheet(bucket, prefix, time) {
  const [shown, told] = [h("div", { class: "stack", "aria-live": "polite" }), feedback()];
  const create = async () => {
    if (!time.reportValidity()) return;
    const then = wholeSecond(time.value);
    const key = await send("POST", "/v1/keys", {
      name: `${bucket} at ${then}`, rights: ["read"], buckets: [bucket], prefix: prefix || undefined,
      boundary: JSON.stringify({ SeesThePast: { Bucket: bucket, Prefix: prefix, At: then } }),
    });
    put(shown, h("p", { class: "break" }, `This key reads ${bucket}/${prefix} as it was at ${when(then)}. `,
      key.expires && `It expires at ${when(key.expires)}. `, "Copy the secret now. It cannot be shown again."), variables(key));
  };
  return h("section", { class: "sheet", "aria-label": "A key that sees the past" }, h("h2", {}, "Or look at that time with any S3 client"),
    h("p", {}, "A key that sees the past shows these objects as they were at the time above. It only reads, and nothing is copied."),
    button("Create such a key", () => told.run(create)), told.node, shown);
}

/** @type {(main: HTMLElement, route: Route & { session: { manages_keys?: boolean, manages_own_keys?: boolean } }) => Promise<void>} */
export async function show(main, route) {
  const { name, query, session, signal } = route;
  const [prefix, to] = [query.get("prefix") ?? "", query.get("to")];
  const head = pageHead(name, prefix, "Rewind");
  if (!await isEnabled(route)) return void put(main, head, h("div", { class: "sheet" }, needsVersioning(name)));
  const time = timeInput(to ?? new Date(Date.now() - 3600_000).toISOString());
  const place = h("section", { class: "sheet", "aria-label": "Plan", hidden: !to });
  put(main, head, h("div", { class: "sheet" }, h("p", {}, "Makes these objects what they were at an earlier time. The preview changes nothing."),
    formRow(() => go(pagePath(name, "rewind", { prefix, to: wholeSecond(time.value) })),
      field("Back to (local time)", time), h("button", { class: "low" }, "Preview"))), place,
    (session.manages_keys || session.manages_own_keys) && pastKeySheet(name, prefix, time));
  if (!to) return;
  /** @type {Step[]} */
  const plan = [];
  let after = /** @type {string | null} */ (null);
  let examined = 0;
  /** @type {Gaps} */
  const gaps = { unknown: 0, warnings: [] };
  try {
    do {
      put(place, h("p", { role: "status" }, `${count(examined)} keys so far…`));
      /** @type {{ changes: Step[], unknown?: string[], kept_since?: string, warnings?: string[], examined: number, next: string | null }} */
      const page = await get(restPath(name, "rewind"), { to, prefix, after }, signal);
      plan.push(...page.changes);
      gaps.unknown += page.unknown?.length ?? 0;
      gaps.keptSince ??= page.kept_since;
      gaps.warnings.push(...page.warnings ?? []);
      examined += page.examined;
      after = page.next;
    } while (after && plan.length <= STEPS_MAX);
  } catch (problem) {
    return void put(place, problemSheet(problem));
  }
  if (!after) return showPlan(route, plan, gaps, place);
  put(place, empty(`More than ${count(STEPS_MAX)} objects have changed. Rewind a smaller folder, or run:`,
    command(`holdfast rewind ${quoted(`hf://${name}/${prefix}`)} --to ${quoted(to)}`)));
}
