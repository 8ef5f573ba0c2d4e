// One object: content, metadata, replicas and chunks.

import { ask, at, get, metaOf, previewOf } from "../api.js";
import { confirm, empty, escaped, facts, h, meter, put, state, table, withCode } from "../dom.js";
import { bytes, count, counted, leaf, when } from "../format.js";
import { live, member, memberNoun, stateOf } from "../live.js";
import { say, sayProblem } from "../notice.js";
import { preview } from "../preview.js";
import { go, paths } from "../router.js";
import { copyAs, shareForm } from "../share.js";
import { objectTagsSheet } from "../tags.js";
import { deletionEnding, hasVersions, historyLink, versioningOf } from "../versions.js";

const CHECKSUMS = /^x-amz-checksum-/;
const SSE = "x-amz-server-side-encryption";
const CHUNK_STATES = { present: ["good", "present"], lost: ["alarm", "lost"], unknown: ["watch", "cannot be reached"] };
const PLAIN = /^(cache-control|content-(disposition|encoding|language)|expires)$/;

export async function show(main, { name, query, session, signal }) {
  const key = query.get("key") || "";
  document.title = `${escaped(leaf(key))} · Holdfast`;
  const versioning = versioningOf(name, signal);
  let known;
  try {
    known = await (session.limited ? get(at(name, "meta", key), {}, signal) : metaOf(name, key, live.view?.members, signal));
  } catch (problem) {
    if (problem.status !== 404) throw problem;
    known = { versions: [] };
  }
  const settings = await versioning;
  if (signal.aborted) return;
  const history = hasVersions(settings) && historyLink(name, key);
  const version = known.versions.find((one) => one.kind === "value");
  if (!version) {
    put(main, heading(name, key, history), h("div", { class: "sheet" }, gone(name, key, known)));
    return;
  }
  const asked = h("div");
  const remove = () => put(asked, confirm({
    question: `Delete ${key} of ${name}${deletionEnding(settings)}`, detail: `${bytes(version.size)}, written ${when(version.modified)}.`, word: leaf(key),
    button: `Delete ${leaf(key)}`,
    act: async () => {
      try {
        await ask("DELETE", at(name, "objects", key));
        say(`${key} is deleted.`);
        go(paths.bucket(name, { prefix: key.slice(0, key.lastIndexOf("/") + 1) }));
      } catch (problem) {
        sayProblem(problem);
      }
    },
  }));
  const [loss, data] = [h("div"), h("p")];
  const about = h("div", {}, aboutOf(version, known.expires));
  // Tags can change when the object expires.
  const tagged = () => get(at(name, "meta", key), {}, signal).then((now) => put(about, aboutOf(version, now.expires)), sayProblem);
  const chunks = h("section", { class: "stack" }, h("h2", {}, "Body"), h("p", { class: "dim" }, "Loading…"));
  put(main,
    heading(name, key, history,
      h("a", { class: "button", href: previewOf(name, key, { download: true }), download: leaf(key) }, "Download"),
      h("button", { type: "button", class: "danger", on: { click: remove } }, "Delete")),
    asked, loss,
    known.siblings > 1 && h("p", { class: "problem" }, `It has ${known.siblings} concurrent versions; the newest is shown. `,
      h("a", { href: paths.conflict(name, key) }, "Resolve the conflict")),
    h("div", { class: "wide-narrow" },
      h("div", {}, h("section", { class: "sheet" }, preview(name, key, version, { signal })),
        !session.limited && h("section", { class: "sheet" }, h("h2", {}, "Copies"), data, copies(known),
          h("details", { class: "stack" }, h("summary", {}, "Nodes, clocks and chunks"), replicas(known), facts([["Version", h("code", {}, version.dot)]]), chunks))),
      h("div", {}, h("section", { class: "sheet" }, h("h2", {}, "Metadata"), about), objectTagsSheet(name, key, signal, tagged), shareForm(name, key), copyAs(name, key, session))));
  if (session.limited) return;
  try {
    const told = await get(at(name, "chunks", key), {}, signal);
    put(chunks, h("h2", {}, "Body"), body(told));
    put(data, protection(told));
    if (told.chunks.some((chunk) => chunk.state === "lost")) {
      put(loss, h("p", { class: "problem", role: "alert" },
        ...withCode("The data of this object are lost. Save it from an old disk with `holdfast salvage DIR`, or restore it from a backup.")));
    }
  } catch (problem) {
    if (problem.name !== "AbortError") put(chunks, h("h2", {}, "Body"), h("p", { class: "dim" }, problem.message));
  }
}

