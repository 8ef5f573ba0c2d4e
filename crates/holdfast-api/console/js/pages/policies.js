// @ts-check
// Named policies, and the users, groups and roles that have each.

import { get, send } from "../api.js";
import { collectionSheet, itemPath, showSheets } from "../collection.js";
import { h } from "../dom.js";
import { choice, fields, moreSettings, text } from "../form.js";
import { GROUP_OR_POLICY_RULE, labelled, nameLinks } from "../identity.js";
import { inWords, policyText, policyWarnings } from "../policy.js";
import { rightsFields } from "../rights.js";
import { paths } from "../router.js";

/**
 * @import { Editor } from "../collection.js"
 * @typedef {{ name: string, policy: string, dialect: "aws" | "minio", description: string, built_in: boolean, makes_operator: boolean,
 *   users: string[], groups: string[], roles: string[], warnings?: string[] }} Policy
 */

/** The other built-in policies are MinIO's, which its scripts overwrite. */
const UNCHANGEABLE = ["full-access", "read-access"];

/** @type {(policy: Policy) => unknown} */
function uses({ name, users, groups, roles }) {
  if (!users.length && !groups.length && !roles.length) return h("span", { class: "dim" }, "nobody");
  return [groups.length > 0 && labelled("Groups", nameLinks("groups", groups, paths.filtered("groups", `policy:${name}`))),
    users.length > 0 && labelled("Users", nameLinks("users", users, paths.filtered("users", `policy:${name}`))),
    roles.length > 0 && labelled("Roles", h("a", { href: "/console/roles" }, roles.join(", ")))];
}

/** @type {(policy: Policy) => unknown} */
const rights = (policy) => [
  policy.description && h("p", {}, policy.description),
  // The words describe AWS's meaning of a statement, and MinIO's can differ.
  policy.dialect === "aws" ? inWords(policy.policy, "its holder") : policyText("In MinIO's dialect", policy.policy),
  policy.built_in && h("span", { class: "tag" }, "built in"), " ", policy.makes_operator && h("span", { class: "tag watch" }, "makes an operator"),
  policyWarnings(policy.warnings)];

/** @type {(policy: Policy | undefined) => Editor} */
function editor(policy) {
  const name = text("Name", { ...GROUP_OR_POLICY_RULE, value: policy?.name, readonly: Boolean(policy) });
  const description = text("Description", { value: policy?.description, placeholder: "optional" });
  const allows = rightsFields(policy?.policy, { isNamed: true });
  const dialect = choice("Dialect of the JSON", [["aws", "AWS's"], ["minio", "MinIO's"]], policy?.dialect);
  return {
    content: [fields(name, description), allows.fields, moreSettings(fields(dialect)), policy && h("div", { class: "break" }, "A change holds at once for: ", uses(policy))],
    name: name.value,
    save(name) {
      const wanted = allows.read();
      return send("PUT", itemPath("policies", name), { allows: wanted, dialect: wanted?.policy ? dialect.value() : "aws", description: description.value() });
    },
  };
}

/** @type {(main: HTMLElement, route: { signal: AbortSignal }) => Promise<void>} */
export function show(main, { signal }) {
  return showSheets(main, "Policies", signal, collectionSheet({
    title: "Named policies", noun: "policy", about: "Write rights once, and attach them to groups, users and roles.",
    load: async () => /** @type {Policy[]} */ ((await get("/v1/policies", {}, signal)).policies).toSorted((a, b) => Number(a.built_in) - Number(b.built_in)),
    columns: [["Rights", "break optional"], ["Used by", "break name"]],
    cells: (policy) => [rights(policy), uses(policy)],
    search: { terms: ({ users, groups }) => [...users.map((name) => `user:${name}`), ...groups.map((name) => `group:${name}`)], hint: "Such as readers or group:staff" },
    editor, isFixed: (policy) => UNCHANGEABLE.includes(policy.name),
    deletion: {
      isOffered: (policy) => !policy.built_in,
      detail: () => "Only a policy that no user, group or role has can be deleted.", act: (policy) => send("DELETE", itemPath("policies", policy.name)),
    },
  }));
}
