// @ts-check
// The four figures on top of the overview: protection, room, the last backup, and the lag of the replicas.

import { h, sign, withCode } from "./dom.js";
import { ago, bytes, counted, span } from "./format.js";

/**
 * @typedef {{ sentence: string, notes: string[], disks: number, hosts: number, writable_disks: number, is_exceeded: boolean,
 *   healthy_disks: number, healthy_hosts: number, zones?: number }} Protection
 * @typedef {{ archive: string, began_ms: number, is_whole: boolean }} Backup
 * @typedef {{ members_are_disks: boolean, protection?: Protection | null, findings: { kind: string }[],
 *   members: { up: boolean, role: string | null, witness?: boolean }[],
 *   backup?: { last: Backup | null, last_whole: Backup | null } | null }} View
 * @typedef {{ buckets: import("./replication.js").Replicated[], replicas: import("./replication.js").Replica[] }} Replication
 * @typedef {import("./pages/overview.js").Overview} Overview
 * @typedef {[level: string, figure: string, detail: string]} Vital
 */

/** Buying and adding a disk takes about this long. */
export const SOON_DAYS = 30;
const LOW_ROOM_PART = 0.1;
/** The status of the cluster warns of a replica at the same lag. */
export const LATE_MS = 60_000;
/** @type {Vital} */
const LOADING = ["away", "…", ""];

/** @type {(findings: View["findings"]) => boolean} */
const isBackupOld = (findings) => findings.some(({ kind }) => kind === "backup_old");

/** @type {(view: View) => Vital} */
function protectionOf({ protection, members_are_disks: areDisks, members, backup, findings }) {
  if (!protection) return ["away", "Unknown", "A gateway knows no disks."];
  const { disks, hosts, healthy_disks: healthyDisks, healthy_hosts: healthyHosts } = protection;
  const noun = areDisks ? "disk" : "node";
  if (protection.is_exceeded) {
    return ["alarm", "Too many failures", `So many ${noun}s are down or damaged that objects may be unreadable. The top of this page says what to do.`];
  }
  const isReduced = disks < healthyDisks || hosts < healthyHosts;
  // One disk is a choice, and only a backup can protect it.
  if (!isReduced && members.filter(({ role }) => role === "serving").length === 1 && members.every(({ up, role }) => up || role !== "serving")) {
    const isBackedUp = backup?.last_whole && !isBackupOld(findings) && !findings.some(({ kind }) => kind === "single_copy");
    return isBackedUp ? ["good", "One disk and a backup", "Losing the disk would lose what was written since the backup."]
      : ["away", "One disk", "Only a recent backup would survive its loss."];
  }
  // The first sentence gives the figures, and the others qualify them.
  const [claim = "", ...limits] = protection.sentence.match(/[^. ][^.]*\./g) ?? [];
  const endsReadOnly = claim.includes("then read-only");
  // Beside a witness, the claim is about hosts alone.
  const isOfHosts = /^Can lose \d+ host/.test(claim);
  const detail = [
    areDisks && hosts > 0 && !isOfHosts && `Or ${counted(hosts, "whole host")}.`,
    protection.zones && "Or 1 whole zone.",
    endsReadOnly && "It would then be read-only.",
    ...limits,
    isReduced && `When healthy: ${counted(healthyDisks, noun)}${areDisks && healthyHosts ? ` or ${counted(healthyHosts, "host")}` : ""}.`,
    ...protection.notes,
  ].filter(Boolean).join(" ");
  if (!disks) return [isReduced ? "alarm" : "watch", `Cannot afford to lose a ${noun}`, detail];
  return [isReduced || (protection.writable_disks < disks && !endsReadOnly) ? "watch" : "good", `Can lose ${isOfHosts ? counted(hosts, "host") : counted(disks, noun)}`, detail || "Every object survives that, and requests go on."];
}

/** @type {(overview: Overview) => string} */
export function roomLevel({ room, stored, forecast }) {
  if (!room) return "away";
  if (room.bytes === 0) return "alarm";
  return room.bytes < LOW_ROOM_PART * (room.bytes + stored.bytes) || (forecast.days_left ?? Infinity) < SOON_DAYS ? "watch" : "good";
}

