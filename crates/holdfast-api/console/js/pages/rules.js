// What a bucket keeps: what will expire and when, its quota, encryption, tags and events.

import { get, send } from "../api.js";
import { showConfigurations } from "../configurations.js";
import { command, field, h, meter, put, table } from "../dom.js";
import { bytes, count, counted, when } from "../format.js";
import { problemSheet } from "../notice.js";
import { paths } from "../router.js";
import { pagePath } from "../versions.js";

const GIB = 2 ** 30;
const tagText = (tag) => `${tag.Key}=${tag.Value}`;
const number = (value, min) => h("input", { type: "number", min, step: min ? 1 : "any", value, required: min > 0 });

/** Yields ever more complete answers. The key of what is due is empty. */
async function* forecast(name, configuration, signal) {
  const sum = { days: {}, soonest: [], examined: 0 };
  do {
    const page = await send("POST", `/v1/buckets/${encodeURIComponent(name)}/expirations`, { configuration, after: sum.next }, { signal });
    for (const day of page.days) {
      const total = sum.days[day.due ? "" : day.at.slice(0, 10)] ??= { objects: 0, bytes: 0 };
      total.objects += day.objects;
      total.bytes += day.bytes;
    }
    sum.soonest = [...sum.soonest, ...page.soonest].sort((a, b) => a.at.localeCompare(b.at)).slice(0, 20);
    sum.examined += page.examined;
    sum.next = page.next;
    yield sum;
  } while (sum.next);
}

async function drawForecast(place, name, signal) {
  for await (const { days, soonest, examined, next } of forecast(name, null, signal)) {
    const rows = Object.entries(days).sort();
    const most = Math.max(1, ...rows.map(([, day]) => day.bytes));
    put(place, next && h("p", { role: "status" }, `${count(examined)} keys so far…`), !rows.length ? !next && h("p", {}, "No object will expire.") : h("div", { class: "two" },
      table("What will expire", [["At 00:00 UTC on"], ["Share"], ["Objects", "num"], ["Size", "num"]],
        rows.map(([at, day]) => [at || "due now", meter(day.bytes / most), count(day.objects), bytes(day.bytes)])),
      table("First to go", [["First to go", "break"], ["On", "num"]],
        soonest.map((one) => [h("a", { href: one.version_id ? pagePath(name, "history", { key: one.key, version: one.version_id }) : paths.object(name, one.key) }, one.key), one.at.slice(0, 10)]))));
  }
}

function ruleRow({ ID, Status, Prefix, Filter = {}, Expiration: { Days, Date: date, ExpiredObjectDeleteMarker: markers } = {}, NoncurrentVersionExpiration: old, AbortIncompleteMultipartUpload: abort }) {
  const { Prefix: prefix = Prefix, Tag, Tags = Tag ? [Tag] : [], ObjectSizeGreaterThan: above, ObjectSizeLessThan: below } = Filter.And ?? Filter;
  const words = (list, none) => list.filter(Boolean).join(", ") || none;
  return [ID, words([prefix && `under ${prefix}`, ...Tags.map(tagText), above >= 0 && `more than ${bytes(above)}`, below >= 0 && `less than ${bytes(below)}`], "all objects"),
    Status === "Disabled" ? "disabled" : words([Days && `deletes after ${counted(Days, "day")}`, date && `deletes from ${date.slice(0, 10)} on`,
      old && `deletes old versions after ${counted(old.NoncurrentDays, "day")}${old.NewerNoncurrentVersions ? ` but keeps ${old.NewerNoncurrentVersions}` : ""}`,
      markers && "removes delete markers that hide nothing", abort && `aborts uploads after ${counted(abort.DaysAfterInitiation, "day")}`], "nothing")];
}

function expiry({ configuration: { Rules: rules = [] } = {} }, name, form, signal) {
  const [prefix, days, place] = [h("input", { placeholder: "all objects", autocapitalize: "none" }), number("", 1), h("div", { class: "stack" })];
  if (rules.length) drawForecast(place, name, signal).catch((problem) => put(place, problemSheet(problem)));
  const withRule = () => {
    const ID = prefix.value ? `expire ${prefix.value}` : "expire";
    return [...rules.filter((rule) => rule.ID !== ID), { ID, Status: "Enabled", Filter: { Prefix: prefix.value }, Expiration: { Days: Number(days.value) } }];
  };
  return [rules.length ? [table("Rules", [["Rule", "break"], ["For", "break"], ["Does"]], rules.map(ruleRow)), place] : h("p", {}, "Objects stay until somebody deletes them."),
    form("Add the rule", withRule, h("div", { class: "row" }, field("Prefix", prefix), field("Delete after days", days)))];
}

