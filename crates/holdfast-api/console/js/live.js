// Receives the state of the cluster as a stream, for all pages. Pages listen to `view`, `happened` and
// `requests`. The browser keeps the statistics of 15 minutes and the latest events.
//
// It uses fetch because EventSource cannot send the header against CSRF.

import { HEADERS } from "./api.js";

const KEPT_S = 15 * 60;
const EVENTS_MAX = 500;

const listeners = new Map();

/** The latest state. */
export const live = {
  view: null,
  /** When the stream broke, or null. */
  lostAt: null,
  /** Events, newest first. */
  events: [],
  /** Node id → statistics, oldest first. */
  history: new Map(),
  /** Node id → name, also of the nodes that were removed since this browser signed in. */
  names: new Map(),
  openedAt: Date.now(),
};

/** Adds a listener. The signal removes it. */
export function on(kind, listener, signal) {
  if (!listeners.has(kind)) listeners.set(kind, new Set());
  listeners.get(kind).add(listener);
  signal?.addEventListener("abort", () => listeners.get(kind).delete(listener));
}

function tell(kind, data) {
  for (const listener of [...(listeners.get(kind) || [])]) listener(data);
}

const taken = {
  view(view) {
    view.members.sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
    live.view = view;
    live.lostAt = null;
    for (const one of view.members) live.names.set(one.id, one.name);
    const now = Date.now() / 1000;
    for (const [id, stats] of Object.entries(view.stats)) {
      const kept = live.history.get(id) || [];
      kept.push({ at: now, ...stats, hints: undefined });
      while (kept.length && kept[0].at < now - KEPT_S) kept.shift();
      live.history.set(id, kept);
    }
  },
  happened(event) {
    live.events.unshift(event);
    if (live.events.length <= EVENTS_MAX) return;
    // Events of keys are many and dropped first. Events of nodes are few and stay.
    const last = live.events.findLastIndex((one) => one.key);
    live.events.splice(last < 0 ? EVENTS_MAX : last, 1);
  },
  past(event) {
    const known = live.events.some((other) => other.at === event.at && other.event === event.event && other.key === event.key);
    if (!known) live.events.unshift(event);
  },
};

function take(block) {
  let kind = "message";
  let data = "";
  for (const line of block.split("\n")) {
    if (line.startsWith("event: ")) kind = line.slice(7);
    if (line.startsWith("data: ")) data += line.slice(6);
  }
  if (!data) return;
  const told = JSON.parse(data);
  taken[kind]?.(told);
  tell(kind, told);
}

let running = null;

/** The statistics survive a reload, but not closing the tab. */
const KEPT_AS = "holdfast-figures";
const NAMES_KEPT_AS = "holdfast-names";
try {
  live.history = new Map(JSON.parse(sessionStorage.getItem(KEPT_AS) || "[]"));
  live.names = new Map(JSON.parse(sessionStorage.getItem(NAMES_KEPT_AS) || "[]"));
} catch {
  // Unreadable: start with no history.
}
addEventListener("pagehide", () => {
  try {
    sessionStorage.setItem(NAMES_KEPT_AS, JSON.stringify([...live.names]));
    sessionStorage.setItem(KEPT_AS, JSON.stringify([...live.history]));
  } catch {
    // Too large for the browser: the history is lost in a reload.
  }
});

/** Opens the stream, and reopens it until told to stop. */
export function listen() {
  running?.abort();
  const stop = new AbortController();
  running = stop;
  follow(stop.signal);
}

/** Closes the stream after signing out. */
export function hush() {
  running?.abort();
  live.view = null;
  live.events = [];
  live.history.clear();
  live.names.clear();
}

async function follow(signal) {
  let wait = 500;
  while (!signal.aborted) {
    try {
      const answer = await fetch("/v1/cluster/stream", { headers: HEADERS, signal });
      if (answer.status === 401) return void tell("over");
      if (answer.status === 403) tell("denied");
      if (!answer.ok) throw new Error(String(answer.status));
      wait = 500;
      await read(answer.body.pipeThrough(new TextDecoderStream()).getReader());
    } catch {
      if (signal.aborted) return;
    }
    live.lostAt ??= Date.now();
    tell("lost");
    await new Promise((resolve) => setTimeout(resolve, wait));
    wait = Math.min(wait * 2, 8000);
  }
}

async function read(reader) {
  let rest = "";
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return;
    const blocks = (rest + value).split("\n\n");
    rest = blocks.pop();
    blocks.forEach(take);
  }
}

/** What people call a member. */
export const memberNoun = () => (live.view?.members_are_disks ? "disk" : "node");
export const membersTitle = () => (live.view?.members_are_disks ? "Disks" : "Nodes");

/** The member with this name or id. */
export const member = (name) => live.view?.members.find((one) => one.name === name || one.id === name);

/** When a member entered its state, if known. Gossip takes some seconds to notice a lost member. */
export function sinceOf(one) {
  const isAgreed = one.up === (one.state === "up" || one.state === "suspect");
  // Gossip dates only whether a member answers, not a full disk, a refill or maintenance.
  const isDated = !one.maintenance && !(one.up && (one.disk_full || /spare|leaving/.test(one.role) || one.facts?.soundness === "filling"));
  return isAgreed && isDated && one.since ? new Date(one.since) : null;
}

/** Why a directory has no running member, in a word or two. */
export const IDLE_WORDS = {
  failed: "failed", hung: "hangs", full: "full", not_mounted: "not mounted", refused: "refused", retired: "failed", removed: "removed", waiting: "waiting",
};

/** What is known of the disk of a member that has ended because of it. */
export const idleOf = (one) => live.view?.idle_disks?.find((idle) => idle.member?.id === one.id);

/** The state of a member: a level and a word. */
export function stateOf(one) {
  const [level, word] = plainStateOf(one);
  return [level, one.witness ? `${word}, witness` : word];
}

/** The state of a member, whether it is a witness or not. */
export function plainStateOf(one) {
  if (one.role === "gone") return ["away", "gone"];
  if (one.maintenance) return ["away", one.up ? "up, in maintenance" : "in maintenance"];
  if (one.up && one.facts?.soundness === "filling") return ["watch", one.refill?.percent < 99 ? `refilling, ${one.refill.percent} %` : "refilling"];
  if (one.up && one.disk_full) return ["watch", "disk full"];
  if (one.up && one.state === "suspect") return ["watch", "does not answer"];
  if (one.up) return ["good", /spare|leaving/.test(one.role) ? one.role : "up"];
  if (idleOf(one)) return ["alarm", IDLE_WORDS[idleOf(one).cause] ?? "failed"];
  if (live.view?.cuts?.some((cut) => cut.from === one.id || cut.to === one.id)) return ["watch", "runs, but cut off"];
  if (one.state === "stopped") return ["alarm", "stopped"];
  if (one.state === "up" || one.state === "suspect") return ["alarm", "lost just now"];
  if (one.state === "unheard") return ["alarm", "not seen yet"];
  return ["alarm", "down"];
}

/** All hints: { holder, home, count }, with members' ids. */
export function hints() {
  const found = [];
  if (!live.view) return found;
  for (const one of live.view.members) {
    if (one.hints_owed) found.push({ holder: live.view.node.id, home: one.id, count: one.hints_owed });
  }
  for (const [holder, stats] of Object.entries(live.view.stats)) {
    if (holder === live.view.node.id) continue;
    for (const hint of stats.hints || []) found.push({ holder, home: hint.for, count: hint.count });
  }
  return found;
}
