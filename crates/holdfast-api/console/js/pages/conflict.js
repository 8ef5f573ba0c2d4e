// Resolves a conflict: keep one version, keep all under new names, or write a merged one. The result is
// written with the causal context of the versions shown, so a version that was written meanwhile
// is not lost.

import { ask, at, get, previewOf } from "../api.js";
import { confirm, empty, facts, h, put } from "../dom.js";
import { bytes, counted, leaf, when } from "../format.js";
import { live } from "../live.js";
import { explain, say, sayProblem } from "../notice.js";
import { isText, preview, readText } from "../preview.js";
import { go, paths } from "../router.js";

/** Larger bodies are not copied by the browser. */
const BODY_MAX = 256 << 20;
/** Longer texts are not compared. */
const DIFF_MAX = 64 << 10;
const LINES_MAX = 2000;

/** The text of a version, or null if it is long or no text. */
async function shortText(name, key, one, signal) {
  const options = { sibling: one.dot, signal };
  return one.size <= DIFF_MAX && await isText(name, key, one, options) ? readText(name, key, one, options) : null;
}

/** Writes an object unless its key is taken. Returns whether it was written. */
async function putIfAbsent(name, key, body, type) {
  const write = (condition) => ask("PUT", at(name, "objects", key), { body, headers: { "Content-Type": type || "application/octet-stream", ...condition } });
  try {
    await write({ "If-None-Match": "*" });
  } catch (problem) {
    if (problem.status === 412) return false;
    if (!["needs_upgrade", "unavailable"].includes(problem.error) || problem.stateChanged !== false) throw problem;
    // The cluster takes no conditions now, so a look must do. The object would be the first in the listing.
    const { objects } = await get(`/v1/buckets/${encodeURIComponent(name)}/objects`, { prefix: key });
    if (objects[0]?.key === key) return false;
    await write({});
  }
  return true;
}

export async function show(main, { name, query, signal }) {
  const key = query.get("key") || "";
  const known = await get(at(name, "meta", key), {}, signal);
  const versions = known.versions;
  const values = versions.filter((one) => one.kind === "value");
  const title = h("div", { class: "head" }, h("h1", {}, h("a", { href: "/console/conflicts" }, "Conflicts"), ` / ${name} / ${key}`));
  if (versions.length < 2) {
    put(main, title, h("div", { class: "sheet" }, empty("This object has only one version.",
      h("a", { href: paths.object(name, key) }, "Show the object"))));
    return;
  }
  const write = (body, type) => ask("PUT", at(name, "objects", key), {
    body, headers: { "Holdfast-Context": known.context, ...(type ? { "Content-Type": type } : {}) },
  });
  const decided = (text) => {
    say(text);
    go(paths.object(name, key));
  };
  const attempt = (act) => async (event) => {
    event.target.disabled = true;
    try {
      await act();
    } catch (problem) {
      event.target.disabled = false;
      sayProblem(problem);
    }
  };
  const bodyOf = async (one) => {
    if (one.size > BODY_MAX) throw Object.assign(new Error(`it has ${bytes(one.size)}, too much for the browser to copy`), { whatToDo: "use `holdfast cat` and `holdfast cp`", stateChanged: false });
    return (await ask("GET", at(name, "objects", key), { query: { sibling: one.dot } })).blob();
  };
  const asked = h("div");
  const keepOnly = async (one) => {
    if (one.kind === "deleted") await ask("DELETE", at(name, "objects", key), { headers: { "Holdfast-Context": known.context } });
    else await write(await bodyOf(one), one.headers["content-type"]);
    decided(one.kind === "deleted" ? `${key} stays deleted.` : `${key} has one version again.`);
  };
  const keep = (one) => () => {
    const others = versions.filter((other) => other !== one);
    put(asked, confirm({
      question: `Keep one version of ${key} and drop ${counted(others.length, "other")} for good?`,
      detail: `Kept: ${named(one)}. Dropped: ${others.map(named).join("; ")}.`, word: leaf(key),
      button: `Drop ${counted(others.length, "version")}`, refuse: "Decide later",
      act: () => keepOnly(one).catch(sayProblem),
    }));
  };
  const keepAll = attempt(async () => {
    const names = [];
    let number = 0;
    for (const one of values) {
      const body = await bodyOf(one);
      do number += 1;
      while (!await putIfAbsent(name, numbered(key, number), body, one.headers["content-type"]));
      names.push(numbered(key, number));
    }
    await ask("DELETE", at(name, "objects", key), { headers: { "Holdfast-Context": known.context } });
    say(`Replaced ${key} with ${names.join(", ")}.`);
    go(paths.bucket(name, { prefix: key.slice(0, key.lastIndexOf("/") + 1) }));
  });

  const compared = h("section", { class: "sheet", hidden: true });
  put(main, title, asked,
    h("div", { class: "siblings" }, versions.map((one, index) => card(name, key, one, index, keep(one), signal))),
    compared,
    h("div", { class: "two after" },
      h("section", { class: "sheet stack" }, h("h2", {}, "Keep all"),
        h("p", { class: "dim" }, `Saves them as ${values.map((_, index) => numbered(leaf(key), index + 1)).join(", ")}, and deletes ${leaf(key)}. Numbers that are taken are skipped.`),
        h("button", { type: "button", on: { click: keepAll } }, `Keep ${counted(values.length, "version")}`)),
      merge(values, write, decided, key, name, signal)));
  if (values.length === 2) {
    const texts = await Promise.all(values.map((one) => shortText(name, key, one, signal)));
    if (texts.includes(null)) return;
    const lines = texts.map((text) => text.split("\n"));
    if (lines.every((some) => some.length <= LINES_MAX)) {
      compared.hidden = false;
      put(compared, h("h2", {}, "What differs"), h("div", { class: "preview" }, h("pre", { class: "diff", tabindex: 0, "aria-label": "Differences" }, diff(lines[1], lines[0]))));
    }
  }
}

