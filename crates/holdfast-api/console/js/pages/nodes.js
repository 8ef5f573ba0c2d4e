// All nodes, or all hosts with their disks.

import { bays } from "../bays.js";
import { h, put, state, table } from "../dom.js";
import { bytes, count, ms, rate, span } from "../format.js";
import { grouped } from "../hosts.js";
import { hints, live, membersTitle, on, sinceOf, stateOf } from "../live.js";
import { patch } from "../patch.js";
import { paths } from "../router.js";
import { spark } from "../spark.js";

export function show(main, { query, session, signal }) {
  const [sheet, hosts, rows] = [h("div", { class: "sheet" }), h("div"), h("div")];
  const figures = h("details", { class: "sheet after", on: { toggle: () => update() } }, h("summary", {}, "The figures of each disk"), rows);
  const title = h("h1", {}, membersTitle());
  const lead = h("p", { class: "lead" }, "Reported by the nodes themselves. Lines show the last 15 minutes, if the console was open.");
  const zones = h("div");
  put(main, h("div", { class: "head" }, title, lead), sheet, zones);
  const update = () => {
    if (!live.view) return;
    put(zones, betweenZones(live.view));
    title.textContent = membersTitle();
    if (!live.view.members_are_disks) return void put(sheet, live.view.tolerance && h("p", {}, live.view.tolerance), listed(live.view));
    patch(hosts, bays(live.view, session.manages_keys));
    put(rows, figures.open && listed(live.view));
    if (hosts.isConnected) return;
    lead.remove();
    sheet.replaceWith(hosts, figures);
    [...hosts.querySelectorAll(".host")].find((host) => host.dataset.host === query.get("host"))?.scrollIntoView();
  };
  on("view", update, signal);
  update();
}

function listed(view) {
  const owed = hints();
  const columns = [[view.members_are_disks ? "Disk" : "Node", "break"], ["State"], ["Zone", "optional"], ["Requests/s", "num optional"], ["Last minutes", "optional"],
    ["Median latency", "num optional"], ["99 % within", "num optional"], ["Space used", "num"], ["Memory", "num optional"],
    ["Writes kept for others", "num optional"], ["Writes to catch up", "num"]];
  return table(membersTitle(), columns, view.members.map((one) => {
    const stats = view.stats[one.id];
    const [level, word] = stateOf(one);
    const sum = (which) => owed.filter((hint) => hint[which] === one.id).reduce((all, hint) => all + hint.count, 0);
    const from = sinceOf(one);
    const since = from && `for ${span((Date.now() - from) / 1000)}`;
    return [
      [h("a", { href: paths.node(one.name) }, one.name), one.self && h("div", { class: "dim small" }, "serves this page")],
      [state(level, word), since && h("div", { class: "dim small" }, since)],
      one.zone || "–",
      rate(stats?.requests_per_s),
      h("div", { class: "cell-spark" }, spark(live.history.get(one.id) || [], "requests_per_s", `Requests a second of ${one.name}, lately`)),
      ms(stats?.p50_ms), ms(stats?.p99_ms),
      disk(one, stats),
      bytes(stats?.memory_bytes), count(sum("holder")), count(sum("home")),
    ];
  }));
}

/** Adds up what the members of each zone report of their links to another. */
function betweenZones(view) {
  const links = view.members.flatMap((one) => (view.stats[one.id]?.zones ?? []).map((link) => ({ ...link, from: one.zone })));
  const rows = grouped(links, (link) => `${link.from} ${link.zone}`).map((pair) => {
    const measured = pair.map((link) => link.round_trip_us).filter(Boolean);
    return [pair[0].from, pair[0].zone, measured.length ? ms(Math.min(...measured) / 1000) : state("alarm", "closed"),
      bytes(pair.reduce((all, link) => all + link.sent_bytes, 0))];
  });
  return rows.length > 0 && h("div", { class: "sheet after" }, h("h2", {}, "Between zones"),
    table("Between zones", [["From"], ["To"], ["Round trip", "num"], ["Sent since start", "num"]], rows));
}

function disk(one, stats) {
  const used = stats?.disk_used_bytes ?? one.facts?.disk_used_bytes;
  const total = stats?.disk_total_bytes ?? one.facts?.disk_total_bytes;
  return used === undefined || used === null ? "–" : [bytes(used), total > 0 && h("div", { class: "dim small" }, `of ${bytes(total)}`)];
}
