// @ts-check
// What the pages of users, groups, policies and roles share: fields for names, links between them, and the switch of the state.
//
// Forms send the names that were added and removed, never a whole list. So an outdated page cannot bring back a right that
// somebody has taken away.

import { get, send } from "./api.js";
import { itemPath } from "./collection.js";
import { h, put, state } from "./dom.js";
import { checkbox, rowButton, text, words } from "./form.js";
import { count } from "./format.js";
import { say } from "./notice.js";
import { inWords } from "./policy.js";
import { paths } from "./router.js";

/**
 * @import { Control, Feedback } from "./form.js"
 * @typedef {"users" | "groups" | "policies"} Resource
 * @typedef {{ name: string, state: "enabled" | "disabled", policies: string[], inline_policies: Record<string, string> }} Holder
 *   A user or a group.
 * @typedef {{ name: string, built_in?: boolean, makes_operator?: boolean }} Named
 * @typedef {Control<string[]> & { set: (names: string[]) => void }} Ticks
 */

export const GROUP_OR_POLICY_RULE = { required: true, pattern: "[A-Za-z0-9_.@+=\\-]{1,128}", title: "1 to 128 letters, digits and _.@+=-" };
const SUGGESTIONS_MAX = 20;
const LINKS_MAX = 5;
/** A longer list of checkboxes shows this many beside the ticked ones, and gets a filter. */
const TICKS_MAX = 24;

/** @type {(resource: Resource, signal: AbortSignal) => Promise<Named[]>} */
export const allOf = async (resource, signal) => (await get(`/v1/${resource}`, {}, signal))[resource];

/**
 * A checkbox for each of `known`, the operator's own before the built-in ones. A chosen name that is not known stays chosen.
 * @type {(label: string, chosen: string[] | undefined, known: Named[]) => Ticks}
 */
export function ticks(label, chosen = [], known) {
  let ticked = new Set(chosen);
  /** @type {Named[]} */
  const unknown = without(chosen, known.map(({ name }) => name)).map((name) => ({ name }));
  const all = [...unknown, ...known].sort((a, b) => Number(a.built_in ?? false) - Number(b.built_in ?? false));
  const [list, rest] = [h("div"), h("small", { role: "status" })];
  const filter = text(`Find ${label.toLowerCase()}`, { type: "search", on: { input: draw, keydown: (/** @type {KeyboardEvent} */ event) => event.key === "Enter" && event.preventDefault() } });
  /** @type {(item: Named) => HTMLElement} */
  const box = ({ name, makes_operator: makesOperator }) => {
    const { node, input, value } = checkbox(name, ticked.has(name));
    input.addEventListener("change", () => (value() ? ticked.add(name) : ticked.delete(name)));
    if (makesOperator) node.append(h("span", { class: "tag watch" }, "makes an operator"));
    return node;
  };
  function draw() {
    const wanted = filter.value().trim().toLowerCase();
    const others = all.filter(({ name }) => !ticked.has(name) && name.toLowerCase().includes(wanted));
    const offered = new Set(others.slice(0, TICKS_MAX));
    put(list, all.filter((item) => ticked.has(item.name) || offered.has(item)).map(box));
    put(rest, others.length > TICKS_MAX && `The filter finds ${count(others.length - TICKS_MAX)} more.`, wanted && !others.length && "No other name fits.");
  }
  draw();
  const node = h("fieldset", { class: "ticks", hidden: !all.length }, h("legend", {}, label), all.length > TICKS_MAX && filter.node, list, rest);
  return {
    node, input: node, value: () => [...ticked],
    set(names) {
      ticked = new Set(names);
      draw();
    },
  };
}

/**
 * Names between commas. The browser completes the last one from `known`.
 * @type {(label: string, known: string[]) => Control<string[]>}
 */
