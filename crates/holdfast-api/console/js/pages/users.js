// @ts-check
// Users: their kind, state, groups, policies and keys, and what each tenant stores.

import { get, send } from "../api.js";
import { collectionSheet, itemPath, showSheets } from "../collection.js";
import { variables } from "../credentials.js";
import { h, put } from "../dom.js";
import { USER_RULE, checkbox, choice, fields, refusal, secret, size, text, whole } from "../form.js";
import { counted } from "../format.js";
import { allOf, holderTerms, labelled, nameLinks, policyFields, policyLines, stateButton, stateSign, ticks, without } from "../identity.js";
import { inWords, policyWarnings } from "../policy.js";
import { paths } from "../router.js";
import { countUse, sizeUse } from "../sizes.js";

/**
 * @import { Editor } from "../collection.js"
 * @import { Holder } from "../identity.js"
 * @typedef {{ bytes: number | null, objects: number | null, buckets: number | null }} Quota
 * @typedef {Holder & { kind: "tenant" | "shared", groups: string[], boundary?: string | null, warnings?: string[], bytes: number | null,
 *   objects: number | null, buckets: number, buckets_max: number, keys_max: number, quota: Quota, keyCount: number, hasPassword: boolean }} User
 * @typedef {{ access_key_id: string, user?: string | null }} Key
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

/**
 * As in MinIO, a password is the secret of the key whose id is the user's name. `check` refuses what it can before anything is stored.
 * @type {(user: User | undefined) => import("../form.js").Control<string> & Record<"check" | "save", (name: string) => Promise<void>>}
 */
function passwordField(user) {
  const password = user?.hasPassword
    ? secret("New password", { pattern: "[!-~]{16,128}", title: "16 to 128 ASCII characters, without spaces", hint: "16 characters or more. It ends the old one's sessions and links" })
    : secret("Password", { minlength: 8, maxlength: 128, hint: "8 characters or more. Name and password also work as an S3 key" });
  return {
    ...password,
    async check(name) {
      if (!password.value()) return;
      if (user?.hasPassword) {
        // One route replaces the secrets of keys and those of the cluster, and the cluster's go first.
        const { secrets } = /** @type {{ secrets: { name: string }[] }} */ (await get("/v1/secrets"));
        if (secrets.some((one) => one.name === name)) throw refusal(`${name} also names a secret of the cluster`, "delete the user's key on the page Keys, and then set a password");
        return;
      }
      if (name.length < 3) throw refusal("a user with a password needs a name of at least 3 characters", "choose a longer name, or leave the password empty");
      const { keys } = /** @type {{ keys: Key[] }} */ (await get("/v1/keys"));
      if (keys.some((key) => key.access_key_id === name)) throw refusal(`another key has the ID ${name}`, "choose another name, or leave the password empty");
    },
    async save(name) {
      const value = password.value();
      if (!value) return;
      const saved = user?.hasPassword
        ? send("POST", `${itemPath("secrets", name)}/replace`, { value })
        : send("POST", "/v1/keys", { name: "password", user: name, access_key_id: name, secret_access_key: value }, { query: { reuse: true, once: true } });
      await saved.catch((problem) => {
        throw Object.assign(problem, { message: `the user is saved, but not its password: ${problem.message}`, stateChanged: true, whatToDo: `cancel, and edit ${name} again` });
      });
    },
  };
}

/** @type {(user: User | undefined, made: HTMLElement, signal: AbortSignal) => Promise<Editor>} */
async function editor(user, made, signal) {
  const [allPolicies, allGroups] = await Promise.all([allOf("policies", signal), allOf("groups", signal)]);
  const name = text("Name", { ...USER_RULE, required: true, value: user?.name, readonly: Boolean(user) });
  const kind = choice("Kind", KINDS.filter(([value]) => !user || value === user.kind));
  const password = passwordField(user);
  const groups = ticks("Groups", user?.groups, allGroups);
  const policies = policyFields(user, "user", allPolicies);
  const keepBoundary = checkbox("Keep the boundary, which must allow each request, too", true);
  const withKey = checkbox("Create a first key, instead of a password", true);
  password.input.addEventListener("input", () => { withKey.node.hidden = Boolean(password.value()); });
  const limits = limitFields(user);
  const showQuota = () => ["hidden", "disabled"].forEach((attribute) => limits.quota.toggleAttribute(attribute, kind.value() !== "tenant"));
  showQuota();
  kind.input.addEventListener("change", () => {
    showQuota();
    // Full access opens only its own buckets to a tenant, but all common ones to a shared user.
    const others = without(policies.named.value(), [FULL_ACCESS]);
    policies.named.set(kind.value() === "tenant" && !others.length && !groups.value().length ? [FULL_ACCESS] : others);
  });
  const change = () => ({
    ...policies.change(), join: without(groups.value(), user?.groups ?? []), leave: without(user?.groups ?? [], groups.value()),
    boundary: keepBoundary.value() ? undefined : "",
  });
  const unchanged = JSON.stringify(change());
  /** @type {(name: string) => Promise<void>} */
  async function save(name) {
    const path = itemPath("users", name);
    if (kind.value() === "tenant") {
      if (!user && !policies.named.value().length && !groups.value().length) throw refusal("a tenant without a policy or a group would get full-access", "tick a policy or a group");
      if (password.value() && !user?.hasPassword) throw refusal("a tenant cannot have a password", "leave it empty and give the tenant a key, or choose the kind shared");
    }
    await password.check(name);
    if (!user) await send("PUT", path, { kind: kind.value(), policies: policies.named.value(), groups: groups.value() });
    // A needless PATCH would be refused during an upgrade, when the limits can still be changed.
    else if (JSON.stringify(change()) !== unchanged) await send("PATCH", path, change());
    /** @type {(problem: Error) => never} */
    const partly = (problem) => {
      const isStored = !user || JSON.stringify(change()) !== unchanged;
      throw isStored ? Object.assign(problem, { stateChanged: true, whatToDo: `cancel, and finish ${name} on the pages Users and Keys` }) : problem;
    };
    await limits.save(path).catch(partly);
    await password.save(name);
    if (user || password.value() || !withKey.value()) return;
    const key = await send("POST", "/v1/keys", { name, user: name }).catch(partly);
    put(made, h("section", { class: "sheet new" }, h("h2", { class: "break" }, `The first key of ${name}`),
      h("p", {}, "Copy the secret now. It cannot be shown again. It also signs in to this console."), variables(key)));
  }
  const boundary = user?.boundary && h("div", {}, keepBoundary.node, inWords(user.boundary, "this user"));
  const content = [fields(name, password, kind), !user && withKey.node, policies.named.node, groups.node, policies.inline, boundary, fields(limits.keys), limits.quota];
  return { content, name: name.value, save };
}

/** @type {(signal: AbortSignal) => Promise<User[]>} */
async function load(signal) {
  /** @type {[{ users: User[] }, { keys: Key[] }]} */
  const [{ users }, { keys }] = await Promise.all([get("/v1/users", {}, signal), get("/v1/keys", {}, signal)]);
  const keyCounts = new Map();
  for (const { user } of keys) keyCounts.set(user, (keyCounts.get(user) ?? 0) + 1);
  const withPassword = new Set(keys.filter((key) => key.access_key_id === key.user).map((key) => key.user));
  return users.map((user) => ({ ...user, keyCount: keyCounts.get(user.name) ?? 0, hasPassword: withPassword.has(user.name) }));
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
