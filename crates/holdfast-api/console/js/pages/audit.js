// @ts-check
// The audit log: a search of the whole cluster's records and, for operators, the form that turns the log on and off.

import { get, send } from "../api.js";
import { empty, facts, h, put, state, table } from "../dom.js";
import { visible } from "../files/names.js";
import { BUCKET_RULE, button, checkbox, choice, feedback, fields, form, prefixInput, refusal, text, whole } from "../form.js";
import { bytes, counted, when } from "../format.js";
import { say } from "../notice.js";
import { go, paths } from "../router.js";

/**
 * @typedef {{ time: string, operation: string, status: number, front_end: string, roles?: string[], size?: number }
 *   & Partial<Record<"bucket" | "key" | "version" | "copy_source" | "subject" | "detail" | "principal" | "claimed_key" | "user"
 *   | "session" | "address" | "error" | "node" | "request_id", string>>} AuditRecord
 * @typedef {{ enabled: boolean, records: AuditRecord[], next: string | null, has_gaps: boolean }} AuditPage
 * @typedef {{ bucket?: string, prefix?: string, webhook?: string, reads: boolean, keep_days: number }} AuditOptions
 * @typedef {{ enabled: boolean, since: string | null, options: AuditOptions, waiting_since: string | null, problems: string[] }} AuditStatus
 * @typedef {{ isOperator: boolean, keyNames: Map<string, string> }} Viewer Only operators know the names of access keys.
 */

/** A search stops at this many new rows, until the user asks for more. */
const ROWS_AT_ONCE = 100;
const COLUMNS = [["When", "break"], ["Who", "break optional"], ["What", "break"], ["Outcome", "optional"]];

/** @type {(record: AuditRecord) => HTMLElement} */
function outcome({ status }) {
  if (status === 401 || status === 403) return state("alarm", "refused");
  return status < 400 ? state("good", "done") : state("watch", status === 499 ? "aborted" : "failed");
}

/** @type {(record: AuditRecord, keyNames: Viewer["keyNames"]) => string} */
function who({ user, principal, claimed_key: claimed }, keyNames) {
  if (!principal) return claimed ? visible(`${keyNames.get(claimed) ?? claimed} (unproven)`) : "anonymous";
  return visible(user ?? keyNames.get(principal) ?? principal);
}

/** @type {(record: AuditRecord) => HTMLElement} */
function details(record) {
  const texts = [
    ["Time in UTC", record.time], ["Signed by", record.principal], ["Claimed key", record.claimed_key],
    ["Roles", record.roles?.join(", ")], ["Session", record.session],
    ["Address", record.address], ["Copied from", record.copy_source], ["Version", record.version],
    ["Size", record.size === undefined ? "" : bytes(record.size)], ["Status", `${record.status} ${record.error ?? ""}`],
    ["Through", record.front_end], ["Server", record.node], ["Request", record.request_id],
  ];
  return h("details", {}, h("summary", {}, when(record.time)), facts(texts.map(([term, value]) => [term, visible(value ?? "")])));
}

/**
 * Only a refusal for lack of rights has an explanation, and only for a stored key or a request without one.
 * @type {(record: AuditRecord, viewer: Viewer) => HTMLElement | false}
 */
function whyLink({ error, principal, claimed_key: claimed, roles, session, operation, bucket, key, version, address }, { isOperator, keyNames }) {
  const isForRights = ["AccessDenied", "denied"].includes(error ?? "") && (Boolean(bucket) || operation === "ListBuckets");
  const isKnown = principal ? keyNames.has(principal) && !roles?.length && !session : !claimed;
  const href = paths.why({ access_key_id: principal, action: operation, bucket, key, version, address });
  return isOperator && isForRights && isKnown && h("div", {}, h("a", { href }, "Why refused?"));
}

/** @type {(record: AuditRecord, viewer: Viewer) => unknown[]} */
function row(record, viewer) {
  const client = who(record, viewer.keyNames);
  const { bucket, key, subject, detail } = record;
  const place = bucket && h("a", { href: paths.audit({ bucket, key }) }, visible(key ? `${bucket}/${key}` : bucket));
  return [details(record), client,
    [h("strong", {}, record.operation), " ", place ?? "", " ", visible(subject ?? ""), detail && h("div", { class: "dim" }, visible(detail)),
      h("div", { class: "instead" }, outcome(record), " ", client), whyLink(record, viewer)],
    outcome(record)];
}