export function namesInput(label, known) {
  const control = words(label, [], { hint: "Names, with commas" });
  const input = /** @type {HTMLInputElement} */ (control.input);
  const suggestions = h("datalist", { id: `${input.id}-names` });
  const suggest = () => {
    const last = input.value.split(/[\s,]/).at(-1) ?? "";
    const [before, taken] = [input.value.slice(0, input.value.length - last.length), new Set(control.value())];
    const fitting = known.filter((name) => name.includes(last) && !taken.has(name));
    put(suggestions, fitting.slice(0, SUGGESTIONS_MAX).map((name) => h("option", { value: before + name })));
  };
  for (const event of ["focus", "input"]) input.addEventListener(event, suggest);
  input.setAttribute("list", suggestions.id);
  control.node.append(suggestions);
  return control;
}

/** @type {(names: string[], others: string[]) => string[]} */
export const without = (names, others) => names.filter((name) => !others.includes(name));

/**
 * The policies of a user or a group. `change` gives the fields of a PATCH. Inline policies come from the IAM API or REST, and
 * can only be removed here.
 * @type {(holder: Holder | undefined, noun: string, known: Named[]) => { named: Ticks, inline: unknown, change: () => object }}
 */
export function policyFields(holder, noun, known) {
  const before = holder?.policies ?? [];
  const named = ticks("Policies", before, known);
  const inline = Object.entries(holder?.inline_policies ?? {}).map(([name, policy]) => ({ name, policy, keep: checkbox(`Keep the inline policy ${name}`, true) }));
  return {
    named,
    inline: inline.map(({ policy, keep }) => h("div", { class: "break" }, keep.node, inWords(policy, `this ${noun}`))),
    change: () => ({
      attach: without(named.value(), before), detach: without(before, named.value()),
      inline_policies: Object.fromEntries(inline.filter(({ keep }) => !keep.value()).map(({ name }) => [name, null])),
    }),
  };
}

/**
 * Links to the first few of some names. The rest are counted, with a link to `rest` if there is such a page.
 * @type {(resource: Resource, names: string[], rest?: string) => unknown}
 */
export function nameLinks(resource, names, rest) {
  const links = names.slice(0, LINKS_MAX).map((name, at) => [at > 0 && ", ", h("a", { href: paths.filtered(resource, `name:${name}`) }, name)]);
  const more = `${count(names.length - LINKS_MAX)} more`;
  return [links, names.length > LINKS_MAX && [" and ", rest ? h("a", { href: rest }, more) : more]];
}

/** @type {(label: string, content: unknown) => HTMLElement} */
export const labelled = (label, content) => h("div", {}, h("span", { class: "dim" }, `${label}: `), content);

/** @type {(holder: Holder) => unknown} */
export function policyLines({ policies, inline_policies: inline }) {
  const inlineNames = Object.keys(inline).join(", ");
  return [policies.length > 0 && labelled("Policies", nameLinks("policies", policies)), inlineNames && labelled("Inline", inlineNames)];
}

/** @type {(holder: Holder) => string[]} */
export const holderTerms = (holder) => [`state:${holder.state}`, ...holder.policies.map((name) => `policy:${name}`)];

/** @type {(holder: Holder) => HTMLElement} */
export const stateSign = (holder) => (holder.state === "enabled" ? state("good", "on") : state("away", "off"));

/**
 * Turns a user or a group on at once, and off after a question that names the `consequence`.
 * @type {(resource: Resource, holder: Holder, consequence: string, run: Feedback["run"], refresh: () => Promise<void>) => HTMLElement}
 */
export function stateButton(resource, { name, state: now }, consequence, run, refresh) {
  const isOn = now === "enabled";
  const act = async () => {
    await send("PATCH", itemPath(resource, name), { state: isOn ? "disabled" : "enabled" });
    say(`${name} is turned ${isOn ? "off" : "on"}.`);
    await refresh();
  };
  const ask = () => ({ question: `Turn off ${name}?`, detail: consequence, word: name, button: "Turn off", act });
  return rowButton(isOn ? "Turn off" : "Turn on", name, () => run(isOn ? ask : act));
}
