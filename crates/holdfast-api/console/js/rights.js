// The fields that say what an access key may do, and the sheet that changes that.

import { send } from "./api.js";
import { field, h, put } from "./dom.js";
import { when } from "./format.js";
import { problemSheet, say } from "./notice.js";
import { inWords, policyInput, policyWarnings } from "./policy.js";

const CHOICES = [["all", "all rights"], ["read", "read-only"], ["read,write", "read-write"],
  ["write", "write-only (also deletes)"], ["admin", "admin of buckets"], ["policy", "a policy in JSON"]];

/** `read()` gives the fields of a request, or null for a key without limits. */
export function rightsFields(policy) {
  const kind = h("select", {}, CHOICES.map(([value, title]) => h("option", { value }, title)));
  const buckets = h("input", { placeholder: "* for all", autocapitalize: "none" });
  const prefix = h("input", { placeholder: "all objects", autocapitalize: "none" });
  const until = h("input", { type: "datetime-local" });
  const text = policyInput(policy);
  const short = [field("Buckets, with commas", buckets), field("Prefix", prefix), field("Until (local time)", until)];
  const long = field("Policy", text);
  const update = () => {
    long.hidden = text.disabled = kind.value !== "policy";
    for (const one of short) one.hidden = ["all", "policy"].includes(kind.value);
    // A forgotten field must not open all buckets.
    buckets.required = !short[0].hidden;
  };
  kind.value = policy ? "policy" : "all";
  kind.addEventListener("change", update);
  update();
  const read = () => {
    if (kind.value === "all") return null;
    if (kind.value === "policy") return { policy: text.value };
    return {
      rights: kind.value.split(","), buckets: buckets.value !== "*" ? buckets.value.split(/[\s,]+/).filter(Boolean) : undefined,
      prefix: prefix.value || undefined, until: until.value ? new Date(until.value).toISOString() : undefined,
    };
  };
  return { fields: [h("div", { class: "row" }, field("Rights", kind), short), long], read };
}

export const rightsInWords = ({ policy, boundary, expires, user, warnings }) => [policy ? inWords(policy) : h("p", {}, "This key has all rights."), policyWarnings(warnings),
  ...(boundary ? [h("p", {}, "Its boundary must allow each request, too:"), inWords(boundary)] : []),
  ...(expires ? [h("p", {}, `Expiry: ${when(expires)}`)] : []),
  ...(policy && (boundary || expires) ? [h("p", {}, "Choosing all rights also removes boundary and expiry.")] : []),
  h("p", {}, user ? `These rights apply to the buckets of ${user}, and to data that other users share.` : "The key has no user, so these rights apply to the buckets of all owners."),
  h("p", { class: "dim" }, "The policy of a bucket can allow or forbid more. What is forbidden anywhere is refused.")];

export const userInput = (value = "") => h("input", { value, placeholder: "No user", "aria-label": "User", autocapitalize: "none" });

export function rightsSheet(key, changed) {
  const { fields, read } = rightsFields(key.policy);
  const title = `Rights of ${key.name || key.access_key_id}`;
  const wrong = h("div");
  const user = userInput(key.user);
  const set = (what, body) => send(body ? "PUT" : "DELETE", `/v1/keys/${encodeURIComponent(key.access_key_id)}/${what}`, body);
  const save = h("button", { type: "submit", class: "main" }, "Replace the rights");
  const form = h("form", { class: "sheet stack new", "aria-label": title, on: { submit: async (event) => {
    event.preventDefault();
    save.disabled = true;
    try {
      // In this order, the key never lacks both limits in between.
      let now = user.value && user.value !== key.user ? await set("user", { user: user.value }) : key;
      // A needless DELETE would remove the boundary and the expiry.
      if (read() || now.policy) now = await set("policy", read() ?? undefined);
      if (!user.value && now.user) now = await set("user");
      form.replaceWith(rightsSheet(now, changed));
      say("The rights are replaced.");
      changed();
    } catch (problem) {
      put(wrong, problemSheet(problem));
      save.disabled = false;
    }
  } } }, h("h2", { class: "break" }, title), rightsInWords(key), field("User", user), fields, wrong,
  h("div", { class: "row" }, save, h("button", { type: "button", on: { click: () => form.remove() } }, "Close")));
  setTimeout(() => form.querySelector("select").focus());
  return form;
}
