// The ring, with current requests.

import { get } from "../api.js";
import { h, put, state, table } from "../dom.js";
import { ms, percent, rate } from "../format.js";
import { objectLink } from "../links.js";
import { live, on } from "../live.js";
import { go, paths } from "../router.js";
import { legend, ring, ringTable } from "../ring.js";
import { locator } from "./locate.js";

const LISTED_MAX = 9;

export async function show(main, { query, signal }) {
  const [layout, { buckets }] = await Promise.all([get("/v1/layout", {}, signal), get("/v1/buckets", {}, signal)]);
  const focused = h("p", { class: "dim small", "aria-live": "polite" });
  const drawn = ring(layout, { onFocus: (one) => {
    focused.textContent = one
      ? `${one.name}${layout.members_are_disks ? ` on host ${one.host}` : ""}${one.zone ? ` in ${one.zone}` : ""} holds a copy of ${percent(one.holds)} of the data. Bright: where it is asked first.`
      : "";
  } });
  const asTable = h("div", { class: "sheet" });
  const asRing = h("div", { class: "sheet ring-sheet" }, drawn.picture, legend(), focused);
  const requests = h("ul", { class: "requests" });
  const nothingYet = h("p", { class: "dim small" }, "None right now. Reads and writes of objects appear here as they happen.");

  const choose = (kind) => {
    asRing.hidden = kind === "table";
    asTable.hidden = kind !== "table";
    for (const button of choice.children) button.setAttribute("aria-pressed", String(button.dataset.kind === kind));
  };
  const choice = h("div", { class: "group push", role: "group", "aria-label": "Show as" }, ["ring", "table"].map((kind) =>
    h("button", { type: "button", "data-kind": kind, on: { click: () => {
      const search = new URLSearchParams(location.search);
      if (kind === "table") search.set("as", "table");
      else search.delete("as");
      go(`/console/ring${search.size ? `?${search}` : ""}`, { replace: true, quiet: true });
      choose(kind);
    } } }, kind === "ring" ? "Ring" : "Table")));

  put(main,
    h("div", { class: "head" }, h("h1", {}, "Ring"), choice),
    h("div", { class: "ring-page" },
      h("div", {}, asRing, asTable),
      h("div", { class: "stack" },
        locator({ buckets, query, signal, onFound: drawn.key }),
        h("section", { class: "sheet" }, h("h2", {}, "Current requests"), requests, nothingYet))));
  choose(query.get("as") === "table" ? "table" : "ring");

  const names = new Map(layout.members.map((one, index) => [index, one.name]));
  const update = () => {
    if (!live.view) return;
    if (live.view.epoch > layout.epoch) return go(location.href, { replace: true });
    drawn.update(live.view);
    put(asTable, tableOf(layout));
  };
  on("view", update, signal);
  on("requests", (many) => {
    nothingYet.hidden = true;
    many.forEach((one, place) => setTimeout(() => !signal.aborted && drawn.request(one), place * 25));
    requests.prepend(...many.slice(0, LISTED_MAX).map((one) => line(one, names)));
    while (requests.childElementCount > LISTED_MAX) requests.lastChild.remove();
  }, signal);
  on("happened", (event) => {
    if (event.event === "hint_delivered") drawn.homeward(event.node.id, event.for.id);
  }, signal);
  update();
}

function line(request, names) {
  const to = request.verb === "get" ? request.answered : request.homes;
  const path = `${names.get(request.coordinator)} → ${to.map((index) => names.get(index)).join(", ")}`;
  return h("li", { title: path },
    h("span", { class: request.verb }, { put: "write", get: "read", delete: "delete" }[request.verb]),
    objectLink(request.bucket, request.key),
    h("span", { class: "dim" }, ms(request.took_us / 1000)));
}

function tableOf(layout) {
  const columns = [...(layout.members_are_disks ? [["Disk"], ["Host"]] : [["Node"]]), ["State"], ["Zone", "optional"], ["Holds a copy of", "num optional"], ["Requests/s", "num"], ["Holds for others"]];
  return table("Members of the ring", columns, ringTable(layout, live.view).map(({ one, level, word, stats, held }) => [
    h("a", { href: paths.node(one.name) }, one.name), ...(layout.members_are_disks ? [one.host] : []), state(level, word), one.zone || "–", percent(one.holds),
    rate(stats?.requests_per_s), held || "–",
  ]));
}
