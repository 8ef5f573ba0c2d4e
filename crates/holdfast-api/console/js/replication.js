// @ts-check
// Replication: the rule of a bucket, and the sheet with all replicated buckets and replicas.

import { get, send } from "./api.js";
import { itemPath } from "./collection.js";
import { h, put, state, table, withCode } from "./dom.js";
import { actionsColumn, checkbox, choice, feedback, fields, prefixInput, rowButton, text } from "./form.js";
import { ago, counted, span } from "./format.js";
import { problemSheet, say } from "./notice.js";
import { LATE_MS } from "./vitals.js";

/**
 * @typedef {{ bucket: string, remote: string, target_bucket: string, is_paused: boolean, lag_ms: number, writes_waiting: number,
 *   has_more_waiting: boolean, failure: string | null, problems: { key: string, why: string }[], last_pass: { has_gaps: boolean } | null }} Replicated
 * @typedef {{ bucket: string, origin: string | null, last_contact_ms: number | null, is_promoted: boolean }} Replica
 * @typedef {{ ID?: string, Status: string, Priority?: number, Prefix?: string, Filter?: { Prefix?: string }, Destination: { Bucket: string },
 *   DeleteReplication?: { Status: string } }} Rule
 * @typedef {(button: string, wanted: () => object, content: unknown) => HTMLElement} RuleForm
 * @typedef {(name: string, rest: object | null) => HTMLElement} RuleRemoval
 */

const POLL_MS = 3000;
const BUCKET_ARN = "arn:aws:s3:::";
/** The status of a replication has no codes, so no release rewords this failure (`replication_status.rs` in holdfast-s3). */
const PROMOTED = "the replica has been promoted, and takes nothing more; move the clients to it, and turn the replication off";
/** It is shown in place of `PROMOTED`, because a failback needs the replication on. */
const PROMOTED_ADVICE = "the replica has been promoted, and takes nothing more; move the clients to it, or run `holdfast replication failback`";

/**
 * The rules of a bucket, and a form that adds one as `holdfast bucket set --replicate-to` does.
 * @type {(now: { Role: string, Rules: Rule[] } | undefined, remotes: string[], form: RuleForm, removal: RuleRemoval) => unknown[]}
 */
export function replicationRules(now, remotes, form, removal) {
  const rules = now?.Rules ?? [];
  /** @type {(rule: Rule) => string} */
  const prefixOf = (rule) => rule.Filter?.Prefix ?? rule.Prefix ?? "";
  const [remoteNow, targetNow] = [now?.Role.split("/").pop(), rules[0]?.Destination.Bucket.split(":").pop()];
  const listed = rules.length ? table("Replication rules", [["For", "break"], ["To", "break"], ["Removals of versions"], actionsColumn()], rules.map((rule) => {
    const name = prefixOf(rule) ? `under ${prefixOf(rule)}` : "all objects";
    return [name, rule.Status === "Enabled" ? `${remoteNow}/${targetNow}` : "paused", rule.DeleteReplication?.Status === "Enabled" ? "are sent" : "are not sent",
      removal(name, rules.length > 1 ? { ...now, Rules: rules.filter((other) => other !== rule) } : null)];
  })) : h("p", {}, "This bucket is not sent to another store.");
  if (!remotes.length) return [listed, h("p", {}, h("a", { href: "/console/remotes" }, "Add a remote"), " to replicate it.")];
  const remote = choice("Remote", remotes.map((name) => [name]), remoteNow);
  const target = text("Bucket there", { required: true, value: targetNow });
  const prefix = prefixInput("Only keys that begin with", { placeholder: "all objects" });
  const removals = checkbox("A version that is removed here for good is removed there, too");
  const wanted = () => {
    // Of two rules whose prefixes overlap, the more specific one decides.
    const rule = {
      ID: `replicate ${prefix.value()}`.trimEnd(), Status: "Enabled", Priority: new TextEncoder().encode(prefix.value()).length, Filter: { Prefix: prefix.value() },
      DeleteMarkerReplication: { Status: "Enabled" }, DeleteReplication: { Status: removals.value() ? "Enabled" : "Disabled" },
    };
    // A bucket has one target, so its other rules follow.
    const all = [...rules.filter((other) => other.ID !== rule.ID), rule];
    return { Role: remote.value(), Rules: all.map((one) => ({ ...one, Destination: { Bucket: BUCKET_ARN + target.value() } })) };
  };
  return [listed, form("Replicate", wanted, [fields(remote, target, prefix), removals.node])];
}

