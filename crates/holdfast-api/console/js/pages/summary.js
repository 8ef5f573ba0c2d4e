// @ts-check
// All settings of a bucket on one page. Each leads to the page that changes it.

import { get } from "../api.js";
import { facts, h, put } from "../dom.js";
import { bytes, counted } from "../format.js";
import { hasAcls } from "../ownership.js";
import { bucketTabs } from "../tabs.js";
import { pageHead, pagePath, restPath } from "../versions.js";

/**
 * @import { Route, Versioning } from "../versions.js"
 * @typedef {{ n: number, erasure?: string, mode?: string, conflict: string }} Storage
 * @typedef {{ policy?: object, public: boolean }} Policy
 * @typedef {{ user?: string, object_ownership: string, public_acl: boolean, unsigned_writes: boolean }} Ownership
 * @typedef {{ Rules: { Status: string }[] }} Rules
 * @typedef {{ Rules: { ApplyServerSideEncryptionByDefault?: { KMSMasterKeyID?: string } }[] }} Encryption
 */

/** @type {(word: string) => HTMLElement} */
const warningTag = (word) => h("span", { class: "tag watch" }, word);

/** @type {(configuration: Rules) => string} */
function rulesText({ Rules: rules }) {
  const disabled = rules.filter((rule) => rule.Status === "Disabled").length;
  return `${counted(rules.length, "rule")}${disabled ? `, ${disabled} disabled` : ""}`;
}

/** @type {(policy: Policy, ownership: Ownership) => unknown} */
function accessText(policy, ownership) {
  const reading = policy.public || ownership.public_acl ? warningTag("public")
    : hasAcls(ownership) ? "private, except for objects whose ACL is public" : "private";
  return [reading, policy.policy && ", with a policy", ownership.unsigned_writes && [" ", warningTag("unsigned writes")]];
}

/** @type {(now: Versioning) => string} */
function lockText({ object_lock: isOn, default_retention: period }) {
  if (!period) return isOn ? "on, without a default" : "off";
  return `${period.years ? counted(period.years, "year") : counted(period.days, "day")} in ${period.mode} mode`;
}

/** @type {(configuration: Encryption) => string} */
function encryptionText({ Rules: [{ ApplyServerSideEncryptionByDefault: used }] }) {
  if (!used) return "only if a client asks";
  return used.KMSMasterKeyID ? `with the key ${used.KMSMasterKeyID}` : "with the cluster's key";
}

/** @type {(main: HTMLElement, route: Route) => Promise<void>} */
export async function show(main, { name, signal }) {
  /** @type {(resource: string) => ReturnType<typeof get>} */
  const read = (resource) => get(restPath(name, resource), {}, signal);
  /** @type {<T>(kind: string, none: string, text: (configuration: T) => unknown) => Promise<unknown>} */
  const configured = (kind, none, text) => read(`configurations/${kind}`).then(({ configuration }) => (configuration ? text(configuration) : none));
  /** @type {Storage} */
  const storage = await get(`/v1/buckets/${encodeURIComponent(name)}`, {}, signal);
  /** @type {[Promise<Ownership>, Promise<Versioning>]} */
  const [ownership, versioning] = [read("ownership"), read("versioning")];
  /** @type {[string, string, Promise<unknown>][]} */
  const settings = [
    ["Access", "access", Promise.all([read("policy"), ownership]).then(([policy, owned]) => accessText(policy, owned))],
    ["Owner", "access", ownership.then((now) => now.user ?? "no user")],
    ["Versioning", "versioning", versioning.then((now) => [now.versioning, now.keep_versions_days ? `; old versions stay for ${counted(now.keep_versions_days, "day")}` : ""])],
    ["Object lock", "versioning", versioning.then(lockText)],
    ["Expiry", "rules", configured("lifecycle", "never", rulesText)],
    ["Quota", "rules", configured("quota", "none", (/** @type {{ Bytes?: number, Objects?: number }} */ now) =>
      [now.Bytes !== undefined && bytes(now.Bytes), now.Objects !== undefined && counted(now.Objects, "object")].filter(Boolean).join(" and "))],
    ["Encryption", "rules", configured("encryption", "only if a client asks", encryptionText)],
    ["Tags", "rules", configured("tagging", "none", (/** @type {{ TagSet: { Key: string, Value: string }[] }} */ now) =>
      now.TagSet.map((tag) => `${tag.Key}=${tag.Value}`).join(", "))],
    ["Events", "rules", configured("notification", "none", (/** @type {object} */ now) => counted(Object.values(now).flat().length, "rule"))],
    ["Replication", "rules", configured("replication", "none", rulesText)],
    ["Website", "web", read("configurations/website").then(({ url }) => (url ? h("a", { href: url }, url) : "none"))],
    ["CORS", "web", configured("cors", "no rules", (/** @type {{ CORSRules: object[] }} */ now) => counted(now.CORSRules.length, "rule"))],
  ];
  // A key may lack the right to read some settings, and must not take those for unset.
  const rows = await Promise.all(settings.map(async ([title, page, value]) => [h("a", { href: pagePath(name, page) }, title),
    await value.catch((/** @type {Error} */ problem) => h("span", { class: "dim" }, `unknown: ${problem.message}`))]));
  if (signal.aborted) return;
  put(main, pageHead(name, "", "Summary"), bucketTabs(name, "Summary"), h("section", { class: "sheet", "aria-label": "Settings" }, facts([...rows,
    ["Stored as", storage.erasure ? `erasure code ${storage.erasure}` : `up to ${counted(storage.n, "copy", "copies")}`],
    ["Concurrent writes", storage.mode === "strict" ? "strict: one after the other" : storage.conflict === "siblings" ? "all are kept" : "newest wins"],
  ])));
}
