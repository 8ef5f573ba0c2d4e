// @ts-check
// Draws the machines on a circle, with a line between each two, and marks the links that are cut.

import { s } from "./dom.js";

/**
 * @typedef {{ from: string, to: string, is_one_way: boolean }} Cut
 * @typedef {{ id: string, name: string, host: string, up: boolean, role: string | null }} Member
 * @typedef {{ name: string, x: number, y: number }} Place
 */

/** With more machines than this, only the ends of cuts are drawn, and at most so many of those. */
const MACHINES_MAX = 12;
const [WIDTH, HEIGHT, RADIUS_X, RADIUS_Y] = [360, 170, 110, 58];
const NAME_LENGTH_MAX = 12;

/** @type {(names: string[]) => Place[]} */
const onCircle = (names) => names.map((name, at) => {
  const angle = 2 * Math.PI * at / names.length + (names.length === 2 ? Math.PI / 2 : 0);
  return { name, x: WIDTH / 2 + RADIUS_X * Math.sin(angle), y: HEIGHT / 2 - RADIUS_Y * Math.cos(angle) };
});

/** @type {(place: Place) => SVGElement} */
function machine({ name, x, y }) {
  const side = Math.abs(x - WIDTH / 2) < 1 ? 0 : Math.sign(x - WIDTH / 2);
  const label = { x: x + 12 * side, y: side ? y + 4 : y + (y < HEIGHT / 2 ? -12 : 21), "text-anchor": ["end", "middle", "start"][side + 1] };
  return s("g", {}, s("title", {}, name), s("circle", { cx: x, cy: y, r: 6 }),
    s("text", label, name.length > NAME_LENGTH_MAX ? `${name.slice(0, NAME_LENGTH_MAX - 1)}…` : name));
}

/** @type {(one: Place, other: Place, kind: string | null) => SVGElement} */
const line = (one, other, kind) => s("line", { x1: one.x, y1: one.y, x2: other.x, y2: other.y, class: kind });

/**
 * A dashed line with a cross. The cross of a one-way cut stands before the end that cannot be reached.
 * @type {(from: Place, to: Place, isOneWay: boolean) => SVGElement}
 */
function cutLine(from, to, isOneWay) {
  const share = isOneWay ? 0.8 : 0.5;
  const [x, y] = [from.x + (to.x - from.x) * share, from.y + (to.y - from.y) * share];
  return s("g", { class: "cut" }, line(from, to, null), s("path", { d: `M${x - 6} ${y - 6}l12 12m0 -12l-12 12` }));
}

/** @type {(cuts: Cut[], members: Member[]) => SVGElement} */
export function cutsFigure(cuts, members) {
  const byId = new Map(members.map((member) => [member.id, member]));
  // Members stand for themselves if a cut lies within a host.
  const areHosts = cuts.every(({ from, to }) => byId.get(from)?.host !== byId.get(to)?.host);
  /** @type {(id: string) => string} */
  const nameOf = (id) => (areHosts ? byId.get(id)?.host : byId.get(id)?.name) ?? id;
  const links = new Map(cuts.map((cut) => [[nameOf(cut.from), nameOf(cut.to)].sort().join("\n"), cut]));
  const ends = new Set(cuts.flatMap(({ from, to }) => [nameOf(from), nameOf(to)]));
  const running = new Set([...ends, ...members.filter((member) => member.up).map((member) => nameOf(member.id))]);
  const places = onCircle([...(running.size > MACHINES_MAX ? ends : running)].slice(0, MACHINES_MAX).sort());
  const lines = places.flatMap((one, at) => places.slice(at + 1).map((other) => {
    const cut = links.get(`${one.name}\n${other.name}`);
    if (!cut) return line(one, other, "sound");
    return nameOf(cut.from) === one.name ? cutLine(one, other, cut.is_one_way) : cutLine(other, one, cut.is_one_way);
  }));
  const label = `Cut links: ${[...links.keys()].map((pair) => pair.replace("\n", " and ")).join("; ")}`;
  return s("svg", { class: "cuts", viewBox: `0 0 ${WIDTH} ${HEIGHT}`, role: "img", "aria-label": label }, lines, places.map(machine));
}
