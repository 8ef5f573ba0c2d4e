// @ts-check
// A sheet of named things that an operator adds, changes and deletes, such as webhooks or roles.

import { empty, h, put } from "./dom.js";
import { filteredTable } from "./filtered.js";
import { actionsColumn, button, feedback, form, refusal, rowButton } from "./form.js";
import { problemSheet, say } from "./notice.js";
import { policyWarnings } from "./policy.js";

/**
 * @import { Feedback } from "./form.js"
 * @typedef {{ content: unknown, name: () => string, save: (name: string) => Promise<unknown> }} Editor
 */

/**
 * @template {{ name: string }} T
 * @typedef {object} Collection
 * @property {string} title
 * @property {string} noun
 * @property {string} about What these things are for.
 * @property {() => Promise<T[]>} load
 * @property {string[][]} columns The columns between the name and the buttons.
 * @property {(item: T) => unknown[]} cells
 * @property {(item: T | undefined) => Editor | Promise<Editor>} editor The controls for an item, or for a new one.
 * @property {boolean | ((item: T) => boolean)} [isFixed] An item has no settings to change.
 * @property {{ terms: (item: T) => string[], hint?: string }} [search] The references that the filter finds. It also makes the filter linkable.
 * @property {{ isOffered?: (item: T) => boolean, detail: (item: T) => string, act: (item: T) => Promise<unknown> }} [deletion]
 * @property {(item: T, run: Feedback["run"], refresh: () => Promise<void>) => unknown} [actions] Further buttons of a row.
 */

/**
 * The warnings in the answer to a save. An answer has them at its top, or in the one item of its list.
 * @type {(answer: unknown) => string[]}
 */
const warningsIn = (answer) => [answer, ...Object.values(answer ?? {}).flat()]
  .flatMap((part) => /** @type {{ warnings?: string[] } | null | undefined} */ (part)?.warnings ?? []);

/** @type {<T extends { name: string }>(collection: Collection<T>) => Promise<HTMLElement>} */
export async function collectionSheet({ title, noun, about, load, columns, cells, editor, isFixed, search, deletion, actions }) {
  const [list, editing, warnings, told] = [h("div"), h("div", { class: "editor" }), h("div", { class: "feedback", role: "status" }), feedback()];
  const add = button(`New ${noun}`, () => edit(undefined), "main");
  /** @typedef {Awaited<ReturnType<typeof load>>[number]} Item */

  async function refresh() {
    try {
      const items = await load();
      listing.show(items);
      put(list, items.length ? listing.node : empty(`There is no ${noun} yet.`));
    } catch (problem) {
      put(list, problemSheet(problem, refresh));
    }
  }

  /** @type {(item: Item) => unknown[]} */
  const row = (item) => [item.name, ...cells(item), [
    actions?.(item, told.run, refresh),
    !(typeof isFixed === "function" ? isFixed(item) : isFixed) && rowButton("Edit", item.name, () => edit(item)),
    deletion && (deletion.isOffered?.(item) ?? true) && rowButton("Delete", item.name, () => remove(item), true)]];

  const listing = filteredTable({
    caption: `All ${noun.replace(/cy$/, "cie")}s`, columns: [["Name", "break"], ...columns, actionsColumn()], row,
    words: (item) => item.name, terms: (item) => [`name:${item.name}`, ...search?.terms(item) ?? []], hint: search?.hint, isLinkable: Boolean(search),
  });

  function close() {
    put(editing);
    put(warnings);
    add.focus();
  }

  /** @type {(item: Item | undefined) => Promise<void>} */
  const edit = (item) => told.run(async () => {
    const { content, name, save } = await editor(item);
    const submit = async () => {
      // The routes create or replace, so a new item would silently replace one of its name.
      if (!item && (await load()).some((other) => other.name === name())) throw refusal(`the ${noun} ${name()} exists already`, "choose another name");
      const answer = await save(name()).catch(async (problem) => {
        // A save can take several requests, and the list must show what the earlier ones have done.
        await refresh();
        throw problem;
      });
      say(`The ${noun} ${name()} is saved.`);
      close();
      put(warnings, policyWarnings(warningsIn(answer)));
      await refresh();
    };
    const label = item ? `Edit ${item.name}` : `New ${noun}`;
    put(editing, form({ label, button: `Save the ${noun}`, submit, isMain: true, beside: button("Cancel", close) }, h("h3", { class: "break" }, label), content));
    editing.querySelector("input:not([readonly]), select")?.focus();
  });

  /** @type {(item: Item) => Promise<void>} */
  const remove = (item) => told.run(() => ({
    question: `Delete the ${noun} ${item.name}?`, detail: deletion?.detail(item), word: item.name, button: `Delete the ${noun}`,
    act: async () => {
      const answer = /** @type {{ warnings?: string[] } | undefined} */ (await deletion?.act(item));
      say(`The ${noun} ${item.name} is deleted.`);
      close();
      put(warnings, policyWarnings(answer?.warnings));
      await refresh();
    },
  }));

  await refresh();
  return h("section", { class: "sheet collection", "aria-label": title },
    h("div", { class: "row" }, h("h2", { class: "grow" }, title), add), h("p", { class: "dim" }, about), editing, told.node, warnings, list);
}

/**
 * Shows a page of sheets, unless the user has left it while they were loading.
 * @type {(main: HTMLElement, title: string, signal: AbortSignal, ...sheets: Promise<unknown>[]) => Promise<void>}
 */
export async function showSheets(main, title, signal, ...sheets) {
  const loaded = await Promise.all(sheets);
  if (!signal.aborted) put(main, h("div", { class: "head" }, h("h1", {}, title)), loaded);
}

/** @type {(resource: string, name: string) => string} */
export function itemPath(resource, name) {
  if (/^\.\.?$/.test(name)) throw refusal(`a browser cannot reach the name “${name}”: in an address it means a folder`, "use another name");
  return `/v1/${resource}/${encodeURIComponent(name)}`;
}
