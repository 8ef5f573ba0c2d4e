// @ts-check
// Shows the progress of each import, and pauses or resumes it. The command line begins and finishes imports, because
// it also copies settings and keys, and asks before anything stays behind.

import { get, send } from "../api.js";
import { command, empty, facts, h, put, state } from "../dom.js";
import { ago, bytes, count, counted, span } from "../format.js";
import { problemSheet, sayProblem } from "../notice.js";
import { paths } from "../router.js";
import { button } from "../versions.js";

/**
 * @typedef {{ bucket: string, remote: string, source_bucket: string, stage: string, node: string | null,
 *   updated: string | null, versions_done: number, bytes_done: number, versions_total: number | null,
 *   bytes_total: number | null, versions_copied: number, bytes_copied: number, bytes_per_second: number,
 *   seconds_left: number | null, failure: string | null, deletions_held: number, problem_count: number,
 *   problems: { key: string, reason: string }[], left_out_count: number, conflict_count: number,
 *   conflicts: string[] }} Import
 */

const POLL_MS = 2000;

/**
 * The symbol, the name and the explanation of each stage.
 * @type {Record<string, [string, string, string]>}
 */
const STAGES = {
  paused: ["away", "Paused", "The import waits until you resume it."],
  copying: ["good", "Copying", "The first pass is under way."],
  following: ["good", "Following the source", "The first pass has ended. Further passes copy what changes at the source."],
  verifying: ["good", "Verifying", "Everything is compared with the source once more."],
  verified: ["good", "Verified", "The comparison with the source has ended."],
  still_changing: ["watch", "The source still changes", "Move the clients that still write there, and finish again."],
  finished: ["good", "Finished", "The bucket no longer depends on its source."],
};

/** @type {(title: string, ...content: unknown[]) => HTMLElement} */
const warning = (title, ...content) => h("div", { class: "attention break" }, h("strong", {}, title), content);

/** @type {(items: unknown[], total: number) => unknown} */
const firstOf = (items, total) => h("ul", {}, items.map((item) => h("li", {}, item)),
  total > items.length && h("li", {}, `And ${count(total - items.length)} more. The node's log names all.`));

/** @type {(one: Import) => unknown[]} */
function warnings(one) {
  const finish = `holdfast import finish --bucket ${one.bucket}`;
  return [
    one.failure && h("div", { class: "problem break" }, h("strong", {}, "The import makes no progress, and keeps retrying."), one.failure),
    one.deletions_held > 0 && warning(`The source no longer has ${counted(one.deletions_held, "version")}, which is half of the bucket or more.`,
      "They stay here. If they were deleted on purpose, finish with ", h("code", {}, "--allow-deletions"), "."),
    one.problem_count > 0 && warning(`${counted(one.problem_count, "key")} cannot be copied.`,
      firstOf(one.problems.map(({ key, reason }) => [h("code", {}, key), `: ${reason}`]), one.problem_count),
      "Remove the cause, or finish with ", h("code", {}, `--leave-out ${one.bucket}/KEY`), "."),
    one.conflict_count > 0 && warning(`${counted(one.conflict_count, "key")} changed at the source after a client wrote here.`,
      firstOf(one.conflicts.map((key) => h("code", {}, key)), one.conflict_count), "What the client wrote here stays."),
    one.stage !== "finished" && [h("p", {}, "When all clients have moved here, finish the import:"), command(finish)],
  ];
}