function heading(name, key, ...acts) {
  const parts = key.split("/");
  const file = parts.pop();
  let path = "";
  return h("div", { class: "head" }, h("h1", {}, h("a", { href: paths.bucket(name) }, name), " / ",
    parts.filter(Boolean).map((part) => {
      path += `${part}/`;
      return [h("a", { href: paths.bucket(name, { prefix: path }) }, part), " / "];
    }), file), h("div", { class: "row push" }, h("a", { class: "button", href: paths.audit({ bucket: name, key }) }, "Audit log"), acts));
}

function gone(name, key, known) {
  const deleted = known.versions.find((one) => one.kind !== "value");
  return empty(deleted ? `${key} was deleted ${when(deleted.modified)}.` : `There is no object ${key} in ${name}.`,
    h("a", { href: paths.bucket(name) }, `All of ${name}`));
}

/** rclone and `holdfast cp` keep the time of the file in this field, in seconds. */
const metadata = (name, value) => (name === "mtime" && /^\d{1,11}(\.\d+)?$/.test(value) ? ["File changed", when(value * 1000 || 1)] : [name, value]);

function aboutOf(version, expires) {
  const headers = Object.entries(version.headers);
  return facts([
    ["Size", version.size < 1024 ? bytes(version.size) : `${bytes(version.size)} (${count(version.size)} bytes)`],
    ["Type", version.headers["content-type"]],
    ["Modified", when(version.modified)],
    ["Expires", expires && when(expires)],
    ["Encrypted by", version.headers[`${SSE}-customer-algorithm`] ? "the client's key" : version.headers[`${SSE}-aws-kms-key-id`] ?? (version.headers[SSE] && "the cluster's key")],
    ["ETag", h("code", {}, version.etag)],
    ...headers.filter(([name]) => CHECKSUMS.test(name)).map(([name, value]) => [name.replace(CHECKSUMS, "").toUpperCase(), h("code", {}, value)]),
    ...headers.filter(([name]) => PLAIN.test(name)),
    ...headers.filter(([name]) => name.startsWith("x-amz-meta-")).map(([name, value]) => metadata(name.slice(11), value)),
  ]);
}

/** The replicas in a sentence. A read may be answered before all of them are asked. */
function copies(known) {
  const newest = merged(known.clocks);
  const all = known.preference_list;
  const isDown = (node) => known.down.some((down) => down.id === node.id) || member(node.id)?.up === false;
  const isBehind = (node) => !isDown(node) && known.clocks.some((told) => told.node.id === node.id && !covers(told.clock, newest));
  const names = (nodes) => nodes.map((node) => node.name).join(", ");
  const [down, behind] = [all.filter(isDown), all.filter(isBehind)];
  return [h("p", { class: "break" }, `The record, with name and metadata, has ${counted(all.length, "copy", "copies")}, on ${names(all)}.`),
    down.length > 0 && h("p", { class: "row" }, state("watch", "Cannot be reached now:"), names(down)),
    behind.length > 0 && h("p", { class: "row" }, state("watch", "Out of date, will be repaired:"), names(behind))];
}

/** The replicas, and whether they are up to date. */
function replicas(known) {
  const newest = merged(known.clocks);
  const rows = known.preference_list.map((node, place) => {
    const one = member(node.id);
    const [level, word] = one ? stateOf(one) : ["away", "unknown"];
    const clock = known.clocks.find((told) => told.node.id === node.id)?.clock;
    let says = h("span", { class: "dim" }, "was not asked");
    if (level === "alarm" || known.down.some((down) => down.id === node.id)) says = state("alarm", "cannot be reached");
    else if (clock && covers(clock, newest)) says = state("good", "has the record");
    else if (clock) says = state("watch", clock.length ? "out of date, will be repaired" : "has nothing yet");
    return [h("a", { href: paths.node(node.name) }, node.name), state(level, word), `home ${place + 1}`, says,
      h("div", { class: "mono small clock" }, clock?.map((life) => h("div", { title: `actor ${life.actor}, life ${life.life}` }, `${life.actor}:${life.tick}`)))];
  });
  const stands = known.stand_ins?.length > 0 && h("p", { class: "dim" }, "Answered for replicas that are down: ",
    known.stand_ins.map((node, index) => [index ? ", " : "", h("a", { href: paths.node(node.name) }, node.name)]));
  const scrub = live.view?.checked?.scrub;
  return [table("Replicas", [["On"], ["State"], ["Role"], ["Holds"], ["Clock"]], rows), stands,
    scrub && h("p", { class: "dim small" }, scrub.ended_ms
      ? `${live.view.node.name} last checked its whole disk ${when(scrub.ended_ms)}.`
      : "Next full disk check: within 30 days, by default.")];
}