function card(name, key, one, index, keep, signal) {
  const [actor] = one.dot.split("-");
  return h("section", { class: "sheet stack" }, h("h2", {}, one.kind === "deleted" ? "Deleted" : index === 0 ? "Newest" : `Concurrent${index > 1 ? `, ${index}` : ""}`),
    one.kind === "value" && preview(name, key, one, { sibling: one.dot, signal }),
    facts([["Size", bytes(one.size)], ["Written", when(one.modified)], ["Through", writer(actor)], ["Type", one.headers["content-type"]]]),
    h("div", { class: "row" }, h("button", { type: "button", class: "main", on: { click: keep } }, one.kind === "deleted" ? "Keep it deleted" : "Keep this one"),
      one.kind === "value" && h("a", { class: "button", href: previewOf(name, key, { sibling: one.dot, download: true }), download: leaf(key) }, "Download")));
}

/** A short description of a version. */
const named = (one) => (one.kind === "deleted" ? `the deletion of ${when(one.modified)}` : `${bytes(one.size)}, written ${when(one.modified)}`);

/** The node that coordinated the write. */
function writer(actor) {
  if (actor === "round") return "a conditional write";
  const one = live.view?.members.find((known) => known.facts?.actor === actor);
  return one ? h("a", { href: paths.node(one.name) }, one.name) : h("code", {}, actor);
}

function numbered(key, number) {
  const dot = key.lastIndexOf(".");
  return dot > key.lastIndexOf("/") + 1 ? `${key.slice(0, dot)}-${number}${key.slice(dot)}` : `${key}-${number}`;
}

function merge(values, write, decided, key, name, signal) {
  const text = h("textarea", { rows: 6, "aria-label": "What they make together", spellcheck: "false" });
  const file = h("input", { type: "file", "aria-label": "A file to write instead of the text" });
  const wrong = h("p", { role: "alert" });
  const [newest] = values;
  if (newest) shortText(name, key, newest, signal).then((begin) => { text.value ||= begin ?? ""; }).catch(() => {});
  return h("form", { class: "sheet stack", on: { submit: async (event) => {
    event.preventDefault();
    const [chosen] = file.files;
    try {
      await write(chosen || text.value, chosen?.type || newest?.headers["content-type"] || "text/plain");
      decided(`${key} is what you made of it.`);
    } catch (problem) {
      wrong.textContent = explain(problem).join(" ");
    }
  } } }, h("h2", {}, "Write a merge"), text, h("div", { class: "row" }, file, h("button", { type: "submit" }, "Write it")), wrong);
}

/** Line differences: the longest common subsequence (Hunt and McIlroy) between the common start and end. */
function diff(before, after) {
  let start = 0;
  while (start < before.length && start < after.length && before[start] === after[start]) start += 1;
  let end = 0;
  while (end < before.length - start && end < after.length - start && before.at(-1 - end) === after.at(-1 - end)) end += 1;
  const [a, b] = [before.slice(start, before.length - end), after.slice(start, after.length - end)];
  const longest = Array.from({ length: a.length + 1 }, () => new Uint16Array(b.length + 1));
  for (let i = a.length - 1; i >= 0; i -= 1) {
    for (let j = b.length - 1; j >= 0; j -= 1) {
      longest[i][j] = a[i] === b[j] ? longest[i + 1][j + 1] + 1 : Math.max(longest[i + 1][j], longest[i][j + 1]);
    }
  }
  const same = (line) => h("span", {}, `  ${line}`);
  const told = before.slice(0, start).map(same);
  let [i, j] = [0, 0];
  while (i < a.length || j < b.length) {
    if (i < a.length && j < b.length && a[i] === b[j]) {
      told.push(same(a[i]));
      i += 1;
      j += 1;
    } else if (j >= b.length || (i < a.length && longest[i + 1][j] >= longest[i][j + 1])) {
      told.push(h("del", {}, `− ${a[i]}`));
      i += 1;
    } else {
      told.push(h("ins", {}, `+ ${b[j]}`));
      j += 1;
    }
  }
  return [...told, ...before.slice(before.length - end).map(same)];
}
