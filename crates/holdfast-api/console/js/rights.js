// The fields that say what an access key may do, and the sheet that changes that.

import { get, send } from "./api.js";
import { h } from "./dom.js";
import { USER_RULE, button, choice, fields, form, refusal, text, words } from "./form.js";
import { when } from "./format.js";
import { say } from "./notice.js";
import { inWords, policyInput, policyWarnings } from "./policy.js";
import { localTime } from "./versions.js";

const CHOICES = [["all", "all rights"], ["read", "read-only"], ["read,write", "read-write"],
  ["write", "write-only (also deletes)"], ["admin", "admin of buckets"], ["replicate", "fill replicas"], ["policy", "a policy in JSON"]];

/**
 * `read()` gives the fields of a request, or null for a key without limits. Roles and named policies always have limits, and the
 * end of a role is no part of its policy. A named policy has no end. `hasNone` is for a role that has only named policies.
 * @param {string} [policy]
 * @param {{ isRole?: boolean, isNamed?: boolean, isNewKey?: boolean, hasNone?: boolean, until?: string | null }} [options]
 */
export function rightsFields(policy, { isRole = false, isNamed = false, isNewKey = false, hasNone = false, until: untilNow } = {}) {
  const choices = isRole ? [...CHOICES.slice(1), ["none", "only its named policies"]] : CHOICES.slice(isNamed ? 1 : 0);
  const kind = choice("Rights", choices, hasNone ? "none" : isNewKey ? "read" : policy && "policy");
  const buckets = words("Buckets, with commas", [], { placeholder: "* for all" });
  const prefix = text("Prefix", { placeholder: "all objects" });
  const until = text("Until (local time)", { type: "datetime-local", value: localTime(untilNow), step: untilNow && 1 });
  const long = policyInput("Policy", policy);
  const update = () => {
    long.node.hidden = long.input.disabled = kind.value() !== "policy";
    buckets.node.hidden = prefix.node.hidden = ["all", "none", "policy"].includes(kind.value());
    until.node.hidden = isNamed || (buckets.node.hidden && !isRole);
    // A forgotten field must not open all buckets.
    buckets.input.required = !buckets.node.hidden;
  };
  kind.input.addEventListener("change", update);
  update();
  const read = () => {
    const end = until.value() && !until.node.hidden ? new Date(until.value()).toISOString() : undefined;
    if (kind.value() === "all") return null;
    if (kind.value() === "none") return { until: end };
    if (kind.value() === "policy") return { policy: long.value(), until: end };
    return { rights: kind.value().split(","), buckets: buckets.value().join() !== "*" ? buckets.value() : undefined, prefix: prefix.value() || undefined, until: end };
  };
  return { fields: [fields(kind, buckets, prefix, until), long.node], read };
}

/** What a key that sees the past reads, in words. Undefined for any other boundary. */
export function pastInWords(boundary) {
  if (!boundary?.startsWith('{"SeesThePast"')) return undefined;
  const { Bucket, Prefix, At } = JSON.parse(boundary).SeesThePast;
  return `${Bucket}${Prefix ? `/${Prefix}` : ""} as it was at ${when(At)}`;
}

/** The actions in the statements of a ready-made policy, and the right for which each list stands. */
const RIGHT_OF = new Map([
  ["s3:GetBucketLocation", ""], ["s3:ListBucket,s3:ListBucketVersions", ""], ["s3:ListBucket,s3:ListBucketVersions,s3:ListBucketMultipartUploads", ""],
  ["s3:GetObject*", "read"], ["s3:*", "admin"], ["s3:ReplicateObject,s3:ReplicateDelete", "replicate"],
  ["s3:PutObject,s3:DeleteObject,s3:PutObjectTagging,s3:DeleteObjectTagging,s3:AbortMultipartUpload,s3:ListMultipartUploadParts", "write"],
]);

