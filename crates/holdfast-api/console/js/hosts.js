// @ts-check
// Hosts and their disks, for clusters whose members are disks: grouping, counting, and what the pages share of them.

import { get, send } from "./api.js";
import { openDialog } from "./dialog.js";
import { h, sign, withCode } from "./dom.js";
import { ago, counted } from "./format.js";
import { IDLE_WORDS, live, stateOf } from "./live.js";
import { say, sayProblem } from "./notice.js";

/**
 * @typedef {object} Member
 * @property {string} id
 * @property {string} name
 * @property {string} host
 * @property {string} zone
 * @property {string | null} path
 * @property {string | null} role
 * @property {boolean} [witness]
 * @property {boolean} up
 * @property {boolean} maintenance
 * @property {{ disk_used_bytes: number, disk_total_bytes: number } | null} facts
 *
 * @typedef {object} IdleDisk A directory that has no running member.
 * @property {string} host
 * @property {string} path
 * @property {{ id: string, name: string } | null} member
 * @property {string} cause
 * @property {string} error
 * @property {string | null} since
 * @property {string} what_to_do
 *
 * @typedef {{ device: string, model: string | null, serial: string | null, is_remembered: boolean }} Drive
 *
 * @typedef {object} View
 * @property {Record<string, Drive>} [drives]
 * @property {boolean} members_are_disks
 * @property {Member[]} members
 * @property {IdleDisk[]} idle_disks
 * @property {string | null} tolerance
 * @property {Record<string, { requests_per_s: number, disk_used_bytes: number, disk_total_bytes: number }>} stats
 *
 * @typedef {{ member?: Member, idle?: IdleDisk, path: string | null, level: string, word: string }} Bay
 * @typedef {{ name: string, members: Member[], bays: Bay[] }} Host
 */

/** @returns {View | null} The latest view, if its members are disks. */
export function viewOfDisks() {
  const view = /** @type {View | null} */ (live.view);
  return view?.members_are_disks ? view : null;
}

/** @type {(one: string, other: string) => number} */
export const byName = new Intl.Collator("en", { numeric: true }).compare;

/**
 * @template T
 * @param {T[]} items
 * @param {(item: T) => string} keyOf
 * @returns {T[][]} The items that have the same key, in the order of the keys.
 */
export function grouped(items, keyOf) {
  const keys = [...new Set(items.map(keyOf))].sort(byName);
  return keys.map((key) => items.filter((item) => keyOf(item) === key));
}

/** @type {(idle: IdleDisk) => string} */
const causeOf = (idle) => /** @type {Record<string, string>} */ (IDLE_WORDS)[idle.cause] ?? "failed";

/** @type {(idle: IdleDisk) => boolean} A disk that was removed, or waits to join, is no failure. */
const isUnused = (idle) => ["removed", "waiting"].includes(idle.cause);

/**
 * A bay is a member, or an idle directory without one. A new disk stands beside the member that it replaces, until
 * that one is removed.
 * @param {View} view
 * @returns {Host[]}
 */
export function hostsOf(view) {
  return grouped(view.members.filter((member) => member.role !== "gone"), (member) => member.host).map((members) => {
    const name = members[0].host;
    const idles = view.idle_disks.filter((idle) => idle.host === name);
    /** @type {Bay[]} */
    const bays = members.map((member) => {
      const idle = idles.find((one) => one.member?.id === member.id);
      const [level, word] = stateOf(member);
      return { member, idle, path: idle?.path ?? member.path, level, word };
    });
    for (const idle of idles.filter((one) => !bays.some((bay) => bay.idle === one))) {
      bays.push({ idle, path: idle.path, level: isUnused(idle) ? "away" : "alarm", word: causeOf(idle) });
    }
    bays.sort((one, other) => Number(!one.path) - Number(!other.path) || byName(one.path ?? "", other.path ?? ""));
    return { name, members, bays };
  });
}

/**
 * @param {Host} host
 * @returns {[string, string]} A level and words.
 */
