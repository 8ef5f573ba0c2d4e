// @ts-check
// Groups, which give their policies to all their members.

import { get, send } from "../api.js";
import { collectionSheet, itemPath, showSheets } from "../collection.js";
import { fields, refusal, text } from "../form.js";
import { GROUP_OR_POLICY_RULE, allOf, holderTerms, nameLinks, namesInput, policyFields, policyLines, stateButton, stateSign, without } from "../identity.js";
import { paths } from "../router.js";

/**
 * @import { Editor } from "../collection.js"
 * @import { Holder } from "../identity.js"
 * @typedef {Holder & { members: string[] }} Group
 */

/** @type {(group: Group | undefined, signal: AbortSignal) => Promise<Editor>} */
async function editor(group, signal) {
  const [allPolicies, users] = await Promise.all([allOf("policies", signal), allOf("users", signal)]);
  const userNames = users.map((user) => user.name);
  const name = text("Name", { ...GROUP_OR_POLICY_RULE, value: group?.name, readonly: Boolean(group) });
  const policies = policyFields(group, "group", allPolicies);
  // A group can have thousands of members, so no field holds them all.
  const joining = namesInput("Add members", userNames);
  const leaving = namesInput("Remove members", group?.members ?? []);
  /** @type {(name: string) => Promise<void>} */
  async function save(name) {
    // Each member is a request of its own, so a typing error must be found before the first one.
    const [unknown] = without([...joining.value(), ...leaving.value()], userNames);
    if (unknown) throw refusal(`there is no user ${unknown}`, "correct the name, or create it on the page Users");
    await send(group ? "PATCH" : "PUT", itemPath("groups", name), group ? policies.change() : { policies: policies.named.value() });
    for (const user of leaving.value()) await send("PATCH", itemPath("users", user), { leave: [name] });
    for (const user of joining.value()) await send("PATCH", itemPath("users", user), { join: [name] });
  }
  return { content: [fields(name), policies.named.node, policies.inline, fields(joining, Boolean(group?.members.length) && leaving)], name: name.value, save };
}

/** @type {(main: HTMLElement, route: { signal: AbortSignal }) => Promise<void>} */
export function show(main, { signal }) {
  return showSheets(main, "Groups", signal, collectionSheet({
    title: "Teams and their policies", noun: "group", about: "The members of a group have its policies, beside their own.",
    load: async () => /** @type {Group[]} */ ((await get("/v1/groups", {}, signal)).groups),
    columns: [["State"], ["Rights", "break name"], ["Members", "break optional"]],
    cells: (group) => [stateSign(group), policyLines(group),
      group.members.length ? nameLinks("users", group.members, paths.filtered("users", `group:${group.name}`)) : "none"],
    search: { terms: holderTerms, hint: "Such as staff or policy:read-access" },
    editor: (group) => editor(group, signal),
    actions: (group, run, refresh) =>
      stateButton("groups", group, "All requests of its members are refused, also those that other policies allow.", run, refresh),
    deletion: { detail: () => "Only a group without members can be deleted.", act: (group) => send("DELETE", itemPath("groups", group.name)) },
  }));
}
