// @ts-check
// Users: what each stores, and its limits. A user is only a name on keys and buckets, so a new one begins with a key.

import { get, send } from "../api.js";
import { collectionSheet, itemPath, showSheets } from "../collection.js";
import { variables } from "../credentials.js";
import { h, put } from "../dom.js";
import { USER_RULE, fields, size, text, whole } from "../form.js";
import { count } from "../format.js";
import { countUse, sizeUse } from "../sizes.js";

/**
 * @import { Editor } from "../collection.js"
 * @typedef {{ name: string, bytes: number | null, objects: number | null, buckets: number, buckets_max: number, keys_max: number,
 *   quota: { bytes: number | null, objects: number | null, buckets: number | null } }} User
 */

/** @type {(user: User | undefined, made: HTMLElement) => Editor} */
function editor(user, made) {
  const name = text("Name", { ...USER_RULE, required: true, value: user?.name, readonly: Boolean(user) });
  const bytes = size("Size", user?.quota.bytes);
  const objects = whole("Objects", { value: user?.quota.objects, placeholder: "no limit" });
  const buckets = whole("Buckets", { value: user?.quota.buckets, placeholder: "1000" });
  const keys = whole("Keys", { value: user?.keys_max, placeholder: "20", hint: "With 0, the user cannot manage its keys" });
  /** @type {(name: string) => Promise<void>} */
  async function save(name) {
    const path = itemPath("users", name);
    if (!user) {
      const key = await send("POST", "/v1/keys", { name, user: name });
      put(made, h("section", { class: "sheet new" }, h("h2", { class: "break" }, `The first key of ${name}`),
        h("p", {}, "Copy the secret now. It cannot be shown again. It also signs in to this console."), variables(key)));
    }
    if (keys.value() !== user?.keys_max) await send("PUT", `${path}/key-limit`, { keys_max: keys.value() });
    await send("PUT", `${path}/quota`, { bytes: bytes.value(), objects: objects.value(), buckets: buckets.value() });
  }
  return { content: [fields(name), h("p", { class: "dim" }, "Limits over all buckets of the user. What is stored beyond a new limit stays."), fields(bytes, objects, buckets, keys)], name: name.value, save };
}

/** @type {(main: HTMLElement, route: { signal: AbortSignal }) => Promise<void>} */
export function show(main, { signal }) {
  const made = h("div", { "aria-live": "polite" });
  return showSheets(main, "Users", signal, Promise.resolve(made), collectionSheet({
    title: "Use and limits", noun: "user", about: "A user owns the buckets that its keys create, and sees no others. To lock one out, turn off its keys.",
    load: async () => /** @type {User[]} */ ((await get("/v1/users", {}, signal)).users),
    columns: [["Size"], ["Objects", "optional"], ["Buckets"], ["Own keys", "optional"]],
    cells: (one) => [sizeUse(one.bytes, one.quota.bytes), countUse(one.objects, one.quota.objects), countUse(one.buckets, one.buckets_max),
      one.keys_max ? `up to ${count(one.keys_max)}` : "not allowed"],
    editor: (user) => editor(user, made),
  }));
}
