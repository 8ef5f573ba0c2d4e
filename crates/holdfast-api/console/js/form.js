// @ts-check
// The forms of the console: labelled controls, and what happens on submit. The browser checks what it can, the node judges
// the rest, and its refusal appears at the form, which keeps what was typed.

import { confirm, h, put } from "./dom.js";
import { problemSheet } from "./notice.js";
import { exactSize, parseSize } from "./sizes.js";

/**
 * @template T
 * @typedef {{ node: HTMLElement, input: HTMLElement, value: () => T }} Control
 */

/**
 * @typedef {{ hint?: string } & Record<string, unknown>} Attributes The attributes of an input, and a hint to show below it.
 * @typedef {{ question: string, detail?: unknown, word: string, button: string, act: Task }} Question
 *   The user types `word` before `act` runs.
 * @typedef {(progress: (text: string) => void) => Promise<Question | void> | Question | void} Task
 *   A change. It may return a question instead of acting at once.
 * @typedef {{ node: HTMLElement, run: (task: Task) => Promise<void> }} Feedback
 */

/** The names of roles, providers, webhooks and encryption keys. */
export const NAME_RULE = { required: true, pattern: "[A-Za-z0-9_+=,.@\\-]{1,64}", title: "1 to 64 letters, digits and _+=,.@-" };
export const USER_RULE = { pattern: "[A-Za-z0-9_.@+\\-]{1,63}", title: "1 to 63 letters, digits and _.@+-" };
export const BUCKET_RULE = { pattern: "[a-z0-9][a-z0-9.\\-]{1,61}[a-z0-9]", title: "3 to 63 lowercase letters, digits, dots and hyphens" };

/** The column of a table that has the buttons of each row. Each table needs a heading element of its own. */
export const actionsColumn = () => [h("span", { class: "hide" }, "Actions"), "actions"];

let lastId = 0;

/** @type {<T>(label: string, input: HTMLElement, hint: string | undefined, value: () => T) => Control<T>} */
function control(label, input, hint, value) {
  input.id = `control-${++lastId}`;
  if (hint) input.setAttribute("aria-describedby", `${input.id}-hint`);
  const node = h("div", { class: `control ${input.tagName.toLowerCase()}` }, h("label", { for: input.id }, label), input,
    hint && h("small", { id: `${input.id}-hint` }, hint));
  return { node, input, value };
}

/**
 * A line of text, exactly as typed: spaces matter in prefixes and secrets.
 * @type {(label: string, attributes?: Attributes) => Control<string>}
 */
export function text(label, { hint, ...attributes } = {}) {
  const input = h("input", { autocapitalize: "none", autocomplete: "off", spellcheck: "false", ...attributes });
  return control(label, input, hint, () => input.value);
}

/**
 * The warning of `prefix_warning` in `holdfast-s3/src/admin/slips.rs`, or nothing.
 * @type {(prefix: string) => string | undefined}
 */
