// One node: load, state, hints and connections, and actions for operators.

import { get } from "../api.js";
import { empty, facts, h, put, state, table } from "../dom.js";
import { bytes, count, counted, ms, percent, rate, span, when } from "../format.js";
import { driveLines, grouped, hostPath, idleNote, maintenanceButton, setMaintenance } from "../hosts.js";
import { hints, idleOf, live, member, memberNoun, membersTitle, on, plainStateOf, stateOf } from "../live.js";
import { sayProblem } from "../notice.js";
import { patch } from "../patch.js";
import { paths } from "../router.js";
import { spark } from "../spark.js";
import { upkeepSheet } from "../upkeep.js";

const GAUGES = [
  ["requests_per_s", "Requests a second", rate],
  ["p50_ms", "Median latency", ms],
  ["p99_ms", "Latency, 99 % within", ms],
  ["bytes_in_per_s", "In", (value) => `${bytes(value)}/s`],
  ["bytes_out_per_s", "Out", (value) => `${bytes(value)}/s`],
  ["memory_bytes", "Memory", bytes],
  ["in_flight", "In flight", count],
  ["failed_per_s", "Failures a second", rate],
];

export function show(main, { name, session, signal }) {
  const title = h("span", {});
  const up = h("a", { href: "/console/nodes" }, membersTitle());
  const gauges = h("div", { class: "gauges" });
  const [about, idle, aboutTitle] = [h("div"), h("div"), h("h2", {}, "About this node")];
  const held = h("div");
  const links = h("div");
  const upkeep = h("div", { class: "after" });
  const acts = h("div", { class: "row push" });
  put(main,
    h("div", { class: "head" }, h("h1", {}, up, " / ", name), title, acts),
    idle, h("div", { class: "stack" },
      h("section", { class: "sheet" }, gauges),
      h("div", { class: "two" },
        h("section", { class: "sheet" }, aboutTitle, about),
        h("div", {},
          h("section", { class: "sheet" }, h("h2", {}, "Waiting writes"), held),
          h("section", { class: "sheet" }, h("h2", {}, "Connections"), links), upkeep))));

  let shownActs = "";
  let stats = null;
  // Needs both the connections and the members.
  const linked = () => {
    if (stats && live.view) put(links, linksOf(stats, member(name)));
  };
  const update = () => {
    if (!live.view) return;
    if (up.textContent !== membersTitle()) up.textContent = membersTitle();
    const one = member(name);
    if (!one) {
      put(main, empty(`The cluster has no ${memberNoun()} ${name}.`, h("a", { href: "/console/nodes" }, `All ${memberNoun()}s`)));
      return;
    }
    const [level, word] = stateOf(one);
    put(title, state(level, word));
    patch(idle, idleOf(one) ? h("div", { class: "new" }, idleNote(idleOf(one))) : h("div"));
    if (live.view.members_are_disks) aboutTitle.textContent = "About this disk";
    put(gauges, gaugesOf(one));
    put(about, aboutOf(one));
    put(held, heldOf(one));
    const acting = `${one.maintenance} ${one.self} ${disksBeside(one).map((other) => other.maintenance)}`;
    if (acting !== shownActs) {
      shownActs = acting;
      put(acts, actsOf(one, session));
      if (session.manages_keys && live.view.role === "node" && !upkeep.firstChild) {
        // On the port that the disks of a host share, the next request may reach another disk.
        const isOwn = one.self && (!live.view.members_are_disks || URL.parse(one.rest)?.port === location.port);
        put(upkeep, isOwn ? upkeepSheet(one.name, signal) : h("p", { class: "dim" }, `To repair this ${memberNoun()} or free its space, open `,
          h("a", { href: `${one.rest}/console/nodes/${encodeURIComponent(one.name)}` }, "its own console"), "."));
      }
    }
    if (!links.firstChild) linked();
  };
  const look = async () => {
    try {
      stats = await get("/v1/stats", {}, signal);
      linked();
    } catch (problem) {
      if (problem.name !== "AbortError") sayProblem(problem);
    }
  };
  on("view", update, signal);
  update();
  look();
  const timer = setInterval(look, 5000);
  signal.addEventListener("abort", () => clearInterval(timer));
}

/** The other disks of a member's host. */
const disksBeside = (one) => live.view.members.filter((other) => live.view.members_are_disks && other.host === one.host && other !== one);

function gaugesOf(one) {
  const stats = live.view.stats[one.id];
  const history = live.history.get(one.id) || [];
  if (!stats && !history.length) {
    return empty(one.up ? "Waiting for statistics." : `No statistics: ${one.name} is ${plainStateOf(one)[1]}.`,
      !one.up && !idleOf(one) && h("p", {}, "Start it again. Writes that wait for it are then delivered automatically."));
  }
  return GAUGES.map(([name, label, shown]) => h("div", { class: "gauge" }, h("span", { class: "dim small" }, label),
    h("b", {}, shown(stats?.[name])), spark(history, name, `${label}, lately`)));
}

