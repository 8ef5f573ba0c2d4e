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

/** @type {(policy: Policy) => boolean} */
const isUsed = ({ users, groups, roles }) => users.length + groups.length + roles.length > 0;

/** @type {(policy: Policy) => unknown} */
function uses(policy) {
  const { name, users, groups, roles } = policy;
  if (!isUsed(policy)) return h("span", { class: "dim" }, "nobody");
  return [groups.length > 0 && labelled("Groups", nameLinks("groups", groups, paths.filtered("groups", `policy:${name}`))),
    users.length > 0 && labelled("Users", nameLinks("users", users, paths.filtered("users", `policy:${name}`))),
    roles.length > 0 && labelled("Roles", h("a", { href: "/console/roles" }, roles.join(", ")))];
}

/** @type {(policy: Policy) => unknown} */
function rights(policy) {
  // Every cluster has MinIO's built-in policies, so their warnings stay folded until somebody has one.
  const isFolded = policy.built_in && policy.dialect === "minio" && !isUsed(policy);
  return [
    policy.description && h("p", { class: "dim" }, policy.description),
    h("div", { class: "policy-rights" },
      // The words describe AWS's meaning of a statement, and MinIO's can differ.
      policy.dialect === "aws" ? inWords(policy.policy, "its holder") : policyText("In MinIO's dialect", policy.policy, false, isFolded ? policy.warnings : []),
      policy.built_in && h("span", { class: "tag" }, "built in"), policy.makes_operator && h("span", { class: "tag watch" }, "makes an operator")),
    !isFolded && policyWarnings(policy.warnings)];
}

/**
 * The operator's own policies come first, and MinIO's built-in ones last.
 * @type {(policy: Policy) => number}
 */
const rank = ({ built_in: isBuiltIn, name }) => (!isBuiltIn ? 0 : UNCHANGEABLE.includes(name) ? 1 : 2);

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
    load: async () => /** @type {Policy[]} */ ((await get("/v1/policies", {}, signal)).policies).toSorted((a, b) => rank(a) - rank(b)),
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