/**
 * The value of a `datetime-local` input, which is in the browser's time zone.
 * @type {(time: string | null) => string}
 */
function localTime(time) {
  const date = new Date(time ?? NaN);
  return Number.isNaN(date.getTime()) ? "" : new Date(date.getTime() - date.getTimezoneOffset() * 60_000).toISOString().slice(0, 16);
}

/**
 * The conditions are kept in the address, so a search can be linked and reloaded.
 * @type {(query: URLSearchParams, isOperator: boolean) => HTMLElement}
 */
function searchForm(query, isOperator) {
  /** @type {(name: string) => string} */
  const given = (name) => query.get(name) ?? "";
  const bucket = text("Bucket", { value: given("bucket"), required: !isOperator, placeholder: isOperator ? "all" : "one of yours" });
  const key = text("Object or folder", { value: given("key"), hint: "End a folder with a slash" });
  const client = text("Who", { value: given("who"), hint: "Key ID, user, role or address" });
  const operation = text("Operation", { value: given("operation"), hint: "Such as DeleteObject" });
  const since = text("From", { type: "datetime-local", value: localTime(query.get("since")) });
  const until = text("Before", { type: "datetime-local", value: localTime(query.get("until")) });
  const refused = checkbox("Only refusals", query.has("refused"));
  /** @type {(local: string) => string} */
  const utc = (local) => local && new Date(local).toISOString();
  const submit = () => go(paths.audit({
    bucket: bucket.value().trim(),
    // An input drops line breaks, so a key that came by a link is kept unless it was edited.
    key: key.value() === given("key").replace(/[\r\n]/g, "") ? given("key") : key.value(),
    who: client.value().trim(), operation: operation.value().trim(),
    since: utc(since.value()), until: utc(until.value()), refused: refused.value() && "true",
  }));
  return form({ label: "Search the audit log", button: "Search", isMain: true, submit, beside: refused.node },
    fields(bucket, key, client, operation), fields(since, until));
}

/** @type {(page: AuditPage, isOperator: boolean) => string} */
function whyNothing({ enabled }, isOperator) {
  if (enabled) return "No record matches. New ones appear within about two seconds.";
  return `No record matches, and the audit log is off.${isOperator ? "" : " Ask an operator to turn it on."}`;
}

/** @type {(query: URLSearchParams, viewer: Viewer, signal: AbortSignal) => HTMLElement} */
function results(query, viewer, signal) {
  const [list, notes, told] = [h("div"), h("div", { class: "stack" }), feedback()];
  const { key, ...conditions } = Object.fromEntries(query);
  const asked = { ...conditions, [key?.endsWith("/") ? "prefix" : "key"]: key, limit: ROWS_AT_ONCE };
  /** @type {unknown[][]} */
  const rows = [];
  let until = query.get("until");
  let hasGaps = false;
  const further = () => told.run(async (progress) => {
    const enough = rows.length + ROWS_AT_ONCE;
    /** @type {AuditPage} */
    let page;
    do {
      page = await get("/v1/audit/records", { ...asked, until }, signal).catch((problem) => {
        throw problem.status === 403 ? refusal("only operators and the owner of a bucket may search its records", "ask one of them") : problem;
      });
      rows.push(...page.records.map((record) => row(record, viewer)));
      hasGaps ||= page.has_gaps;
      until = page.next;
      if (page.records.length) put(list, table("Records, newest first", COLUMNS, rows));
      progress(`Searched back to ${when(until)}…`);
    } while (until && rows.length < enough);
    put(notes, !rows.length && empty(whyNothing(page, viewer.isOperator)),
      rows.length > 0 && h("p", { class: "dim", role: "status" }, counted(rows.length, "record"), page.enabled ? "." : ". The audit log is off now."),
      hasGaps && h("p", { class: "row" }, state("watch", "Gaps."), "Some records of this period were dropped. The operation RecordsDropped counts them."),
      until && h("div", {}, button("Search further back", further)));
  });
  further();
  return h("div", { class: "stack audit" }, list, notes, told.node);
}

/** @type {(status: AuditStatus) => string} */
function inWords({ enabled, since, options: { bucket, prefix, webhook, reads, keep_days: days }, waiting_since: waiting }) {
  if (!enabled) return since ? `Nothing was recorded since ${when(since)}.` : "Turn it on to record who does what to which object.";
  const target = bucket ? visible(`${bucket}/${prefix}`) : webhook && `the webhook ${webhook}`;
  return `Changes${reads ? ", reads" : ""} and refusals are recorded since ${when(since)}, and kept for ${counted(days, "day")}.`
    + (target ? ` They also go to ${target}${waiting ? `; those since ${when(waiting)} are waiting` : ""}.` : "");
}

