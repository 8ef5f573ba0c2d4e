// @ts-check
// A button that unfolds the rarer controls of the file list.

import { h } from "../dom.js";

/** @type {(title: string, signal: AbortSignal, ...items: unknown[]) => HTMLElement} */
export function menu(title, signal, ...items) {
  const list = h("div", { class: "menu-items", hidden: true }, items);
  /** @param {boolean} isOpen */
  const show = (isOpen) => {
    if (!isOpen && list.contains(document.activeElement)) opener.focus();
    list.hidden = !isOpen;
    opener.ariaExpanded = String(isOpen);
  };
  const opener = h("button", { type: "button", class: "plain", "aria-expanded": "false", on: { click: () => show(list.hidden) } }, title);
  const element = h("div", { class: "menu" }, opener, list);
  element.addEventListener("keydown", (/** @type {KeyboardEvent} */ event) => event.key === "Escape" && show(false));
  list.addEventListener("click", (/** @type {Event} */ { target }) => target instanceof Element && target.closest("a, button") && show(false));
  for (const kind of ["pointerdown", "focusin"]) addEventListener(kind, ({ target }) => target instanceof Node && !element.contains(target) && show(false), { signal });
  return element;
}
