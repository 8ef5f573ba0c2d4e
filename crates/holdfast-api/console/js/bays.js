// @ts-check
// Shows each host with its disks side by side, like the bays of the machine.

import { h, meter, state, withCode } from "./dom.js";
import { bytes, percent, rate } from "./format.js";
import { census, driveLines, hostState, hostsOf, idleNote, maintenanceButton } from "./hosts.js";
import { paths } from "./router.js";

/** Two lines of a bay hold this many characters. */
const PATH_CHARACTERS_MAX = 36;

/** @param {string} path The paths of one host differ in their ends, so those stay. */
const shortened = (path) => (path.length > PATH_CHARACTERS_MAX ? `…${path.slice(1 - PATH_CHARACTERS_MAX)}` : path);

/**
 * @typedef {import("./hosts.js").View} View
 * @typedef {import("./hosts.js").Member} Member
 */

/**
 * @param {View} view
 * @param {boolean} mayMaintain
 */
export function bays(view, mayMaintain) {
  const hosts = hostsOf(view);
  return h("div", { class: "stack" },
    h("p", {}, h("strong", {}, `${census(hosts)}. `), withCode(view.tolerance ?? "")),
    hosts.map((host) => hostSheet(view, host, mayMaintain)));
}

/**
 * The figures of a member that is down are outdated, so it has none.
 * @param {View} view
 * @param {Member | undefined} member
 */
function spaceOf(view, member) {
  const figures = member?.up ? view.stats[member.id] ?? member.facts : null;
  return { used: figures?.disk_used_bytes ?? 0, total: figures?.disk_total_bytes ?? 0 };
}

/**
 * @param {View} view
 * @param {import("./hosts.js").Host} host
 * @param {boolean} mayMaintain
 */
function hostSheet(view, host, mayMaintain) {
  const zones = [...new Set(host.members.map((member) => member.zone))].join(", ");
  const requests = host.members.reduce((sum, member) => sum + (view.stats[member.id]?.requests_per_s ?? 0), 0);
  return h("section", { class: "sheet host", "aria-label": `Host ${host.name}`, "data-host": host.name },
    h("div", { class: "row" }, h("h2", { class: "break" }, host.name), state(...hostState(host)),
      h("span", { class: "dim grow break" }, `zone ${zones} · ${rate(Math.round(requests * 10) / 10)} requests/s`),
      mayMaintain && maintenanceButton(host.name)),
    h("ul", { class: "bays" }, host.bays.map((bay) => bayItem(view, bay))),
    h("div", { class: "stack" }, host.bays.map((bay) => bay.idle && idleNote(bay.idle))));
}

/**
 * @param {View} view
 * @param {import("./hosts.js").Bay} bay
 */
function bayItem(view, { member, path, level, word }) {
  const { used, total } = spaceOf(view, member);
  return h("li", { class: `bay ${level}` },
    h("div", { class: "row" }, member ? h("a", { href: paths.node(member.name) }, member.name) : h("span", { class: "dim" }, "unused disk"),
      state(level, word)),
    h("code", { class: "dim", title: path }, path ? shortened(path) : "path unknown"),
    h("div", { class: "drive small" }, driveLines(member && view.drives?.[member.id]).map((line) => h("div", {}, line))),
    total > 0 && [meter(used / total), h("span", { class: "dim small" }, `${percent(used / total)} of ${bytes(total)}`)]);
}