/** A ready-made policy in the words of `holdfast key list`, such as "read on photos". Undefined for a policy that may allow anything else. */
function scopeInWords(policy) {
  const statements = [JSON.parse(policy).Statement].flat();
  const allowing = statements.filter((one) => one.Effect === "Allow");
  const rights = allowing.map((one) => (Array.isArray(one.Resource) ? RIGHT_OF.get(String(one.Action)) : undefined));
  if (rights.includes(undefined) || !rights.some(Boolean)) return undefined;
  const paths = (some) => [...new Set(some.flatMap((one) => one.Resource).map((arn) => String(arn).replace("arn:aws:s3:::", "")))];
  const objects = paths(allowing.filter((_, at) => rights[at])).filter((path) => path.includes("/"));
  if (!paths(allowing).every((path) => objects.some((listed) => listed === path || listed.startsWith(`${path}/`)))) return undefined;
  const places = objects.map((path) => (path === "*/*" ? "all buckets" : path.replace(/^([^/]*)\/\*$|\*$/, "$1").replace(/\$\{([*?$])\}/g, "$1")));
  const end = statements.find((one) => one.Effect === "Deny" && one.Action === "*")?.Condition?.DateGreaterThanEquals?.["aws:CurrentTime"];
  return `${rights.filter(Boolean).join(", ")} on ${places.join(", ")}${end ? ` until ${when(end)}` : ""}`;
}

/** What a key may do, in a few words. */
export function rightsInShort({ policy, boundary, user }) {
  if (pastInWords(boundary)) return "sees the past";
  return (policy ? scopeInWords(policy) ?? "by its own policy" : user ? "as its user" : "all") + (boundary ? ", within a boundary" : "");
}

/**
 * The id of the key that has this id or name. If none has, it is the text itself, so that the node says what it lacks.
 * @type {(text: string) => Promise<string>}
 */
export async function keyId(text) {
  const { keys } = await get("/v1/keys");
  if (keys.some((key) => key.access_key_id === text)) return text;
  const ids = keys.filter((key) => key.name === text).map((key) => key.access_key_id);
  if (ids.length > 1) throw refusal(`${ids.length} keys have the name ${text}`, `write the id of one, such as ${ids[0]}`);
  return ids[0] ?? text;
}

const boundaryInWords = (boundary) => (pastInWords(boundary) ? [h("p", { class: "break" }, `It only reads ${pastInWords(boundary)}.`)]
  : [h("p", {}, "Its boundary must allow each request, too:"), inWords(boundary)]);

export const rightsInWords = ({ policy, boundary, expires, user, warnings }) => [policy ? inWords(policy) : h("p", {}, user ? "This key has all rights of its user." : "This key has all rights."), policyWarnings(warnings),
  ...(boundary ? boundaryInWords(boundary) : []),
  ...(expires ? [h("p", {}, `Expiry: ${when(expires)}`)] : []),
  h("p", {}, user ? `It can do no more than the user ${user} may.` : "The key has no user, so these rights apply to the buckets of all owners."),
  h("p", { class: "dim" }, "The policy of a bucket can allow or forbid more. What is forbidden anywhere is refused.")];

export const userInput = (value) => text("User", { ...USER_RULE, value, placeholder: "No user" });

export function rightsSheet(key, changed) {
  const rights = rightsFields(key.policy);
  const label = `Rights of ${key.name || key.access_key_id}`;
  const user = userInput(key.user);
  const set = (what, body) => send(body ? "PUT" : "DELETE", `/v1/keys/${encodeURIComponent(key.access_key_id)}/${what}`, body);
  async function submit() {
    const [owner, wanted] = [user.value(), rights.read()];
    // In this order, the key never lacks both limits in between.
    let now = owner && owner !== key.user ? await set("user", { user: owner }) : key;
    // A needless DELETE would remove the boundary and the expiry.
    if (wanted || now.policy) now = await set("policy", wanted ?? undefined);
    if (!owner && now.user) now = await set("user");
    sheet.replaceWith(rightsSheet(now, changed));
    say("The rights are replaced.");
    changed();
  }
  const sheet = h("div", { class: "sheet new" }, form({ label, button: "Replace the rights", submit, isMain: true, beside: button("Close", () => sheet.remove()) },
    h("h2", { class: "break" }, label), rightsInWords(key),
    key.policy && (key.boundary || key.expires) && !pastInWords(key.boundary) && h("p", {}, "Choosing all rights also removes boundary and expiry."), fields(user), rights.fields));
  setTimeout(() => sheet.querySelector("select").focus());
  return sheet;
}