export function hostState({ members, bays }) {
  if (bays.length === 1 && members[0].witness) return [bays[0].level, bays[0].word];
  const up = members.filter((member) => member.up).length;
  const words = up === bays.length ? `${counted(up, "disk")} up` : `${up} of ${counted(bays.length, "disk")} up`;
  if (members.every((member) => member.maintenance)) return ["away", `in maintenance, ${words}`];
  if (up === 0) return ["alarm", `down, ${counted(bays.length, "disk")}`];
  return [["alarm", "watch"].find((level) => bays.some((bay) => bay.level === level)) ?? "good", words];
}

/** @param {Host[]} hosts */
export function census(hosts) {
  const bays = hosts.flatMap((host) => host.bays);
  /** @type {(up: number, all: number, noun: string) => string} */
  const part = (up, all, noun) => (up === all ? counted(all, noun) : `${up} of ${counted(all, noun)}`);
  const hostsUp = hosts.filter((host) => host.members.some((member) => member.up)).length;
  return `${part(hostsUp, hosts.length, "host")} and ${part(bays.filter((bay) => bay.member?.up).length, bays.length, "disk")} up`;
}

/** @param {string} name */
export const hostPath = (name) => `/console/nodes?${new URLSearchParams({ host: name })}`;

/** @param {IdleDisk} idle */
export function idleNote(idle) {
  const advice = withCode(`What to do: ${idle.what_to_do}.`);
  return h("div", { class: `${isUnused(idle) ? "attention" : "problem"} break` },
    h("strong", {}, `${idle.path}: ${causeOf(idle)}`, idle.since && h("span", { class: "dim small" }, ago(idle.since))),
    idle.error && h("p", { class: "mono" }, idle.error), h("p", {}, advice));
}

/**
 * A missing drive is "last seen as" its device, because Linux may have given that name to another drive.
 * @type {(drive: Drive | undefined) => string[]}
 */
export const driveLines = (drive) =>
  (drive ? [`${drive.is_remembered ? "last seen as " : ""}${drive.device}`, drive.model ?? "", drive.serial ? `serial ${drive.serial}` : ""].filter(Boolean) : []);

/**
 * Asks first if requests would fail while the member is stopped.
 * @type {(member: string, name: string, isOn: boolean) => Promise<void>}
 */
export async function setMaintenance(member, name, isOn) {
  const path = `/v1/cluster/members/${encodeURIComponent(member)}/maintenance`;
  const done = () => say(`${name} is ${isOn ? "in" : "no longer in"} maintenance.`, /** @type {object} */ ({ action: "Undo", act: () => setMaintenance(member, name, !isOn) }));
  const act = () => send(isOn ? "POST" : "DELETE", path).then(done, sayProblem);
  try {
    const warning = isOn && (await get(path)).warning;
    if (!warning) return act();
    const dialog = openDialog("Start maintenance?", h("p", { class: "problem" }, withCode(warning)), h("div", { class: "row" },
      h("button", { type: "button", class: "danger", on: { click: () => { dialog.close(); act(); } } }, "Start anyway"),
      h("button", { type: "button", on: { click: () => dialog.close() } }, "Not now")));
  } catch (problem) {
    sayProblem(problem);
  }
}

/**
 * The button reads the state when it is pressed, because `patch` keeps it while its label changes.
 * @param {string} host
 */
export function maintenanceButton(host) {
  const isMarked = () => Boolean(viewOfDisks()?.members.every((member) => member.host !== host || member.maintenance));
  const toggle = () => setMaintenance(`host:${host}`, `Host ${host}`, !isMarked());
  return h("button", { type: "button", class: "for-host", on: { click: toggle } },
    `${isMarked() ? "End" : "Start"} maintenance of host ${host}`);
}

/**
 * The overview's sheet: a symbol for each disk.
 * @param {View} view
 */
export function hostsSheet(view) {
  const hosts = hostsOf(view);
  /** @param {Host} host */
  const item = (host) => h("li", {}, h("a", { href: hostPath(host.name) }, host.name), " ", h("span", { class: "dim small" }, hostState(host)[1]),
    h("div", { class: "lamps" }, host.bays.map((bay) => h("span", { title: `${bay.path ?? bay.member?.name}: ${bay.word}` }, sign(bay.level)))));
  return h("section", { class: "sheet", "aria-label": "Hosts and disks" },
    h("h2", {}, census(hosts)), h("ul", { class: "host-list" }, hosts.map(item)));
}