function quota({ configuration: now = {} }, name, form, isOperator) {
  const [size, objects, used] = [number(now.Bytes && now.Bytes / GIB, 0), number(now.Objects, 0), h("div", { class: "stack" })];
  const gauge = (part, limit, show, unit = "") => (limit === undefined ? h("p", {}, `${show(part)}${unit}, without a limit`)
    : h("div", { class: "gauge" }, `${show(part)} of ${show(limit)}${unit}${part >= limit ? ": full" : ""}`, meter(limit ? part / limit : 1)));
  get(`/v1/buckets/${encodeURIComponent(name)}`).then((told) => put(used, gauge(told.bytes + told.open_upload_bytes, now.Bytes, bytes), gauge(told.objects, now.Objects, count, " objects"),
    told.open_uploads > 0 && h("p", {}, `That includes ${bytes(told.open_upload_bytes)} in ${counted(told.open_uploads, "open upload")}.`),
    told.user && h("p", { class: "dim" }, `The bucket also counts against the quota of the user ${told.user}, if there is one.`)),
    (problem) => put(used, problemSheet(problem)));
  const limit = (input, unit) => (input.value ? Math.round(input.value * unit) : undefined);
  return [used, isOperator && form("Save the quota", () => ({ Bytes: limit(size, GIB), Objects: limit(objects, 1) }),
    h("div", { class: "row" }, field("GiB", size), field("Objects", objects)))];
}

function encryption({ configuration: now }, name, form) {
  const { ApplyServerSideEncryptionByDefault: used, ...rule } = now?.Rules[0] ?? {};
  const key = h("input", { placeholder: "the cluster's key", value: used?.KMSMasterKeyID, autocapitalize: "none" });
  const wanted = () => (key.value ? { SSEAlgorithm: "aws:kms", KMSMasterKeyID: key.value } : { SSEAlgorithm: "AES256" });
  return [h("p", {}, used ? "New objects are encrypted." : "New objects are encrypted only if their client asks for it."),
    form("Encrypt new objects", () => [{ ...rule, ApplyServerSideEncryptionByDefault: wanted() }], h("div", { class: "row" }, field("Named key", key)))];
}

const tags = ({ configuration: now }, name) => (now?.TagSet.length
  ? h("p", { class: "break" }, now.TagSet.map(tagText).join(", ")) : command(`holdfast bucket set ${name} --tag team=kelp`));

const lateEvents = ({ webhook, waiting, waiting_since: since, full }) => h("p", { role: "status" }, h("span", { class: "tag watch" }, full ? "full" : "late"),
  ` ${counted(waiting, "event waits", "events wait")} for ${webhook}, the oldest from `, when(since), ". ",
  full ? "Writes are refused until its receiver confirms them, or the rule is removed." : "None is lost.");

function events({ configuration: now = {}, backlog = [] }, name) {
  const rules = Object.values(now).flat();
  return rules.length ? [backlog.map(lateEvents), table("Events", [["Webhook", "break"], ["Events", "break"], ["Keys", "break"]], rules.map((rule) => [rule.QueueArn ?? rule.TopicArn ?? rule.LambdaFunctionArn,
    rule.Events.join(", "), rule.Filter?.Key?.FilterRules?.filter((one) => one.Value).map((one) => `${one.Name} ${one.Value}`).join(", ") || "all"]))]
    : command(`holdfast webhook set NAME URL && holdfast bucket set ${name} --notify NAME`);
}

export function show(main, here) {
  async function warning(rules, progress) {
    let due;
    for await (const sum of forecast(here.name, rules, here.signal)) {
      progress(`${count(sum.examined)} keys so far…`);
      due = sum.days[""];
    }
    return due && `${counted(due.objects, "object")} with ${bytes(due.bytes)} will be deleted for good at once.`;
  }
  return showConfigurations(main, here, [
    { kind: "lifecycle", title: "Expiry", content: (...given) => expiry(...given, here.signal), removal: "Nothing expires any more.", warning },
    { kind: "quota", title: "Quota", content: (...given) => quota(...given, here.session.manages_keys) },
    { kind: "encryption", title: "Encryption", content: encryption, removal: "Encrypted objects stay so." },
    { kind: "tagging", title: "Tags", content: tags },
    { kind: "notification", title: "Events", content: events, removal: "Events that wait are still sent." },
  ]);
}