/** @type {(one: Import) => unknown[]} */
function progress(one) {
  if (one.stage === "finished") return [];
  const { versions_done: done, versions_total: total } = one;
  const isRunning = one.stage !== "paused" && !one.failure;
  // Later passes of a following import only look for changes, so their position would read as a step back.
  const hasBar = one.stage !== "following" && total !== null;
  return [
    hasBar && h("progress", { max: Math.max(total, 1), value: total ? done : 1, "aria-label": `Progress of ${one.bucket}` }),
    facts([
      ["Progress", one.stage === "following" ? null
        : total === null ? `${counted(done, "version")}; the source is not counted yet`
        : `${count(done)} of about ${counted(total, "version")}, ${bytes(one.bytes_done)} of ${bytes(one.bytes_total)}`],
      ["Copied", `${counted(one.versions_copied, "version")}, ${bytes(one.bytes_copied)}`],
      ["Rate", isRunning && one.bytes_per_second > 0 ? `${bytes(one.bytes_per_second)}/s` : null],
      ["Time left", isRunning && hasBar && one.seconds_left ? `about ${span(one.seconds_left)}` : null],
      ["Left out", one.left_out_count ? counted(one.left_out_count, "key") : null],
      ["Runs on", one.node && [h("a", { href: paths.node(one.node) }, one.node), one.updated && `, reported ${ago(one.updated)}`]],
    ]),
  ];
}

/**
 * The section of one bucket. It is updated in place, so that a poll takes neither the focus nor a selection.
 * @type {(bucket: string, changed: () => Promise<void>) => { element: HTMLElement, update: (one: Import) => void }}
 */
function section(bucket, changed) {
  const [stage, lead, figures, notes] = [h("span"), h("p", { class: "dim break" }), h("div", { class: "stack" }), h("div", { class: "stack" })];
  let isPaused = false;
  const toggle = button("", () => send("PATCH", `/v1/imports/${encodeURIComponent(bucket)}`, { paused: !isPaused }).then(changed, sayProblem), "push");
  const element = h("section", { class: "sheet import", "aria-label": bucket },
    h("div", { class: "row" }, h("h2", { class: "break" }, h("a", { href: paths.bucket(bucket) }, bucket)), stage, toggle), lead, figures, notes);
  /** @type {(one: Import) => void} */
  const update = (one) => {
    const [level, name, explanation] = STAGES[one.stage] ?? ["away", one.stage, ""];
    isPaused = one.stage === "paused";
    toggle.textContent = isPaused ? "Resume" : "Pause";
    toggle.hidden = one.stage === "finished";
    put(stage, one.failure ? state("watch", "Stalled") : state(level, name));
    putIfChanged(lead, one.remote && `From ${one.remote}:${one.source_bucket}. `, explanation);
    if (!figures.contains(document.activeElement)) put(figures, progress(one));
    putIfChanged(notes, warnings(one));
  };
  return { element, update };
}

/** @type {(place: HTMLElement, ...content: unknown[]) => void} */
function putIfChanged(place, ...content) {
  const fresh = h("div", {}, content);
  if (fresh.textContent !== place.textContent) put(place, [...fresh.childNodes]);
}

/** @type {(main: HTMLElement, route: { signal: AbortSignal }) => Promise<void>} */
export async function show(main, { signal }) {
  const [failed, list] = [h("div", { class: "stack" }), h("div")];
  const none = h("div", { class: "sheet" }, empty("No bucket is being imported. To move in from MinIO or another S3 store, name that store and preview the import:",
    command("holdfast remote set old MINIO_URL --access-key admin --secret-key-file secret"),
    command("holdfast import old --dry-run")));
  /** @type {Map<string, ReturnType<typeof section>>} */
  let sections = new Map();

  async function load() {
    /** @type {{ imports: Import[] }} */
    const { imports } = await get("/v1/imports", {}, signal);
    sections = new Map(imports.map(({ bucket }) => [bucket, sections.get(bucket) ?? section(bucket, refresh)]));
    for (const one of imports) sections.get(one.bucket)?.update(one);
    const elements = imports.length ? [...sections.values()].map(({ element }) => element) : [none];
    if (elements.length !== list.children.length || elements.some((element, at) => element !== list.children[at])) put(list, elements);
  }

  async function refresh() {
    try {
      await load();
      put(failed);
    } catch (problem) {
      if (!signal.aborted) putIfChanged(failed, problemSheet(problem));
    }
  }

  async function poll() {
    if (signal.aborted) return;
    if (!document.hidden) await refresh();
    setTimeout(poll, POLL_MS);
  }

  put(main, h("div", { class: "head" }, h("h1", {}, "Imports")), failed, list);
  await load();
  setTimeout(poll, POLL_MS);
}