function aboutOf(one) {
  const told = one.facts;
  const stats = live.view.stats[one.id];
  const disk = told && told.disk_total_bytes > 0
    ? [`${bytes(told.disk_used_bytes)} of ${bytes(told.disk_total_bytes)} (${percent(told.disk_used_bytes / told.disk_total_bytes)})`]
    : "–";
  const own = one.self ? live.view.checked : null;
  const scrub = own?.scrub;
  const comparisons = (live.view.comparisons ?? []).filter((wanted) => wanted.node === one.id);
  const path = one.path ?? idleOf(one)?.path;
  const ahead = one.self ? (live.view.clock_off_ms ?? 0) : one.clock_ahead_ms;
  return facts([
    ["Id", h("code", {}, one.id)],
    ["Version", one.version],
    ["Witness", one.witness ? "keeps records and votes, and large objects only for an absent server" : null],
    ["Zone", one.zone],
    ["Host", live.view.members_are_disks ? h("a", { href: hostPath(one.host) }, one.host) : null],
    ["Path", live.view.members_are_disks && path ? h("code", {}, path) : null],
    ["Drive", driveLines(live.view.drives?.[one.id]).join(", ")],
    ["Address", h("code", {}, one.address)],
    ["S3", h("code", {}, one.s3)],
    ["REST and console", h("a", { href: `${one.rest}/console/nodes/${encodeURIComponent(one.name)}` }, one.rest)],
    ["Up for", stats && span(stats.uptime_s)],
    ["Starts", told && count(told.boot)],
    ["Disk", disk],
    ["Capacity", bytes(one.capacity_bytes)],
    ["Clock", ahead === null ? "unknown" : `${count(Math.abs(ahead))} ms ${ahead < 0 ? "behind" : "ahead"}`],
    ["Refused by overload", stats && count(stats.refused)],
    [`Queued for slow ${memberNoun()}s`, stats && count(stats.for_slow_members)],
    ["Data complete", told && { sound: "yes", unvouched: "not yet confirmed by others", filling: "no, being copied back" }[told.soundness]],
    ["Comparisons", comparisons.length ? comparisons.map((wanted) => h("div", {}, wanted.message)) : null],
    ["Last full disk check", scrub && (scrub.running ? "running" : scrub.ended_ms ? when(scrub.ended_ms) : "none since its start")],
    ["Damaged copies found", scrub && count(scrub.damaged)],
    ["Repaired since start", own && `${count(own.records_repaired)} records, ${count(own.chunks_repaired)} chunks`],
    ["Possibly lost writes", own?.copies_lost ? `${counted(own.copies_lost, "record")}, see Activity` : null],
  ]);
}

function heldOf(one) {
  const name = (id) => member(id)?.name || id;
  const told = hints().filter((hint) => hint.holder === one.id || hint.home === one.id);
  if (!told.length) return h("p", { class: "dim" }, `None on this ${memberNoun()}, and none for it.`);
  return h("ul", {}, told.map((hint) => h("li", {}, hint.holder === one.id
    ? [`${count(hint.count)} stored here for `, h("a", { href: paths.node(name(hint.home)) }, name(hint.home))]
    : [`${count(hint.count)} on `, h("a", { href: paths.node(name(hint.holder)) }, name(hint.holder)), ` for this ${memberNoun()}`])));
}

function linksOf(stats, one) {
  const isOwn = stats.node.id === one?.id;
  const told = stats.links.filter((link) => isOwn || link.member.id === one?.id);
  const from = isOwn ? "From here" : `From ${stats.node.name}`;
  if (!told.length) return h("p", { class: "dim" }, `There are no other ${memberNoun()}s.`);
  return [h("p", { class: "dim small" }, `${from}. Round trips are measured every few seconds.`),
    table("Connections", [["To"], ["Connection"], ["Round trip", "num"], ["Sent", "num"], ["Received", "num"]],
      live.view.members_are_disks && isOwn ? grouped(told, (link) => member(link.member.id)?.host ?? "").map(hostLinkRow) : told.map(linkRow))];
}

const linkRow = (link) => [
  h("a", { href: paths.node(link.member.name) }, link.member.name),
  link.up ? state("good", "open") : state("alarm", "closed"),
  link.up && link.round_trip_us ? ms(link.round_trip_us / 1000) : "–", bytes(link.sent_bytes), bytes(link.received_bytes),
];

/** The connections to the disks of one host, with their slowest round trip. */
function hostLinkRow(links) {
  const [host, open] = [member(links[0].member.id)?.host, links.filter((link) => link.up)];
  const sum = (figure) => bytes(links.reduce((all, link) => all + link[figure], 0));
  const slowest = Math.max(0, ...open.map((link) => link.round_trip_us ?? 0));
  return [host ? h("a", { href: hostPath(host) }, `host ${host}`) : "former disks",
    state(open.length === links.length ? "good" : "alarm", `${open.length} of ${links.length} open`),
    ms(slowest / 1000 || null), sum("sent_bytes"), sum("received_bytes")];
}

function actsOf(one, session) {
  if (!session.manages_keys) return [];
  const hasOthers = disksBeside(one).length > 0;
  const label = `${one.maintenance ? "End" : "Start"} maintenance${hasOthers ? " of this disk" : ""}`;
  return [h("button", { type: "button", on: { click: () => setMaintenance(one.id, one.name, !one.maintenance) } }, label), hasOthers && maintenanceButton(one.host)];
}
