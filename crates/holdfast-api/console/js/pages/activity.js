// Events of the cluster, newest first, with links.

import { h, put, sign } from "../dom.js";
import { bytes, clock, count, counted, when } from "../format.js";
import { nodeLink as node, objectLink } from "../links.js";
import { live, on } from "../live.js";
import { go, paths } from "../router.js";

const SHOWN_MAX = 300;
/** Similar events within this time are grouped. */
const GATHERED_MS = 60_000;

const nodes = (many) => many.map((one, index) => [index ? ", " : "", node(one)]);
const object = (event) => objectLink(event.bucket, event.key);

/** Event → [group, level, text]. */
const TOLD = {
  suspect: (e) => ["nodes", "watch", [node(e.member), " does not answer"]],
  down: (e) => ["nodes", "alarm", [node(e.member), " is down"]],
  stopped: (e) => ["nodes", "watch", [node(e.member), " was shut down"]],
  up: (e) => ["nodes", "good", [node(e.member), ` is up, was ${e.was}`]],
  maintenance: (e) => ["nodes", "away", [node(e.member), e.on ? " is in maintenance" : " is no longer in maintenance"]],
  autopilot_removes: (e) => ["nodes", "alarm", ["has the autopilot remove ", node(e.member)]],
  rejoined: () => ["nodes", "watch", ["was considered down by others, and has rejoined"]],
  clock_off: (e) => ["nodes", "watch", [`has a clock ${Math.abs(e.ahead_ms)} ms ${e.ahead_ms < 0 ? "behind" : "ahead of"} the others`]],
  clock_right: () => ["nodes", "good", ["has a correct clock again"]],
  old_copy_found: (e) => ["nodes", "alarm", ["runs on an old copy of its data: ", node(e.by), " knows of later writes"]],
  filling: () => ["nodes", "watch", ["lost its disk and restores its data"]],
  filled: () => ["nodes", "good", ["has restored its data"]],
  hint_stored: (e) => ["hints", "watch", ["stored ", object(e), " for ", node(e.for)]],
  hint_delivered: (e) => ["hints", "good", ["brought ", object(e), " to ", node(e.for)]],
  repaired: (e) => ["repair", "good", ["repaired ", object(e), " on ", nodes(e.nodes)]],
  mended: (e) => ["repair", "good", ["repaired a damaged copy of ", object(e)]],
  register_damaged: (e) => ["repair", "watch", ["found its votes on ", object(e), " damaged, and copies them from the others"]],
  copies_lost: (e) => ["repair", "alarm", ["found ", object(e), " damaged here and on ", nodes(e.nodes), ": a write may be lost"]],
  pieces_differ: (e) => ["repair", "alarm", [`found pieces of a chunk in ${e.bucket ?? "an unknown bucket"} with different checksums`]],
  coding_mismatch: (e) => ["repair", "watch", [`discarded computed bytes of a chunk in ${e.bucket ?? "an unknown bucket"} that failed their check`]],
  chunk_short: (e) => ["repair", "alarm", ["found too few fragments to read ", object(e)]],
  repair_begun: () => ["repair", "watch", ["started a repair"]],
  repair_ended: (e) => ["repair", e.unhealed ? "alarm" : "good",
    [`finished its repair: ${counted(e.damaged, "damaged copy", "damaged copies")}, ${counted(e.unhealed, "object")} not repaired`]],
  siblings_made: (e) => ["conflicts", "watch", [/^[^_]/.test(e.bucket ?? "")
    ? h("a", { href: paths.conflict(e.bucket, e.key) }, `${e.bucket}/${e.key}`)
    : object(e), ` has ${e.count} concurrent versions`]],
  siblings_resolved: (e) => ["conflicts", "good", [object(e), " has one version again"]],
  gate_held: (e) => ["space", "watch", ["keeps some deleted data or tombstones because of ", node(e.by), ` (${e.why})`]],
  forgotten: (e) => ["space", "good", [`freed ${bytes(e.bytes)} of ${counted(e.bodies, "deleted body", "deleted bodies")}`]],
  missed: (e) => ["", "away", [`${counted(e.count, "event")} dropped: there were too many`]],
};

