// @ts-check
// Roles, which give rights to temporary keys, and the OpenID Connect providers at which people sign in.

import { get, send } from "../api.js";
import { collectionSheet, itemPath, showSheets } from "../collection.js";
import { h, put } from "../dom.js";
import { NAME_RULE, checkbox, choice, fields, lines, moreSettings, rows, secret, text, whole, words } from "../form.js";
import { when } from "../format.js";
import { allOf, labelled, nameLinks, ticks } from "../identity.js";
import { inWords, policyWarnings } from "../policy.js";
import { keyId, rightsFields } from "../rights.js";

/**
 * @import { Editor } from "../collection.js"
 * @import { Named } from "../identity.js"
 * @typedef {{ name: string, policy: string, policies: string[], trusts: string[], duration_s_max: number, until: string | null, warnings?: string[] }} Role
 * @typedef {{ name: string, issuer: string, client_id: string, groups_claim: string | null, console: boolean, scopes: string[],
 *   other_origins: string[], trusted_clients?: string[], ca: string | null, keys?: string, groups_name_policies?: boolean }} Provider
 */

/**
 * Splits `group:corp:analysts` into its kind, `group:corp:`, and the name.
 * @type {(trust: string) => string[]}
 */
const splitTrust = (trust) => /^((?:user|key|(?:group|subject):[^:]*):)(.*)$/s.exec(trust)?.slice(1) ?? ["", trust];

/** @type {(kind: string) => string} */
function kindInWords(kind) {
  const [word, provider] = kind.split(":");
  return { user: "user", key: "access key", group: `group at ${provider}`, subject: `person at ${provider}` }[word] ?? kind;
}

/** @type {(role: Role | undefined, providers: string[], allPolicies: Named[]) => Editor} */
function roleEditor(role, providers, allPolicies) {
  const name = text("Name", { ...NAME_RULE, value: role?.name, readonly: Boolean(role) });
  const trusted = role?.trusts.map(splitTrust) ?? [[]];
  // A role may still name a provider that was deleted.
  const kinds = new Set([...providers.flatMap((one) => [`group:${one}:`, `subject:${one}:`]), "user:", "key:", ...trusted.flatMap((one) => one.slice(0, 1))]);
  const trusts = rows("trusted client", trusted, ([kind, who]) =>
    [choice("Trusts the", [...kinds].map((one) => [one, kindInWords(one)]), kind), text("Its name or ID", { required: true, value: who })]);
  const rights = rightsFields(role?.policy, { isRole: true, hasNone: role && !role.policy, until: role?.until });
  const policies = ticks("Named policies", role?.policies, allPolicies);
  const secondsNow = role?.duration_s_max ?? 12 * 3600;
  const minutesNow = Math.ceil(secondsNow / 60);
  const minutes = whole("A sign-in or key lasts at most (minutes)", { min: 1, max: 7 * 24 * 60, required: true, value: minutesNow });
  return {
    content: [fields(name), trusts.node, rights.fields, policies.node, moreSettings(fields(minutes))],
    name: name.value,
    save: async (name) => send("PUT", itemPath("roles", name), {
      allows: rights.read(), policies: policies.value(),
      trusts: await Promise.all(trusts.value().map(async ([kind, who]) => kind + (kind === "key:" ? await keyId(who) : who))),
      duration_s_max: minutes.value() === minutesNow ? secondsNow : Number(minutes.value()) * 60,
    }),
  };
}