/** @type {(one: Replicated) => unknown[]} */
function lagInWords(one) {
  const trouble = one.failure ? [one.failure === PROMOTED ? PROMOTED_ADVICE : one.failure] : one.problems.slice(0, 3).map(({ key, why }) => `${key}: ${why}`);
  if (!one.failure && one.problems.length > 3) trouble.push(`holdfast replication status names ${counted(one.problems.length - 3, "further key")}.`);
  if (one.last_pass?.has_gaps) trouble.push("The last comparison may have missed writes, because a part of the cluster was down.");
  const lag = one.lag_ms ? `${span(Math.ceil(one.lag_ms / 1000))} behind, ${one.has_more_waiting ? "over " : ""}${counted(one.writes_waiting, "write")} waiting`
    : trouble.length ? "Not complete" : one.last_pass ? "Up to date" : "Sending what exists";
  return [one.is_paused ? state("away", "Paused") : state(trouble.length || one.lag_ms >= LATE_MS ? "watch" : "good", lag),
    trouble.map((text) => h("div", { class: "dim break" }, withCode(text)))];
}

/**
 * The replicated buckets with their lag, and the replicas. A cluster that has neither is asked only once, and again by `refresh`.
 * @type {(signal: AbortSignal, promoted: () => unknown) => { node: HTMLElement, refresh: () => Promise<void> }}
 */
export function replicationSheet(signal, promoted) {
  const [list, told] = [h("div"), feedback()];
  const sheet = h("section", { class: "sheet", hidden: true }, h("h2", {}, "Replication"), told.node, list);
  let timer = 0;

  /** @type {(one: Replicated) => unknown[]} */
  const sent = (one) => [one.bucket, `to ${one.remote}/${one.target_bucket}`, lagInWords(one), !one.is_paused && rowButton("Compare", one.bucket, () => told.run(async () => {
    await send("POST", `${itemPath("replication", one.bucket)}/passes`, {});
    say(`${one.bucket} is being compared with its target. What the target lacks is sent.`);
  }))];

  /** @type {(one: Replica) => unknown[]} */
  const received = (one) => [one.bucket, `from ${one.origin ?? "no origin yet"}`,
    one.is_promoted ? "Promoted" : `Replica${one.last_contact_ms ? `, last contact ${ago(one.last_contact_ms)}` : ""}`,
    !one.is_promoted && rowButton("Promote", one.bucket, () => told.run(() => ({
      question: `Promote ${one.bucket}?`, word: one.bucket, button: "Promote it",
      detail: "It then takes the writes of clients, and refuses its origin until a failback: what has not arrived stays missing until then. Its expiry rules begin to delete.",
      act: async () => {
        await send("POST", `${itemPath("replicas", one.bucket)}/promote`);
        say(`${one.bucket} is promoted.`);
        await promoted();
      },
    })), true)];

  async function refresh() {
    try {
      if (!document.hidden) {
        const { buckets, replicas } = await get("/v1/replication", {}, signal);
        sheet.hidden = !buckets.length && !replicas.length;
        if (sheet.hidden) return;
        const fresh = table("Replication", [["Bucket"], ["Direction"], ["State"], actionsColumn()], [...buckets.map(sent), ...replicas.map(received)]);
        if (fresh.textContent !== list.textContent) {
          const focused = list.contains(document.activeElement) && document.activeElement?.ariaLabel;
          put(list, fresh);
          [...list.querySelectorAll("button")].find((one) => one.ariaLabel === focused)?.focus();
        }
      }
    } catch (problem) {
      if (sheet.hidden) return;
      put(list, problemSheet(problem));
    }
    clearTimeout(timer);
    if (!signal.aborted) timer = setTimeout(refresh, POLL_MS);
  }
  return { node: h("div", { class: "apart" }, sheet), refresh };
}