const GROUPS = [["", "All"], ["nodes", "Up and down"], ["hints", "Waiting writes"], ["repair", "Repair"], ["conflicts", "Conflicts"], ["space", "Space"]];

export function show(main, { query, signal }) {
  let group = query.get("only") || "";
  let text = query.get("find") || "";
  let paused = false;
  const list = h("div", { class: "sheet" });
  const filter = h("input", { class: "grow", placeholder: "A name, bucket or key", "aria-label": "Show only events that contain", value: text, on: { input: () => {
    text = filter.value;
    keep();
  } } });
  const buttons = h("div", { class: "row", role: "group", "aria-label": "Show only" }, GROUPS.map(([name, title]) =>
    h("button", { type: "button", "data-group": name, "aria-pressed": String(name === group), on: { click: () => {
      group = name;
      keep();
    } } }, title)));
  const pause = h("button", { type: "button", on: { click: () => {
    paused = !paused;
    pause.textContent = paused ? "Go on" : "Pause";
    update();
  } } }, "Pause");
  const keep = () => {
    const search = new URLSearchParams([["only", group], ["find", text]].filter(([, value]) => value));
    go(`/console/activity${search.size ? `?${search}` : ""}`, { replace: true, quiet: true });
    for (const button of buttons.children) button.setAttribute("aria-pressed", String(button.dataset.group === group));
    update(true);
  };
  const update = (isAsked = false) => {
    // Do not change a list that the user has expanded.
    if ((paused || list.querySelector("details[open]")) && !isAsked) return;
    const shown = live.events.map((event) => ({ event, told: TOLD[event.event]?.(event) })).filter(({ told }) => told)
      .filter(({ event, told }) => (!group || told[0] === group) && (!text || JSON.stringify(event).includes(text)));
    put(list, shown.length ? lines(gathered(shown).slice(0, SHOWN_MAX)) : nothing(group || text));
  };
  put(main, h("div", { class: "head" }, h("h1", {}, "Activity"), h("div", { class: "push" }, pause),
    h("p", { class: "lead" }, "What the cluster detected and did on its own. Requests are shown on the ring.")),
  h("div", { class: "row filters" }, buttons, filter), list);
  let due = false;
  const soon = () => {
    if (due) return;
    due = true;
    setTimeout(() => { due = false; if (!signal.aborted) update(); }, 250);
  };
  for (const kind of ["happened", "past"]) on(kind, soon, signal);
  update();
}

/** Groups what one node does with many keys into one line that can be expanded, and what several nodes
    report about one member. */
function gathered(shown) {
  const lines = [];
  const open = new Map();
  for (const one of shown) {
    const { event } = one;
    const name = event.key ? `${event.event} ${event.node.id} ${event.for?.id}` : event.member && `${event.event} ${event.member.id}`;
    const line = name && open.get(name);
    if (line && new Date(line.event.at) - new Date(event.at) < GATHERED_MS) {
      if (event.key) line.more.push(one);
      else if (!line.by.some((by) => by.id === event.node.id)) line.by.push(event.node);
      continue;
    }
    const begun = { ...one, more: [], by: [event.node].filter(Boolean) };
    lines.push(begun);
    if (name) open.set(name, begun);
  }
  return lines;
}

function lines(shown) {
  return h("ul", { class: "events" }, shown.map(({ event, told: [, level, said], more, by }) => h("li", {},
    h("time", { datetime: event.at, title: when(event.at) }, clock(event.at)), sign(level),
    h("span", { class: "break" }, by.length > 0 && [nodes(by), ": "], said, more.length > 0 && unfolded(more)))));
}

function unfolded(more) {
  const list = h("ul", {});
  const details = h("details", { on: { toggle: () => {
    if (details.open && !list.childElementCount) put(list, more.slice(0, SHOWN_MAX).map(({ event }) => h("li", {}, object(event))));
  } } }, h("summary", {}, `and ${counted(more.length, "more", "more")}`), list);
  return details;
}

function nothing(isFiltered) {
  return h("div", { class: "empty" }, h("p", {}, isFiltered
    ? "No recent events match."
    : `No events since this page was opened at ${clock(live.openedAt)}, and none shortly before. That is good.`));
}
