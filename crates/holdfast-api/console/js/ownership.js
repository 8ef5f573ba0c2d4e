// The owner of a bucket, whether it has ACLs and takes unsigned writes, and the cluster's defaults.

import { get, send } from "./api.js";
import { h, put } from "./dom.js";
import { feedback, fields } from "./form.js";
import { userInput } from "./rights.js";

const OFF = "BucketOwnerEnforced";
export const hasAcls = (bucket) => bucket.object_ownership !== OFF;

/** `onKnown` gets the ownership whenever it is read or changed. */
export function ownershipSheet(name, session, onKnown) {
  const path = `/v1/buckets/${encodeURIComponent(name)}/ownership`;
  const sheet = h("section", { class: "sheet stack" });
  function draw(now) {
    onKnown(now);
    const [user, asked] = [userInput(now.user), feedback()];
    const ask = (button, detail, wanted) => h("button", { on: { click: () => asked.run(() => ({
      question: `${button}?`, detail, word: name, button, act: () => send("PUT", path, wanted()).then(draw),
    })) } }, `${button}…`);
    put(sheet, h("h2", {}, "Owner and ACLs ", now.public_acl && h("span", { class: "tag watch" }, "public by ACL")),
      h("p", {}, `It belongs to ${now.user ?? "no user"}. ACLs are ${hasAcls(now) ? `on (${now.object_ownership}), so objects may be public` : "off"}.`),
      h("p", { class: "dim" }, "ACLs are an older way to grant access, object by object. Leave them off unless a client needs them."),
      session.manages_keys && fields(user, ask("Change the owner", "The policy and all grants stay.", () => ({ user: user.value() }))),
      h("div", { class: "row" },
        hasAcls(now) ? ask("Turn ACLs off", "No grant counts then.", () => ({ object_ownership: OFF }))
          : ask("Turn ACLs on", "Clients can then make objects public, and earlier ACLs of objects count again.", () => ({ object_ownership: "ObjectWriter" }))),
      now.writers_replace_all && h("p", {}, "Its grant WRITE also covers the objects of others until the ACL is set again."),
      h("p", {}, now.unsigned_writes ? [h("span", { class: "tag watch" }, "unsigned writes"), " Anybody can write without a key where the policy or the ACL allows it."]
        : "Unsigned writes are off: nobody can write without a key, whatever the policy or the ACL allows. Only an operator can turn them on."),
      session.manages_keys && h("div", { class: "row" }, now.unsigned_writes
        ? ask("Turn unsigned writes off", "Every write then needs a key.", () => ({ unsigned_writes: false }))
        : ask("Turn unsigned writes on", "Anybody who reaches the cluster can then write where the policy or the ACL allows it. Give the bucket a quota first.", () => ({ unsigned_writes: true }))), asked.node);
  }
  get(path).then(draw, (problem) => put(sheet, problem.message));
  return sheet;
}

/** The field of each default, what it is called, its value when it is turned on, and what that means. */
const DEFAULTS = [
  ["ignore_acl_headers", "Ignore ACL headers", true, "While a bucket has ACLs turned off, a write that asks for one succeeds without it."],
  ["cors_origins", "Allow other origins", ["*"], "Web pages of every origin can use the buckets that have no CORS rules, without cookies."],
  ["drop_leading_slashes", "Drop leading slashes", true, "S3 reads the key /a as a, unless a bucket says otherwise."],
  ["unsigned_writes_follow_policy", "Let unsigned writes follow policies", true, "A bucket policy that an operator sets can let anybody write without a key."],
  ["ignore_read_events", "Ignore events of reads", true, "A notification rule that also names events of reads is stored without those."],
  ["admin_apis", "Serve the admin APIs of MinIO and IAM", true, "Operators can then manage users, keys and policies through the S3 port, with mc admin or aws iam."],
];

export function defaultsSheet() {
  const path = "/v1/cluster/bucket-defaults";
  const sheet = h("section", { class: "sheet stack" });
  function draw(now) {
    const asked = feedback();
    const [button, detail, wanted] = hasAcls(now) ? ["Give new buckets no ACLs", "Existing buckets keep theirs.", OFF]
      : ["Give new buckets ACLs", "Clients can then make new buckets and their objects public by an ACL. Existing buckets stay as they are.", "ObjectWriter"];
    const ask = () => asked.run(() => ({
      question: `${button}?`, detail, word: "ACLs", button, act: () => send("PUT", path, { object_ownership: wanted }).then(draw),
    }));
    const row = ([field, name, on, meaning]) => {
      const [value, isList] = [now[field], Array.isArray(on)];
      const isOn = isList ? value?.length > 0 : Boolean(value);
      const [turn, state] = isOn ? ["Turn off", isList ? value.join(", ") : "on"] : ["Turn on", "off"];
      const click = () => asked.run(() => ({
        question: `${turn} “${name}”?`, detail: isOn ? "Clients that rely on it will fail." : meaning, word: "defaults", button: turn,
        act: () => send("PUT", path, { [field]: isOn ? isList && [] : on }).then(draw),
      }));
      return h("div", { class: "row" }, h("p", { class: "grow" }, `${name}: ${state}.`),
        h("button", { class: "low", "aria-label": `${turn}: ${name}`, on: { click } }, `${turn}…`));
    };
    put(sheet, h("div", { class: "row" }, h("p", { class: "grow" }, `In new buckets, ACLs are ${hasAcls(now) ? `on (${now.object_ownership})` : "off"}.`),
      h("button", { class: "low", on: { click: ask } }, `${button}…`)),
      h("details", { class: "stack" }, h("summary", {}, "Defaults of the cluster"), DEFAULTS.map(row)), asked.node);
  }
  get(path).then(draw, (problem) => put(sheet, problem.message));
  return sheet;
}