function prefixWarning(prefix) {
  const address = /^(?:hf:\/{2}|s3:\/{2}|arn:aws:s3:::)[^/]*\/?(.*)$/s.exec(prefix)?.[1];
  const why = address !== undefined ? "is the beginning of a key, and takes no address"
    : /[*?]/.test(prefix) ? "has no wildcards, so * and ? match only themselves"
    : /^\.?\//.test(prefix) ? "is no path, so it covers only keys that begin with that slash"
    : /[^/]$/.test(prefix) && `is no folder, so it also covers keys such as "${prefix}-other/a"`;
  const folder = (address ?? prefix).split(/[*?]/)[0].replace(/^(\.\/)*\/*|\/+$/g, "");
  return why ? `the prefix "${prefix}" ${why}; ${folder ? `for a folder, write "${folder}/"` : "for all objects, leave it out"}` : undefined;
}

/**
 * The prefix of a rule. It warns while the user types, because a rule may begin to delete as soon as it is saved.
 * @type {(label: string, attributes?: Attributes) => Control<string>}
 */
export function prefixInput(label, attributes) {
  const line = text(label, attributes);
  const warning = h("small", { class: "break", "aria-live": "polite", hidden: true });
  line.input.addEventListener("input", () => {
    const said = prefixWarning(line.value());
    warning.hidden = !said;
    put(warning, said && [h("span", { class: "tag watch" }, "warning"), " ", said]);
  });
  line.node.append(warning);
  return line;
}

/** @type {(label: string, attributes?: Attributes) => Control<string>} */
export const secret = (label, attributes) => text(label, { type: "password", autocomplete: "new-password", ...attributes });

/** @type {(label: string, attributes?: Attributes) => Control<string>} */
export function lines(label, { hint, ...attributes } = {}) {
  const input = h("textarea", { rows: 4, spellcheck: "false", ...attributes });
  return control(label, input, hint, () => input.value);
}

/**
 * Words between commas or spaces.
 * @type {(label: string, values?: string[], attributes?: Attributes) => Control<string[]>}
 */
export function words(label, values = [], attributes = {}) {
  const line = text(label, { value: values.join(", "), ...attributes });
  return { ...line, value: () => line.value().split(/[\s,]+/).filter(Boolean) };
}

/** @type {(label: string, attributes?: Attributes) => Control<number | undefined>} */
export function whole(label, attributes) {
  const line = text(label, { type: "number", min: 0, max: Number.MAX_SAFE_INTEGER, step: 1, ...attributes });
  return { ...line, value: () => (line.value() === "" ? undefined : Number(line.value())) };
}

/**
 * A number of bytes, written with its unit.
 * @type {(label: string, bytes: number | null | undefined) => Control<number | undefined>}
 */
export function size(label, bytes) {
  const line = text(label, { value: typeof bytes === "number" ? exactSize(bytes) : "", placeholder: "no limit", hint: "Such as 2 TB or 500 GiB" });
  const input = /** @type {HTMLInputElement} */ (line.input);
  input.addEventListener("input", () =>
    input.setCustomValidity(input.value.trim() && parseSize(input.value) === undefined ? "Write a number and a unit, such as 2 TB or 500 GiB." : ""));
  return { ...line, value: () => parseSize(input.value) };
}

/**
 * Each option is a value and its title.
 * @type {(label: string, options: string[][], chosen?: string, hint?: string) => Control<string>}
 */
export function choice(label, options, chosen, hint) {
  const input = h("select", {}, options.map(([value, title = value]) => h("option", { value, selected: value === chosen }, title)));
  return control(label, input, hint, () => input.value);
}

/** @type {(label: string, checked?: boolean) => Control<boolean>} */
export function checkbox(label, checked = false) {
  const input = h("input", { type: "checkbox", checked });
  return { node: h("label", { class: "check" }, input, label), input, value: () => input.checked };
}

/**
 * Rows that the user adds and removes. `row` makes the controls of one, and its value has one text for each.
 * @type {(noun: string, values: string[][], row: (value: string[]) => Control<string>[]) => Control<string[][]>}
 */
export function rows(noun, values, row) {
  /** @type {Set<Control<string>[]>} */
  const all = new Set();
  const list = h("div", { class: "stack" });
  /** @type {(value: string[]) => Control<string>[]} */
  const add = (value) => {
    const controls = row(value);
    const remove = button("Remove", () => {
      all.delete(controls);
      line.remove();
      more.focus();
    }, "plain danger");
    remove.setAttribute("aria-label", `Remove this ${noun}`);
    const line = fields(...controls, remove);
    all.add(controls);
    list.append(line);
    return controls;
  };
  const more = button(`Add a ${noun}`, () => add([])[0].input.focus(), "plain");
  values.forEach(add);
  return { node: h("div", { class: "rows" }, list, more), input: more, value: () => [...all].map((controls) => controls.map((one) => one.value())) };
}

/**
 * Controls side by side, as far as they fit.
 * @type {(...items: (Control<unknown> | HTMLElement | false)[]) => HTMLElement}
 */
export const fields = (...items) => h("div", { class: "fields" }, items.map((item) => (item && "node" in item ? item.node : item)));

/** @type {(...content: unknown[]) => HTMLElement} */
export const moreSettings = (...content) => h("details", { class: "stack" }, h("summary", {}, "More settings"), content);

/** @type {(label: string, click: () => unknown, kind?: string) => HTMLButtonElement} */
export const button = (label, click, kind) => h("button", { type: "button", class: kind, on: { click } }, label);

/**
 * A button in a row of a table. Its accessible name says which row.
 * @type {(label: string, name: string, click: () => unknown, isDestructive?: boolean) => HTMLButtonElement}
 */
export const rowButton = (label, name, click, isDestructive) =>
  h("button", { type: "button", class: isDestructive ? "plain danger" : "plain", "aria-label": `${label} ${name}`, on: { click } }, label);

/**
 * The place that shows a task's progress, question or failure. It runs one task at a time.
 * @type {() => Feedback}
 */
export function feedback() {
  const node = h("div", { class: "feedback" });
  let isBusy = false;
  /** @type {(text: string) => void} */
  const progress = (text) => put(node, h("p", { role: "status", class: "dim" }, text));
  /** @type {Feedback["run"]} */
  async function run(task) {
    if (isBusy) return;
    isBusy = true;
    progress("Working…");
    try {
      const asked = await task(progress);
      put(node, asked && confirm({ refuse: "Cancel", detail: undefined, ...asked, act: () => run(asked.act) }));
    } catch (problem) {
      put(node, /** @type {Error} */ (problem).name !== "AbortError" && problemSheet(problem));
      node.scrollIntoView({ block: "nearest" });
    } finally {
      isBusy = false;
    }
  }
  return { node, run };
}

/**
 * A form with its button. `label` names it for screen readers, and `beside` are further buttons.
 * @type {(options: { label?: string, button: string, submit: Task, isMain?: boolean, beside?: unknown }, ...content: unknown[]) => HTMLElement}
 */
export function form({ label, button: title, submit, isMain, beside }, ...content) {
  const told = feedback();
  const element = h("form", { class: "stack", "aria-label": label }, content,
    h("div", { class: "row" }, h("button", { class: isMain ? "main" : null }, title), beside));
  element.addEventListener("submit", (/** @type {Event} */ event) => {
    event.preventDefault();
    told.run(submit);
  });
  // The browser cannot point at a wrong field that is folded away.
  element.addEventListener("invalid", (/** @type {Event} */ event) =>
    /** @type {HTMLElement} */ (event.target).closest("details")?.setAttribute("open", ""), true);
  // A question is about the values that were submitted, so an edit withdraws it.
  element.addEventListener("input", () => told.node.querySelector(".confirm")?.remove());
  return h("div", { class: "form" }, element, told.node);
}

/**
 * An error that the console finds itself, in the form of a node's refusal.
 * @type {(message: string, whatToDo: string) => Error}
 */
export const refusal = (message, whatToDo) => Object.assign(new Error(message), { whatToDo, stateChanged: false });
