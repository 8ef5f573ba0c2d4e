// @ts-check
// Begins imports, shows their progress, and finishes them. Only objects come along: `holdfast import` also reads the
// source's settings and keys, which no route does.

import { get, send } from "../api.js";
import { command, empty, facts, h, put, state } from "../dom.js";
import { BUCKET_RULE, button, checkbox, choice, feedback, fields, form, lines, text } from "../form.js";
import { ago, bytes, count, counted, span } from "../format.js";
import { problemSheet, say } from "../notice.js";
import { paths } from "../router.js";
import { dueInWords } from "./rules.js";

/** @import { Question } from "../form.js" */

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
  still_changing: ["watch", "The source still changes", "Move the clients that still write there, and verify again."],
  finished: ["good", "Finished", "The bucket no longer depends on its source."],
};

/** @type {(title: string, ...content: unknown[]) => HTMLElement} */
const warning = (title, ...content) => h("div", { class: "attention break" }, h("strong", {}, title), content);

/** @type {(items: unknown[], total: number) => unknown} */
const firstOf = (items, total) => h("ul", {}, items.map((item) => h("li", {}, item)),
  total > items.length && h("li", {}, `And ${count(total - items.length)} more. The node's log names all.`));

/** @type {(one: Import) => unknown[]} */
function warnings(one) {
  return [
    one.failure && h("div", { class: "problem break" }, h("strong", {}, "The import makes no progress, and keeps retrying."), one.failure),
    one.deletions_held > 0 && warning(`The source no longer has ${counted(one.deletions_held, "version")}, which is half of the bucket or more.`,
      "They stay here. If they were deleted on purpose, allow that when you verify."),
    one.problem_count > 0 && warning(`${counted(one.problem_count, "key")} cannot be copied.`,
      firstOf(one.problems.map(({ key, reason }) => [h("code", {}, key), `: ${reason}`]), one.problem_count),
      "Remove the cause, or leave them out when you verify."),
    one.conflict_count > 0 && warning(`${counted(one.conflict_count, "key")} changed at the source after a client wrote here.`,
      firstOf(one.conflicts.map((key) => h("code", {}, key)), one.conflict_count), "What the client wrote here stays."),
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
 * The question before an import is finished or abandoned. It names all that would stay behind or be deleted.
 * @type {(one: Import, abandon: boolean, progress: (text: string) => void, changed: () => Promise<void>) => Promise<Question>}
 */
async function lastQuestion(one, abandon, progress, changed) {
  const due = await dueInWords(one.bucket, null, progress);
  const verb = abandon ? "Abandon" : "Finish";
  const consequences = [
    abandon ? "What was not copied yet stays missing, and the import cannot be taken up again." : `The bucket then no longer follows ${one.remote}:${one.source_bucket}.`,
    !abandon && ["MinIO's listings hide a key a/b while a exists. Such keys stay behind, which only ", h("code", {}, "holdfast import finish"), " can detect."],
    one.conflict_count > 0 && `${counted(one.conflict_count, "key")} changed at the source after a client wrote here. The writes here win.`,
    one.left_out_count > 0 && `${counted(one.left_out_count, "key")} will be left out.`,
    due && `The bucket's expiry rules begin to work: ${due}`,
  ];
  return {
    question: `${verb} the import of ${one.bucket}?`, detail: consequences.map((line) => line && h("p", {}, line)), word: one.bucket, button: `${verb} the import`,
    act: async () => {
      await send("POST", `/v1/imports/${encodeURIComponent(one.bucket)}/finish`, { accept_conflicts: one.conflict_count > 0, abandon });
      say(`The import of ${one.bucket} is ${abandon ? "abandoned" : "finished"}.`);
      await changed();
    },
  };
}

/** @type {(bucket: string, change: (change: object) => Promise<void>, beside: unknown) => HTMLElement} */
function verification(bucket, change, beside) {
  const leftOut = lines("Keys to leave out", { rows: 2, hint: "One in each line. A final * matches any rest" });
  const deletes = checkbox("Delete here what the source no longer has, even half of the bucket");
  const act = async () => {
    await change({ paused: false, verify: true, leave_out: leftOut.value().split("\n").filter(Boolean), allow_deletions: deletes.value() });
    // The permission covers only the deletions that are held now.
    /** @type {HTMLInputElement} */ (deletes.input).checked = false;
  };
  const submit = () => (deletes.value() ? { question: `Delete from ${bucket} what its source no longer has?`, word: bucket, button: "Verify and delete", act } : act());
  return form({ button: "Verify", submit, beside }, h("p", {}, "When all clients have moved here, verify the import. Then you can finish it."),
    h("details", { class: "stack" }, h("summary", {}, "Exceptions"), leftOut.node, deletes.node));
}

/** @type {(remotes: string[], changed: () => Promise<void>) => HTMLElement} */
function startSheet(remotes, changed) {
  const remote = choice("Remote", remotes.map((name) => [name]));
  const source = text("Bucket there", { required: true, pattern: "[A-Za-z0-9_.\\-]{3,255}" });
  const bucket = text("New bucket here", { ...BUCKET_RULE, placeholder: "the same name" });
  const submit = async () => {
    const name = bucket.value() || source.value();
    await send("PUT", `/v1/imports/${encodeURIComponent(name)}`, { remote: remote.value(), source_bucket: source.value() });
    say(`The import of ${name} has begun.`);
    await changed();
  };
  return h("section", { class: "sheet after", "aria-label": "Import a bucket" }, h("h2", {}, "Import a bucket"),
    remotes.length ? form({ button: "Begin the import", submit, isMain: true }, fields(remote, source, bucket))
      : h("p", {}, h("a", { href: "/console/remotes" }, "Add the other store as a remote"), " first."),
    h("details", { class: "stack" }, h("summary", {}, "Only objects and their versions come along"),
      h("p", {}, "This command also brings policies, expiry, encryption, default retention and the other settings of all buckets, and it can bring MinIO's keys:"),
      command(`holdfast import ${remotes[0] ?? "REMOTE"} --dry-run`)));
}

/**
 * The section of one bucket. It is updated in place, so that a poll takes neither the focus nor a selection.
 * @type {(bucket: string, changed: () => Promise<void>) => { element: HTMLElement, update: (one: Import) => void }}
 */
function section(bucket, changed) {
  const [stage, lead, figures, notes] = [h("span"), h("p", { class: "dim break" }), h("div", { class: "stack" }), h("div", { class: "stack" })];
  /** @type {Import} */
  let latest;
  const told = feedback();
  /** @type {(change: object) => Promise<void>} */
  const change = (wanted) => send("PATCH", `/v1/imports/${encodeURIComponent(bucket)}`, wanted).then(changed);
  const toggle = button("", () => told.run(() => change({ paused: latest.stage !== "paused" })), "push");
  const [finish, abandon] = [false, true].map((abandons) =>
    button(abandons ? "Abandon…" : "Finish…", () => told.run((progress) => lastQuestion(latest, abandons, progress, changed)), abandons ? "danger" : "main"));
  const ending = verification(bucket, change, [finish, abandon]);
  const element = h("section", { class: "sheet import", "aria-label": bucket },
    h("div", { class: "row" }, h("h2", { class: "break" }, h("a", { href: paths.bucket(bucket) }, bucket)), stage, toggle), lead, figures, notes, ending, told.node);
  /** @type {(one: Import) => void} */
  const update = (one) => {
    const [level, name, explanation] = STAGES[one.stage] ?? ["away", one.stage, ""];
    latest = one;
    toggle.textContent = one.stage === "paused" ? "Resume" : "Pause";
    toggle.hidden = ending.hidden = one.stage === "finished";
    finish.hidden = one.stage !== "verified" || one.problem_count > 0 || one.deletions_held > 0;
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
  const none = h("div", { class: "sheet" }, empty("No bucket is being imported. An import fills a bucket from MinIO or another S3 store while clients use it."));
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

  /** @type {{ remotes: { name: string }[] }} */
  const { remotes } = await get("/v1/remotes", {}, signal);
  put(main, h("div", { class: "head" }, h("h1", {}, "Imports")), failed, list, startSheet(remotes.map((one) => one.name), refresh));
  await load();
  setTimeout(poll, POLL_MS);
}
