// @ts-check
// Users: their kind, state, groups, policies and keys, and what each tenant stores.

import { get, send } from "../api.js";
import { collectionSheet, itemPath, showSheets } from "../collection.js";
import { variables } from "../credentials.js";
import { h, put } from "../dom.js";
import { USER_RULE, checkbox, choice, fields, size, text, whole } from "../form.js";
import { counted } from "../format.js";
import { holderTerms, labelled, nameLinks, namesInput, namesOf, policyFields, policyLines, stateButton, stateSign, without } from "../identity.js";
import { inWords, policyWarnings } from "../policy.js";
import { paths } from "../router.js";
import { countUse, sizeUse } from "../sizes.js";

/**
 * @import { Editor } from "../collection.js"
 * @import { Holder } from "../identity.js"
 * @typedef {{ bytes: number | null, objects: number | null, buckets: number | null }} Quota
 * @typedef {Holder & { kind: "tenant" | "shared", groups: string[], boundary?: string | null, warnings?: string[], bytes: number | null,
 *   objects: number | null, buckets: number, buckets_max: number, keys_max: number, quota: Quota, keyCount: number }} User
 */

const KINDS = [["shared", "shared: works in the common buckets"], ["tenant", "tenant: owns its buckets"]];
const FULL_ACCESS = "full-access";

/** @type {(user: User | undefined) => { quota: HTMLElement, keys: HTMLElement, save: (path: string) => Promise<void> }} */
function limitFields(user) {
  const bytes = size("Size", user?.quota.bytes);
  const objects = whole("Objects", { value: user?.quota.objects, placeholder: "no limit" });
  const buckets = whole("Buckets", { value: user?.quota.buckets, placeholder: "1000" });
  const keys = whole("Keys", { value: user?.keys_max, placeholder: "20", hint: "With 0, the user cannot manage its keys" });
  const quota = h("fieldset", { class: "stack" },
    h("p", { class: "dim" }, "Limits over all buckets of the tenant. What is stored beyond a new limit stays."), fields(bytes, objects, buckets));
  const wanted = () => ({ bytes: bytes.value(), objects: objects.value(), buckets: buckets.value() });
  const before = JSON.stringify(wanted());
  return {
    quota, keys: keys.node,
    async save(path) {
      if (keys.value() !== user?.keys_max) await send("PUT", `${path}/key-limit`, { keys_max: keys.value() });
      if (!quota.hidden && JSON.stringify(wanted()) !== before) await send("PUT", `${path}/quota`, wanted());
    },
  };
}

/** @type {(user: User | undefined, made: HTMLElement, signal: AbortSignal) => Promise<Editor>} */
async function editor(user, made, signal) {
  const [policyNames, groupNames] = await Promise.all([namesOf("policies", signal), namesOf("groups", signal)]);
  const name = text("Name", { ...USER_RULE, required: true, value: user?.name, readonly: Boolean(user) });
  const kind = choice("Kind", KINDS.filter(([value]) => !user || value === user.kind));
  const groups = namesInput("Groups", user?.groups, groupNames);
  const policies = policyFields(user, "user", policyNames);
  const keepBoundary = checkbox("Keep the boundary, which must allow each request, too", true);
  const withKey = checkbox("Create a first key", true);
  const limits = limitFields(user);
  const showQuota = () => ["hidden", "disabled"].forEach((attribute) => limits.quota.toggleAttribute(attribute, kind.value() !== "tenant"));
  showQuota();
  kind.input.addEventListener("change", () => {
    showQuota();
    // Full access opens only its own buckets to a tenant, but all common ones to a shared user.
    const others = without(policies.named.value(), [FULL_ACCESS]);
    /** @type {HTMLInputElement} */ (policies.named.input).value = (kind.value() === "tenant" && !others.length ? [FULL_ACCESS] : others).join(", ");
  });
  const change = () => ({
    ...policies.change(), join: without(groups.value(), user?.groups ?? []), leave: without(user?.groups ?? [], groups.value()),
    boundary: keepBoundary.value() ? undefined : "",
  });
  const unchanged = JSON.stringify(change());
  /** @type {(name: string) => Promise<void>} */
  async function save(name) {
    const path = itemPath("users", name);
    if (!user) await send("PUT", path, { kind: kind.value(), policies: policies.named.value(), groups: groups.value() });
    // A needless PATCH would be refused during an upgrade, when the limits can still be changed.
    else if (JSON.stringify(change()) !== unchanged) await send("PATCH", path, change());
    await limits.save(path);
    if (user || !withKey.value()) return;
    const key = await send("POST", "/v1/keys", { name, user: name });
    put(made, h("section", { class: "sheet new" }, h("h2", { class: "break" }, `The first key of ${name}`),
      h("p", {}, "Copy the secret now. It cannot be shown again. It also signs in to this console."), variables(key)));
  }
  const boundary = user?.boundary && h("div", {}, keepBoundary.node, inWords(user.boundary, "this user"));
  return { content: [fields(name, kind), fields(groups, policies.named, limits.keys), policies.inline, boundary, limits.quota, !user && withKey.node], name: name.value, save };
}

/** @type {(signal: AbortSignal) => Promise<User[]>} */
async function load(signal) {
  /** @type {[{ users: User[] }, { keys: { user?: string | null }[] }]} */
  const [{ users }, { keys }] = await Promise.all([get("/v1/users", {}, signal), get("/v1/keys", {}, signal)]);
  const keyCounts = new Map();
  for (const { user } of keys) keyCounts.set(user, (keyCounts.get(user) ?? 0) + 1);
  return users.map((user) => ({ ...user, keyCount: keyCounts.get(user.name) ?? 0 }));
}

/** @type {(user: User) => unknown[]} */
const cells = (user) => [
  user.kind, stateSign(user),
  [user.groups.length > 0 && labelled("Groups", nameLinks("groups", user.groups)), policyLines(user),
    user.boundary && h("div", { class: "dim" }, "within a boundary"), policyWarnings(user.warnings)],
  h("a", { href: paths.filtered("keys", `user:${user.name}`) }, counted(user.keyCount, "key")),
  user.kind === "tenant" ? [sizeUse(user.bytes, user.quota.bytes), countUse(user.objects, user.quota.objects, "object"),
    countUse(user.buckets, user.buckets_max, "bucket")].map((figure) => h("div", {}, figure)) : "–",
];

/** @type {(main: HTMLElement, route: { signal: AbortSignal }) => Promise<void>} */
export function show(main, { signal }) {
  const made = h("div", { "aria-live": "polite" });
  return showSheets(main, "Users", signal, Promise.resolve(made), collectionSheet({
    title: "Who has which rights", noun: "user",
    about: "A user may do what its policies and those of its groups allow. Shared users work in the buckets that have no owner. A tenant owns the buckets that it creates.",
    load: () => load(signal),
    columns: [["Kind", "optional"], ["State"], ["Rights", "break name"], ["Keys", "optional"], ["Stores", "optional"]], cells,
    search: {
      terms: (user) => [`kind:${user.kind}`, ...holderTerms(user), ...user.groups.map((name) => `group:${name}`)],
      hint: "Such as ada, group:staff or state:disabled",
    },
    editor: (user) => editor(user, made, signal),
    actions: (user, run, refresh) => stateButton("users", user, "All its keys, sessions and links are refused until you turn it on again.", run, refresh),
    deletion: {
      detail: (user) => `Its keys are deleted too, and it has ${user.keyCount || "none"}. A user that owns buckets cannot be deleted.`,
      act: (user) => send("DELETE", itemPath("users", user.name)),
    },
  }));
}
