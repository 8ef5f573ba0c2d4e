// @ts-check
// Shows secrets at the one moment when they are known, and replaces them.

import { send } from "./api.js";
import { itemPath } from "./collection.js";
import { command, h, put } from "./dom.js";
import { button, feedback } from "./form.js";
import { when } from "./format.js";

/** @typedef {{ access_key_id: string, secret_access_key: string, session_token?: string }} Credentials */

/**
 * The variables that the aws cli, the SDKs and `holdfast` read.
 * @type {(key: Credentials) => HTMLElement}
 */
export const variables = (key) => command([`export AWS_ACCESS_KEY_ID=${key.access_key_id}`, `export AWS_SECRET_ACCESS_KEY=${key.secret_access_key}`,
  key.session_token && `export AWS_SESSION_TOKEN=${key.session_token}`].filter(Boolean).join("\n"));

/**
 * Replaces a secret, and shows its new value in a dialog. The dialog is no part of the page, because replacing the secret
 * of one's own session ends that session and removes the page.
 * @type {(name: string, options?: object) => Promise<void>}
 */
export async function replaceSecret(name, options = {}) {
  /** @type {{ value: string | null, access_key_id: string | null }} */
  const { value, access_key_id: id } = await send("POST", `${itemPath("secrets", name)}/replace`, options);
  if (!value) return;
  const dialog = h("dialog", { class: "secret stack", "aria-label": "New secret", on: { close: () => dialog.remove() } },
    h("h2", { class: "break" }, `The new secret of ${name}`), h("p", {}, "Copy it now. The console cannot show it again."),
    id ? variables({ access_key_id: id, secret_access_key: value }) : command(value), button("Done", () => dialog.close(), "main"));
  document.body.append(dialog);
  dialog.showModal();
}

/**
 * For a person who has signed in at a provider, and so has no stored key.
 * @type {() => HTMLElement}
 */
export function temporaryKeySheet() {
  const [shown, told] = [h("div", { class: "stack", "aria-live": "polite" }), feedback()];
  const reveal = async () => {
    const key = await send("POST", "/console/session/key");
    put(shown, h("p", {}, `It works until ${when(key.expires)}, also after you sign out.`), variables(key));
  };
  return h("section", { class: "sheet" }, h("h2", {}, "A key for your programs"),
    h("p", {}, "Your sign-in comes with a temporary key that has your rights. For a key that lasts, ask the operator."),
    button("Show my temporary key", () => told.run(reveal), "main"), told.node, shown);
}
