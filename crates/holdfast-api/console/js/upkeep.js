// @ts-check
// What an operator starts on the node that serves the console: a repair, with its progress, and freeing deleted space.

import { get, send } from "./api.js";
import { h, put, state } from "./dom.js";
import { button, feedback } from "./form.js";
import { bytes, counted, span, when } from "./format.js";
import { memberNoun } from "./live.js";
import { problemSheet, say } from "./notice.js";

/**
 * @typedef {{ running: boolean, percent: number, ended: string | null, damaged: number, left_out: unknown[],
 *   healed: { records: number, chunks: number }, unhealed: { count: number }, objects: { lost: number, unchecked: number } | null }} Repair
 */

const POLL_MS = 1000;

/** @type {(repair: Repair | null, degraded: unknown[]) => unknown} */
function repairInWords(repair, degraded) {
  if (!repair) return h("p", { class: "dim" }, `A repair reads all data on this ${memberNoun()}, compares it with the other copies, and mends what is damaged or missing.`);
  if (repair.running) return [h("p", {}, `Repairing: ${Math.floor(repair.percent)} %`), h("progress", { max: 100, value: repair.percent, "aria-label": "Progress of the repair" })];
  const { healed, unhealed, objects, left_out: leftOut } = repair;
  const mended = healed.records + healed.chunks;
  const faults = [
    unhealed.count > 0 && state("alarm", `${counted(unhealed.count, "copy", "copies")} could not be mended.`),
    objects?.lost ? state("alarm", `${counted(objects.lost, "object is", "objects are")} lost.`) : false,
    objects?.unchecked ? state("watch", `${counted(objects.unchecked, "object")} could not be checked.`) : false,
    degraded.length > 0 && state("watch", `A copy or fragment is still missing for at least ${counted(degraded.length, "object")}.`),
    leftOut.length > 0 && state("watch", `${counted(leftOut.length, memberNoun())} could not be compared.`),
  ].filter(Boolean);
  const outcome = mended ? `It mended ${counted(mended, "copy", "copies")}.` : !faults.length && !repair.damaged && "Nothing was damaged.";
  return [h("p", {}, `The repair ended ${when(repair.ended)}. `, outcome), faults.map((fault) => h("p", {}, fault))];
}

/** @type {(name: string, signal: AbortSignal) => HTMLElement} */
export function upkeepSheet(name, signal) {
  const [progress, told] = [h("div", { class: "stack" }), feedback()];
  let timer = 0;
  async function poll() {
    try {
      const { repair, degraded_keys: degraded = [] } = await get("/v1/repair", {}, signal);
      put(progress, repairInWords(repair, degraded));
      clearTimeout(timer);
      if (repair?.running) timer = setTimeout(poll, POLL_MS);
    } catch (problem) {
      if (!signal.aborted) put(progress, problemSheet(problem, poll));
    }
  }
  const repair = async () => {
    const { joined } = await send("POST", "/v1/repair");
    say(joined ? "A repair is already running." : `${name} started a repair.`);
    await poll();
  };
  const free = () => ({
    question: `Free the space of deleted objects on ${name} now?`, word: name, button: "Free it",
    detail: "It would return by itself later. Running downloads of deleted or overwritten objects may break.",
    act: async () => {
      const begun = await send("POST", "/v1/free-space");
      const held = begun.held_bytes ? ` Another ${bytes(begun.held_bytes)} wait for a member that is or was down.` : "";
      say(`${name} frees up to ${bytes(begun.bytes - (begun.held_bytes ?? 0))} in about ${span(begun.wait_s)}.${held}`);
    },
  });
  poll();
  return h("section", { class: "sheet", "aria-label": "Upkeep" }, h("h2", {}, "Upkeep"), progress,
    h("div", { class: "row" }, button("Start repair", () => told.run(repair)), button("Free deleted space…", () => told.run(free))), told.node);
}