/** @type {(overview: Overview | null, view: View | null) => Vital} */
function roomOf(overview, view) {
  if (!overview?.room) return ["away", "Unknown", ""];
  const { bytes: room, limited_by: limits } = overview.room;
  if (room && view?.members.some((one) => !one.up && one.role === "serving") && !view.members.some((one) => one.witness && one.role === "serving")) {
    return ["watch", bytes(room), `There is more when all ${view.members_are_disks ? "disks" : "nodes"} are up.`];
  }
  const first = limits.length === 1 ? limits[0].name : "A shared file system";
  return [roomLevel(overview), room ? bytes(room) : "Full", `${first} ${room ? "fills first" : "has no room left"}.`];
}

/** @type {(view: View) => Vital} */
function backupOf({ backup, findings }) {
  if (!backup) return ["away", "Unknown", ""];
  const { last, last_whole: whole } = backup;
  const gaps = last && !last.is_whole ? `The last one, ${ago(last.began_ms)}, has gaps.` : "";
  if (!whole) return gaps ? ["watch", "None is whole", gaps] : ["away", "None", "`holdfast backup create` makes one."];
  const isOld = isBackupOld(findings);
  return [isOld || gaps ? "watch" : "good", ago(whole.began_ms), `${isOld ? "The next is overdue. " : ""}To ${whole.archive}. ${gaps}`];
}

/** @type {(replication: Replication | null) => Vital} */
function lagOf(replication) {
  if (!replication) return ["away", "Unknown", "Only a node can tell, and only to operators."];
  const sent = replication.buckets.filter((one) => !one.is_paused);
  if (!sent.length) {
    const received = replication.replicas.filter((one) => !one.is_promoted).length;
    if (replication.buckets.length) return ["away", "Paused", "All rules are disabled."];
    return received ? ["away", "Receiving", `This cluster holds ${counted(received, "replica")}.`] : ["away", "None", "No bucket is sent to another site."];
  }
  /** @type {(one: Replication["buckets"][number]) => number} */
  const trouble = (one) => (one.failure ? 2 : Number(one.problems.length > 0 || Boolean(one.last_pass?.has_gaps)));
  const [worst] = sent.toSorted((a, b) => trouble(b) - trouble(a) || b.lag_ms - a.lag_ms || Number(!b.last_pass) - Number(!a.last_pass));
  const lag = worst.lag_ms ? `${span(Math.ceil(worst.lag_ms / 1000))} behind` : "";
  const others = sent.length > 1 ? `, and ${counted(sent.length - 1, "more bucket")}` : "";
  const route = `${worst.bucket} to ${worst.remote}`;
  if (trouble(worst)) return ["watch", worst.failure ? "Failing" : "Not complete", `${route}${lag && `, ${lag}`}.`];
  return [worst.lag_ms >= LATE_MS ? "watch" : "good", lag || (worst.last_pass ? "Up to date" : "First copy"), `${route}${others}.`];
}

/**
 * An answer is `undefined` while it loads, and `null` if it has failed.
 * @type {(view: View | null, overview?: Overview | null, replication?: Replication | null) => HTMLElement}
 */
export function vitals(view, overview, replication) {
  /** @type {(title: string, vital: Vital, href?: string) => HTMLElement} */
  const tile = (title, [level, figure, detail], href) => h("section", { class: `sheet vital ${level}`, "aria-label": title },
    h("h2", { class: "state" }, sign(level), href ? h("a", { href }, title) : title), h("p", { class: "value" }, figure), h("p", { class: "dim small" }, withCode(detail)));
  return h("div", { class: "vitals" },
    tile("Protection", view ? protectionOf(view) : LOADING, "/console/nodes"),
    tile("Room", overview === undefined ? LOADING : roomOf(overview, view)),
    tile("Last backup", view ? backupOf(view) : LOADING),
    tile("Replicas", replication === undefined ? LOADING : lagOf(replication), "/console/buckets"));
}
