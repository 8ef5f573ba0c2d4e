// @ts-check
// A modal dialog, for decisions that can come up on any page.

import { h } from "./dom.js";

/** @type {(title: string, ...content: unknown[]) => HTMLDialogElement} */
export function openDialog(title, ...content) {
  const close = h("button", { type: "button", class: "plain", "aria-label": "Close", on: { click: () => dialog.close() } }, "✕");
  const dialog = h("dialog", { class: "decision stack", "aria-label": title, on: { close: () => dialog.remove() } },
    h("div", { class: "row" }, h("h2", { class: "grow" }, title), close), content);
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}