function merged(clocks) {
  const highest = new Map();
  for (const { clock } of clocks) {
    for (const { actor, life, tick } of clock) {
      const name = `${actor} ${life}`;
      if (!(highest.get(name) >= tick)) highest.set(name, tick);
    }
  }
  return highest;
}

const covers = (clock, newest) => [...newest].every(([name, tick]) =>
  clock.some((life) => `${life.actor} ${life.life}` === name && life.tick >= tick));

/** Chunks have homes of their own, which may be fewer than those of the record. */
function protection({ form, chunks }) {
  if (form !== "chunks") return form !== "empty" && "The object is small, so every copy holds all of its content.";
  const forms = new Set(chunks.map(({ erasure, homes }) => (erasure ? `with the erasure code ${erasure}` : homes && `as ${counted(homes.length, "copy", "copies")}`)).filter(Boolean));
  return forms.size > 0 && `The data are stored ${[...forms].join(", and partly ")}.`;
}

function body(told) {
  if (told.form !== "chunks") {
    return h("p", { class: "dim" }, told.form === "empty" ? "The body is empty." : "Small: stored together with its record, on the same disks.");
  }
  const perNode = new Map();
  for (const chunk of told.chunks) {
    if (chunk.state !== "present") continue;
    for (const home of chunk.homes || []) perNode.set(home.name, (perNode.get(home.name) || 0) + 1);
  }
  const most = Math.max(...perNode.values(), 1);
  const shares = [...perNode].sort(([a], [b]) => a.localeCompare(b, "en", { numeric: true })).map(([node, chunks]) =>
    [h("a", { href: paths.node(node) }, node), meter(chunks / most), count(chunks)]);
  const missing = told.chunks.filter((chunk) => chunk.state !== "present");
  const lost = missing.filter((chunk) => chunk.state === "lost").length;
  const codes = [...new Set(told.chunks.map((chunk) => chunk.erasure).filter(Boolean))];
  const listed = [...missing, ...told.chunks.filter((chunk) => chunk.state === "present")].slice(0, 200);
  return h("div", { class: "stack" },
    h("p", {}, `${counted(told.chunks_in_all, "chunk")} in ${counted(told.parts, "part")}, each on its own disks`,
      told.next ? `; of the first ${count(told.chunks.length)}:` : ":"),
    codes.map((code) => h("p", { class: "dim" }, `With the code ${code}, each disk holds one fragment of a chunk, and any ${parseInt(code)} of them give it back.`)),
    lost > 0 && h("p", {}, state("alarm", `${codes.length ? "Too little is left of" : "No disk has"} ${counted(lost, "chunk")}.`)),
    missing.length > lost && h("p", {}, state("watch", `${counted(missing.length - lost, "chunk")} cannot be reached now.`)),
    shares.length > 0 && table(`Chunks by ${memberNoun()}`, [["On"], ["Share"], ["Chunks", "num"]], shares),
    h("details", { open: missing.length > 0 }, h("summary", {}, "Every chunk"),
      table("Chunks", [["Chunk", "num"], ["State"], ["Bytes", "num"], ["Position", "optional"], ["Homes"]], listed.map((chunk) => [
        count(chunk.number), state(...CHUNK_STATES[chunk.state]), bytes(chunk.bytes), h("code", {}, chunk.position), homesText(chunk),
      ]))));
}

function homesText({ homes, erasure, fragments }) {
  const names = (nodes) => nodes.map((node) => node?.name ?? "(empty slot)").join(", ");
  if (!erasure) return names(homes || []);
  const k = parseInt(erasure);
  return `data: ${names(fragments.slice(0, k))}; parity: ${names(fragments.slice(k))}`;
}
