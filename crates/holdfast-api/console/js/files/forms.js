// @ts-check
// The small forms above the list of files, and the one that makes a folder.

import { ask, at } from "../api.js";
import { field, h, put } from "../dom.js";
import { explain, say } from "../notice.js";
import { button } from "../versions.js";
import { keyFault, nameFault, visible } from "./names.js";

/**
 * The folder that an action is about. `asked` holds one form at a time, and `changed` reloads the list.
 * @typedef {{ bucket: string, folder: string, asked: HTMLElement, signal: AbortSignal, changed: () => void,
 *   versioning: Promise<import("../versions.js").Versioning | null> }} Place
 */

/** @type {(value?: string) => HTMLInputElement} */
export const textInput = (value = "") => h("input", { value, autocomplete: "off", spellcheck: "false", autocapitalize: "none" });

/**
 * Shows a form. `submit` returns why the input is refused, or nothing, which closes the form.
 * @type {(place: Place, title: string, action: string, submit: () => Promise<string | void> | string | void, ...content: unknown[]) => void}
 */
export function showForm({ asked }, title, action, submit, ...content) {
  const opener = /** @type {HTMLElement | null} */ (document.activeElement);
  const fault = h("p", { class: "fault", role: "alert" });
  const close = () => {
    if (form.contains(document.activeElement)) (opener?.isConnected ? opener : asked.closest("main"))?.focus();
    form.remove();
  };
  const form = h("form", { class: "sheet file-form", "aria-label": title, on: {
    submit: async (/** @type {Event} */ event) => {
      event.preventDefault();
      try {
        fault.textContent = await submit() ?? "";
      } catch (problem) {
        fault.textContent = explain(problem).join(" ");
      }
      if (!fault.textContent) close();
    },
    keydown: (/** @type {KeyboardEvent} */ event) => event.key === "Escape" && close(),
  } }, h("h2", { class: "break" }, title), content, fault,
  h("div", { class: "row" }, h("button", { type: "submit", class: "main" }, action), button("Cancel", close)));
  put(asked, form);
  form.querySelector("input").focus();
}

/** @type {(place: Place) => void} */
export function askForFolder(place) {
  const input = textInput();
  showForm(place, "New folder", "Create", async () => {
    const name = input.value.trim();
    const key = `${place.folder}${name}/`;
    const fault = nameFault(name) || keyFault(key);
    if (fault) return fault;
    try {
      await ask("PUT", at(place.bucket, "objects", key), { headers: { "If-None-Match": "*", "Content-Type": "application/x-directory" } });
    } catch (problem) {
      if (/** @type {import("../api.js").Problem} */ (problem).status === 412) return "This folder exists already.";
      throw problem;
    }
    say(`The folder ${visible(name)} is created.`);
    place.changed();
  }, field("Name of the folder", input));
}