/** @type {(status: AuditStatus, webhooks: string[]) => HTMLElement} */
function settingsForm({ enabled, options }, webhooks) {
  const days = whole("Keep for days", { min: 1, max: 3650, required: true, value: options.keep_days });
  const targets = [["", "nowhere else"], ["bucket", "a bucket"], ...webhooks.map((name) => [`webhook ${name}`, `the webhook ${name}`])];
  const target = choice("Also send to", targets, options.bucket ? "bucket" : `webhook ${options.webhook}`);
  const bucket = text("Private bucket", { ...BUCKET_RULE, required: true, value: options.bucket });
  const prefix = prefixInput("Prefix", { value: options.prefix, hint: "Optional, such as audit/" });
  const reads = checkbox("Record reads and listings too", options.reads);
  const place = h("div");
  const showTarget = () => put(place, target.value() === "bucket" && fields(bucket, prefix));
  target.input.addEventListener("change", showTarget);
  showTarget();
  /** @type {(method: string, document: object | undefined, done: string) => Promise<void>} */
  const change = async (method, document, done) => {
    await send(method, "/v1/audit", document).catch((problem) => {
      throw problem.status === 404 ? refusal(problem.message, "create it on the page Buckets first") : problem;
    });
    say(done);
    go(location.pathname + location.search, { replace: true });
  };
  const submit = () => {
    const [kind, webhook] = target.value().split(" ");
    const to = kind === "bucket" ? { bucket: bucket.value(), prefix: prefix.value() } : { webhook };
    const act = () => change("PUT", { ...to, reads: reads.value(), keep_days: days.value() }, "The audit log is on.");
    if (!enabled || (days.value() ?? 0) >= options.keep_days) return act();
    const question = `Delete the records that are older than ${counted(days.value(), "day")}?`;
    return { question, detail: "Copies in a bucket or at a webhook stay.", word: "delete", button: "Shorten the log", act };
  };
  const told = feedback();
  const turnOff = () => told.run(() => ({
    question: "Turn the audit log off?", detail: "Stored records stay until they expire.", word: "off", button: "Stop recording",
    act: () => change("DELETE", undefined, "The audit log is off."),
  }));
  const beside = enabled && button("Turn off", turnOff, "danger");
  return h("div", {}, form({ label: "Settings of the audit log", button: enabled ? "Save" : "Turn on", submit, beside }, fields(days, target), place, reads.node), told.node);
}

/** @type {(signal: AbortSignal) => Promise<HTMLElement>} */
async function settings(signal) {
  /** @type {[AuditStatus, { webhooks: { name: string }[] }]} */
  const [status, { webhooks }] = await Promise.all([get("/v1/audit", {}, signal), get("/v1/webhooks", {}, signal)]);
  const editor = settingsForm(status, webhooks.map((one) => one.name));
  return h("section", { class: "sheet stack", "aria-label": "Recording" },
    h("p", { class: "break" }, status.enabled ? state("good", "The log is on.") : state("away", "The log is off."), " ", inWords(status)),
    status.problems.map((problem) => h("p", { class: "problem break" }, visible(problem))),
    status.enabled ? h("details", { class: "stack" }, h("summary", {}, "Settings"), editor) : editor);
}

/** @type {(main: HTMLElement, route: { query: URLSearchParams, session: { manages_keys: boolean }, signal: AbortSignal }) => Promise<void>} */
export async function show(main, { query, session: { manages_keys: isOperator }, signal }) {
  /** @type {[HTMLElement | false, { keys: { access_key_id: string, name: string }[] }]} */
  const [recording, { keys }] = await Promise.all([isOperator && settings(signal), isOperator ? get("/v1/keys", {}, signal) : { keys: [] }]);
  if (signal.aborted) return;
  const viewer = { isOperator, keyNames: new Map(keys.map((key) => [key.access_key_id, key.name])) };
  put(main, h("div", { class: "head" }, h("h1", {}, "Audit log")), recording,
    h("section", { class: "sheet stack", "aria-label": "Search" }, searchForm(query, isOperator),
      isOperator || query.get("bucket") ? results(query, viewer, signal) : empty("Name one of your buckets to see who did what in it.")));
}
