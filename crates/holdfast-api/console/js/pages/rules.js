// What a bucket keeps: what will expire and when, its quota, encryption, tags, events and replication.

import { get, send } from "../api.js";
import { showConfigurations } from "../configurations.js";
import { h, meter, put, table } from "../dom.js";
import { actionsColumn, checkbox, choice, fields, prefixInput, refusal, size, text, whole } from "../form.js";
import { bytes, count, counted, when } from "../format.js";
import { problemSheet } from "../notice.js";
import { replicationRules } from "../replication.js";
import { paths } from "../router.js";
import { countUse, sizeUse } from "../sizes.js";
import { tagRows } from "../tags.js";
import { pagePath } from "../versions.js";

const EVENTS = new Map([["s3:ObjectCreated:*", "written"], ["s3:ObjectRemoved:*", "deleted"], ["s3:LifecycleExpiration:*", "expired"], ["s3:ObjectTagging:*", "tagged"]]);
const tagText = (tag) => `${tag.Key}=${tag.Value}`;
const without = (rules, rule) => (rules.length > 1 ? rules.filter((other) => other !== rule) : null);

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
    put(place, next && h("p", { role: "status" }, `${count(examined)} keys so far…`), !rows.length ? !next && h("p", {}, "No object that exists now will expire.") : h("div", { class: "two" },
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

function expiry({ configuration: { Rules: rules = [] } = {} }, name, form, remove, signal) {
  const [prefix, days, place] = [prefixInput("Prefix", { placeholder: "all objects", hint: "The start of their names, such as logs/" }),
    whole("Delete after days", { min: 1, required: true, hint: "Counted from the upload" }), h("div", { class: "stack" })];
  if (rules.length) drawForecast(place, name, signal).catch((problem) => put(place, problemSheet(problem)));
  const withRule = () => {
    const ID = prefix.value() ? `expire ${prefix.value()}` : "expire";
    return [...rules.filter((rule) => rule.ID !== ID), { ID, Status: "Enabled", Filter: { Prefix: prefix.value() }, Expiration: { Days: days.value() } }];
  };
  const row = (rule) => [...ruleRow(rule), remove(rule.ID ?? ruleRow(rule)[1], without(rules, rule))];
  return [rules.length ? [table("Rules", [["Rule", "break"], ["For", "break"], ["Does"], actionsColumn()], rules.map(row)), place] : h("p", {}, "Objects stay until somebody deletes them."),
    form("Add the rule", withRule, fields(prefix, days))];
}

function quota({ configuration: now = {} }, name, form, isOperator) {
  const [limit, objects, used] = [size("Size", now.Bytes), whole("Objects", { value: now.Objects, placeholder: "no limit" }), h("div", { class: "stack" })];
  const line = (use) => (typeof use === "string" ? h("p", {}, `${use}, without a limit`) : use);
  get(`/v1/buckets/${encodeURIComponent(name)}`).then((told) => put(used, line(sizeUse(told.bytes + told.open_upload_bytes, now.Bytes)), line(countUse(told.objects, now.Objects, "object")),
    told.open_uploads > 0 && h("p", {}, `That includes ${bytes(told.open_upload_bytes)} in ${counted(told.open_uploads, "open upload")}.`),
    told.user && h("p", { class: "dim" }, `The bucket also counts against the quota of the user ${told.user}, if there is one.`)),
    (problem) => put(used, problemSheet(problem)));
  const wanted = () => (limit.value() === undefined && objects.value() === undefined ? null : { Bytes: limit.value(), Objects: objects.value() });
  return [used, isOperator && form("Save the quota", wanted, fields(limit, objects))];
}

function encryption({ configuration: now }, name, form, keys) {
  const { ApplyServerSideEncryptionByDefault: used, ...rule } = now?.Rules[0] ?? {};
  const named = used?.KMSMasterKeyID ?? "";
  const key = keys ? choice("Named key", [...new Set(["", ...keys, named])].map((one) => [one, one || "the cluster's key"]), named)
    : text("Named key", { placeholder: "the cluster's key", value: named });
  const wanted = () => (key.value() ? { SSEAlgorithm: "aws:kms", KMSMasterKeyID: key.value() } : { SSEAlgorithm: "AES256" });
  return [h("p", {}, used ? "New objects are encrypted." : "New objects are encrypted only if their client asks for it."),
    form("Encrypt new objects", () => [{ ...rule, ApplyServerSideEncryptionByDefault: wanted() }], fields(key))];
}

function tags({ configuration: now }, name, form) {
  const list = tagRows(now?.TagSet.map((tag) => [tag.Key, tag.Value]) ?? []);
  return form("Save the tags", () => (list.value().length ? { TagSet: list.value().map(([Key, Value]) => ({ Key, Value })) } : null), list.node);
}

const lateEvents = ({ webhook, waiting, waiting_since: since, full }) => h("p", { role: "status" }, h("span", { class: "tag watch" }, full ? "full" : "late"),
  ` ${counted(waiting, "event waits", "events wait")} for ${webhook}, the oldest from `, when(since), ". ",
  full ? "Writes are refused until its receiver confirms them, or the rule is removed." : "None is lost.");

function events({ configuration: now = {}, backlog = [] }, name, form, remove, webhooks) {
  const rules = Object.values(now).flat();
  const others = (rule) => without(rules, rule) && Object.fromEntries(Object.entries(now).map(([kind, list]) => [kind, list.filter((other) => other !== rule)]));
  const row = (rule) => {
    const webhook = (rule.QueueArn ?? rule.TopicArn ?? rule.LambdaFunctionArn).replace(/^(arn:minio:.*):webhook$/, "$1").replace(/^(arn:minio:.*):nats$/, "$1.nats").split(":").pop();
    const kinds = rule.Events.map((event) => EVENTS.get(event) ?? event).join(", ");
    const keys = rule.Filter?.Key?.FilterRules?.filter((one) => one.Value).map((one) => `${one.Name} ${one.Value}`).join(", ") || "all";
    return [webhook, kinds, keys, remove(`for ${webhook} (${kinds}; ${keys})`, others(rule))];
  };
  const listed = rules.length ? [backlog.map(lateEvents), table("Event rules", [["Webhook", "break"], ["When an object is", "break"], ["Keys", "break"], actionsColumn()], rules.map(row))]
    : h("p", {}, "No webhook is told when objects change.");
  if (webhooks?.length === 0) return [listed, h("p", {}, h("a", { href: "/console/webhooks" }, "Add a webhook"), " to send events.")];
  const webhook = webhooks ? choice("Webhook", webhooks.map((one) => [one])) : text("Webhook", { required: true, hint: "The operator knows its name" });
  const filters = { prefix: prefixInput("Keys that begin with", { placeholder: "anything" }), suffix: text("Keys that end with", { placeholder: "anything" }) };
  const kinds = [...EVENTS].map(([event, word]) => [event, checkbox(word, word !== "tagged")]);
  const wanted = () => {
    const Events = kinds.filter(([, box]) => box.value()).map(([event]) => event);
    if (!Events.length) throw refusal("no event is chosen", "choose at least one");
    const FilterRules = Object.entries(filters).map(([Name, one]) => ({ Name, Value: one.value() })).filter((one) => one.Value);
    const rule = { QueueArn: `arn:aws:sqs:::${webhook.value()}`, Events, Filter: FilterRules.length ? { Key: { FilterRules } } : undefined };
    return { ...now, QueueConfigurations: [...now.QueueConfigurations ?? [], rule] };
  };
  return [listed, form("Send events", wanted, [fields(webhook, filters.prefix, filters.suffix),
    h("div", { class: "row", role: "group", "aria-label": "When an object is" }, h("span", { class: "dim" }, "When an object is"), kinds.map(([, box]) => box.node))])];
}

/** Says what these rules, or the stored ones, delete at once. Undefined: nothing. */
export async function dueInWords(name, rules, progress, signal) {
  let due;
  for await (const sum of forecast(name, rules, signal)) {
    progress(`${count(sum.examined)} keys so far…`);
    due = sum.days[""];
  }
  return due && `${counted(due.objects, "object")} with ${bytes(due.bytes)} will be deleted for good at once.`;
}

export async function show(main, here) {
  const { name, signal, session: { manages_keys: isOperator } } = here;
  // Only an operator may list these, and a gateway does not list all of them. Others type a name.
  const names = (path, pick) => (isOperator ? get(path, {}, signal).then(pick, () => undefined) : undefined);
  const [keys, webhooks, remotes] = await Promise.all([
    names("/v1/encryption-keys", (answer) => answer.names),
    names("/v1/webhooks", (answer) => answer.webhooks.map((one) => one.name)),
    names("/v1/remotes", (answer) => answer.remotes.map((one) => one.name)),
  ]);
  return showConfigurations(main, here, [
    { kind: "lifecycle", title: "Expiry", about: "Deletes objects by their age, such as old logs. A rule also covers those that are already stored.",
      content: (...given) => expiry(...given, signal), removal: "Nothing expires any more.", warning: (rules, progress) => dueInWords(name, rules, progress, signal) },
    { kind: "quota", title: "Quota", about: "Refuses further writes once the bucket has reached a size, or a number of objects.",
      content: (now, name, form) => quota(now, name, form, isOperator), isReadOnly: !isOperator },
    { kind: "encryption", title: "Encryption", about: "Protects the data on the disks. Clients read and write as before.",
      content: (now, name, form) => encryption(now, name, form, keys), removal: "Encrypted objects stay so." },
    { kind: "tagging", title: "Tags", about: "Labels for your own use, such as the team that the bucket is for.",
      content: tags },
    { kind: "notification", title: "Events", about: "Notifies another program, through a webhook, of each change.",
      content: (...given) => events(...given, webhooks), removal: "Events that wait are still sent." },
    remotes && { kind: "replication", title: "Replication", about: "Keeps a copy of this bucket in another cluster or S3 store.",
      content: (now, name, form, remove) => replicationRules(now.configuration, remotes, form, remove), removal: "What was sent stays at the target." },
  ].filter(Boolean));
}