/** @type {(provider: Provider | undefined) => Editor} */
function providerEditor(provider) {
  const name = text("Name", { ...NAME_RULE, value: provider?.name, readonly: Boolean(provider) });
  const issuer = text("Issuer", { type: "url", required: true, value: provider?.issuer, hint: "The provider's URL" });
  const id = text("Client ID", { required: true, value: provider?.client_id });
  const key = secret("Client secret", { hint: provider ? "Enter it again, or it is removed" : "If the provider wants one" });
  const isOffered = checkbox("People sign in to the console with it", provider?.console ?? true);
  const namesPolicies = checkbox("Each group in a token gives the policy of the same name", provider?.groups_name_policies);
  const claim = text("Claim with the groups", { value: provider?.groups_claim, placeholder: "groups" });
  const scopes = words("Scopes", provider?.scopes, { placeholder: "profile, email" });
  const origins = words("Other origins", provider?.other_origins, { hint: "If its keys are not at the issuer's host" });
  const clients = words("Other trusted client IDs", provider?.trusted_clients);
  const ca = lines("Certificate authority", { value: provider?.ca, hint: "In PEM, if a private one has signed the provider's certificate" });
  const keys = lines("Public keys", { value: provider?.keys, hint: "A JWK Set, if the nodes cannot fetch it. Not for signing in to the console" });
  const redirect = h("code");
  const showRedirect = () => put(redirect, `${location.origin}/console/sign-in/${name.value() || "NAME"}`);
  name.input.addEventListener("input", showRedirect);
  return {
    content: [fields(name, issuer), fields(id, key), isOffered.node, namesPolicies.node, h("p", { class: "dim" }, "At the provider, allow the redirect URI ", showRedirect(), "."),
      provider && h("p", {}, "Another issuer, client ID or claim, or one trusted client fewer, ends its sessions and temporary keys."),
      moreSettings(fields(claim, scopes, origins, clients), ca.node, keys.node)],
    name: name.value,
    save: (name) => send("PUT", itemPath("oidc", name), {
      issuer: issuer.value(), client_id: id.value(), client_secret: key.value() || null, console: isOffered.value(), groups_claim: claim.value() || null,
      groups_name_policies: namesPolicies.value(),
      scopes: scopes.value(), other_origins: origins.value(), trusted_clients: clients.value(), ca: ca.value() || null, keys: keys.value() || undefined,
    }),
  };
}

/** @type {(main: HTMLElement, route: { signal: AbortSignal }) => Promise<void>} */
export function show(main, { signal }) {
  const warnings = h("div", { class: "stack after" });
  /** @type {() => Promise<Provider[]>} */
  async function providers() {
    const answer = await get("/v1/oidc", {}, signal);
    put(warnings, policyWarnings(answer.warnings));
    return Object.entries(answer.providers).map(([name, provider]) => ({ .../** @type {Provider} */ (provider), name }));
  }
  return showSheets(main, "Roles", signal, collectionSheet({
    title: "Who gets which rights", noun: "role", about: "A role gives its rights to people who sign in at a provider, and to programs that ask for a temporary key.",
    load: async () => /** @type {Role[]} */ ((await get("/v1/roles", {}, signal)).roles),
    columns: [["Trusts", "break"], ["Rights", "optional"]],
    cells: (role) => [
      [role.trusts.map(splitTrust).map(([kind, who]) => h("div", {}, `${kindInWords(kind)}: `, h("code", {}, who))), role.until && h("div", { class: "dim" }, `until ${when(role.until)}`)],
      [role.policy && inWords(role.policy), role.policies.length > 0 && labelled("Policies", nameLinks("policies", role.policies)), policyWarnings(role.warnings)]],
    editor: async (role) => roleEditor(role, (await providers()).map((one) => one.name), await allOf("policies", signal)),
    deletion: { detail: () => "Sessions and temporary keys lose its rights at once.", act: (role) => send("DELETE", itemPath("roles", role.name)) },
  }), collectionSheet({
    title: "OpenID Connect", noun: "provider", about: "People and programs prove who they are at a provider, such as Keycloak or Kubernetes. Roles then give them rights.",
    load: providers,
    columns: [["Issuer", "break"], ["Client ID", "break optional"], ["For", "optional"]],
    cells: (one) => [one.issuer, one.client_id, [one.console ? "console and programs" : "programs", one.groups_name_policies && h("div", { class: "dim" }, "groups name policies")]],
    editor: providerEditor,
    deletion: { detail: () => "Its sessions and temporary keys end for good.", act: (one) => send("DELETE", itemPath("oidc", one.name)) },
  }), Promise.resolve(warnings));
}
