// Says a policy in words, statement by statement. What has no words here is shown as it is written,
// so that a policy never looks safer than it is.

import { h } from "./dom.js";
import { lines } from "./form.js";

const ACTIONS = new Map(Object.entries({
  "*": "do anything", "s3:*": "do anything", "s3:GetObject": "read", "s3:GetObject*": "read", "s3:PutObject": "write and overwrite",
  "s3:DeleteObject": "delete", "s3:ListBucket": "list objects", "s3:GetBucketLocation": "ask for the region",
  "s3:ListBucketMultipartUploads": "list uploads", "s3:AbortMultipartUpload": "abort uploads", "s3:ListMultipartUploadParts": "list parts",
  "s3:ListBucketVersions": "list versions", "s3:Get*": "read objects and settings", "s3:List*": "list",
  "s3:PutObjectTagging": "set tags", "s3:DeleteObjectTagging": "remove tags",
}));
const SUBJECTS = new Map(Object.entries({
  "aws:CurrentTime": "the time", "aws:SourceIp": "the connection's address", "aws:SecureTransport": "the use of TLS",
  "s3:prefix": "the listing's prefix", "aws:Referer": "the Referer, which anybody can forge,", "aws:UserAgent": "the User-Agent, which anybody can forge,",
}));
const OPERATORS = new Map(Object.entries({
  Bool: "is", StringEquals: "is", StringNotEquals: "is none of", StringLike: "matches", StringNotLike: "matches none of",
  StringLikeIfExists: "(if this is a request with one) matches", IpAddress: "is in", NotIpAddress: "is in none of",
  DateLessThan: "is before", DateGreaterThan: "is after", DateGreaterThanEquals: "has reached",
}));

const code = (text) => h("code", {}, String(text));
const each = (values, word, between = ", ") => [values].flat().map((value, at) => [at ? between : "", word(value)]);
const action = (name) => ACTIONS.get(name) ?? code(name);

function resource(arn) {
  const path = arn.replace("arn:aws:s3:::", "");
  if (path === "*") return "all buckets";
  if (/^[^/*?$]+$/.test(path)) return ["the bucket ", code(path), " (not on its objects)"];
  const [, bucket, prefix] = /^([^/*?$]+)\/([^*?$]*)\*$/.exec(path) || [];
  return bucket ? ["all objects of ", code(bucket), prefix && [" that begin with ", code(prefix)]] : ["whatever matches ", code(path)];
}

const principals = (given) => each(typeof given === "string" ? given : Object.values(given).flat(), (name) => {
  if (name === "*") return "anybody";
  return name.includes(":user/") ? ["the user or key ", code(name.split("/").pop())] : code(name);
});

function statement(written, holder) {
  // An empty list beside its opposite, such as NotAction beside Action, says nothing.
  const one = Object.fromEntries(Object.entries(written).filter(([, value]) => value?.length !== 0));
  const conditions = Object.entries(one.Condition ?? {}).flatMap(([operator, keys]) => Object.entries(keys ?? {}).map(([key, values]) =>
    h("span", {}, SUBJECTS.get(key) ?? code(key), " ", OPERATORS.get(operator) ?? code(operator), " ", each(values, code, " or "))));
  const who = one.Principal ? principals(one.Principal) : holder;
  return h("li", {}, h("strong", {}, one.Effect === "Allow" ? "Allows " : "Forbids "),
    one.NotPrincipal ? ["anybody EXCEPT ", principals(one.NotPrincipal)] : who,
    " to ", one.NotAction && "do anything EXCEPT ", each(one.NotAction ?? one.Action, action),
    ": on ", one.NotResource && "everything EXCEPT ", each(one.NotResource ?? one.Resource ?? [], (arn) => resource(String(arn))),
    conditions.length > 0 && ["; only if ", each(conditions, (words) => words, ", and ")], ".");
}

/** Takes a policy that a node has found valid. `holder` is the subject of statements without a principal. */
export const inWords = (policy, holder = "this key") =>
  h("ol", { class: "statements break" }, [JSON.parse(policy).Statement].flat().map((one) => statement(one, holder)));

/** A policy or a statement in JSON, folded under a title. */
export const policyText = (title, json, isOpen = false, notes = []) =>
  h("details", { class: "policy-text", open: isOpen }, h("summary", {}, title), h("pre", {}, JSON.stringify(JSON.parse(json), null, 2)), policyWarnings(notes));

/** What the node has found wrong with a policy. */
export const policyWarnings = (warnings = []) =>
  warnings.map((text) => h("p", { class: "break" }, h("span", { class: "tag watch" }, "warning"), " ", text));

export const policyInput = (label, policy) =>
  lines(label, { rows: 12, required: true, value: policy ? JSON.stringify(JSON.parse(policy), null, 2) : "" });
