// The members, their shares, and the copies of buckets. Changes are staged here, previewed by the node, and applied together.

import { get, send } from "../api.js";
import { command, confirm, field, h, put, s, state, table, withCode } from "../dom.js";
import { codeCell, conversionPicture, explainCode } from "../erasure.js";
import { button, feedback } from "../form.js";
import { bytes, counted, when } from "../format.js";
import { byName, grouped } from "../hosts.js";
import { member, on, stateOf } from "../live.js";
import { problemSheet, say } from "../notice.js";

export async function show(main, { session, signal }) {
  const read = () => get("/v1/layout/status", {}, signal);
  const [progress, list, buckets, plan] = ["section", "section", "details", "section"].map((tag) => h(tag, { class: "sheet" }));
  const [staged, copies] = [new Map(), new Map()];
  let now = await read();
  let [drawn, turn] = ["", 0];

  function draw() {
    const { phase, sentence, percent, stuck, conversion } = now.progress;
    // A conversion rests during a change of the members. Then both are shown.
    put(told, phase !== "converting" && [h("h2", {}, sentence), phase !== "idle" && h("progress", { max: 100, value: percent || 0, "aria-label": "Progress" }),
      stuck && h("p", {}, stuck.replaceAll("`", ""))], conversion && conversionPicture(conversion), h("p", { class: "dim" }, now.settings),
    now.default_erasure !== "off" && h("p", { class: "dim" }, `The default erasure code is ${now.default_erasure}. ${explainCode(now.default_erasure)}`));
    cancel.hidden = phase !== "filling" && (phase !== "converting" || conversion.is_cancelled);
    // Drawing the table again would close an open menu.
    const key = now.stamp + now.members.map((one) => one.up || downState(one)) + now.buckets.map((one) => one.name);
    if (key === drawn) return;
    drawn = key;
    put(list, now.members_are_disks ? hostTables() : memberTable("Members", now.members, "Node"));
    put(buckets, h("summary", {}, "Copies of buckets"), table("Copies", [["Bucket"], ["Erasure code"], [now.buckets.some((one) => one.erasure !== "off") ? "Copies of what is not coded" : "Copies"], ["Change to"]], now.buckets.map(bucket)));
    if (staged.size || copies.size) stage();
  }

  function memberTable(caption, all, noun) {
    return members(caption, noun, all, [["State"], ["Change"]], (one) => [one.up ? state("good", "up") : state(...downState(one)), menu(one)], now.members);
  }

  /** A row for each host, and below them each host's disks. Those that may need a change are open. */
  function hostTables() {
    const hosts = grouped(now.members, (one) => one.host);
    const hostState = ({ disks }) => {
      const up = disks.filter((one) => one.up).length;
      return state(up === disks.length ? "good" : "alarm", `${up} of ${counted(disks.length, "disk")} up`);
    };
    const rows = hosts.map((disks) => ({ ...summed(disks), id: `host:${disks[0].host}`, name: disks[0].host }));
    const isOpen = (disks) => disks.some((one) => staged.has(one.id)) || new Set(disks.map((one) => one.role + one.up)).size > 1;
    return [members("Hosts", "Host", rows, [["State"], ["Change"]], (host) => [hostState(host), menu(host)]),
      hosts.map((disks) => h("details", { open: isOpen(disks) }, h("summary", {}, `The disks of ${disks[0].host}`),
        memberTable(`Disks of ${disks[0].host}`, disks.toSorted((a, b) => byName(a.name, b.name)), "Disk")))];
  }

  function bucket({ name, copies: n, copies_before, ...codes }) {
    return [name, codeCell(codes), copies_before === n ? n : `${copies_before} → ${n}`, h("input", {
      type: "number", min: 1, max: 254, value: copies.get(name) ?? n, "aria-label": `Copies of ${name}`,
      on: { change: ({ target }) => {
        if (target.value && +target.value !== n) copies.set(name, +target.value);
        else copies.delete(name);
        stage();
      } },
    })];
  }

  /** The changes of a member, or of all `disks` of a host. */
  function menu({ id, name, role, up, zone, capacity_bytes, disks }) {
    const spares = now.members.filter((one) => !disks && role === "serving" && one.role === "spare" && one.up);
    const choices = [
      ["Keep"],
      up && /spare|leaving/.test(role) && [disks ? "Add its disks" : "Add", "add", id],
      up && /serving|spare/.test(role) && ["Drain", "drain", id],
      !up && role !== "gone" && ["Remove", "remove", id],
      ...spares.map((one) => [`Replace by ${one.name}`, "replace", { old: id, new: one.id }]),
      ["Zone or capacity", "set", { member: id }],
    ].filter(Boolean);
    const kept = choices.findIndex(([title]) => title === staged.get(id)?.[0]);
    if (kept < 0) staged.delete(id);
    else choices[kept] = staged.get(id);
    const set = choices.at(-1)[2];
    const input = (label, value, take, type) => field(label, h("input", { value, type, on: { change: ({ target }) => { take(target.value); stage(); } } }));
    const more = h("div", { hidden: staged.get(id)?.[1] !== "set" }, input("Zone", set.zone ?? zone, (text) => { set.zone = text; }),
      input(disks ? "GiB of each disk" : "GiB", Math.round((set.capacity_bytes ?? disks?.[0].capacity_bytes ?? capacity_bytes) / 2 ** 30),
        (text) => { set.capacity_bytes = Math.round(text * 2 ** 30); }, "number"));
    return [h("select", { "aria-label": `Change ${disks ? "host " : ""}${name}`, on: { change: ({ target }) => {
      const choice = choices[target.selectedIndex];
      staged.set(id, choice);
      more.hidden = choice[1] !== "set";
      stage();
    } } }, choices.map(([title], at) => h("option", { selected: at === kept }, title))), more];
  }

  function stagedChange() {
    let wanted;
    for (const id of new Set(now.members.flatMap((one) => [one.id, `host:${one.host}`]))) {
      const [, verb, what] = staged.get(id) || [];
      if (verb) ((wanted ??= {})[verb] ??= []).push(what);
    }
    for (const { name } of now.buckets) if (copies.has(name)) ((wanted ??= {}).copies ??= {})[name] = copies.get(name);
    return wanted;
  }

  async function stage(wanted = stagedChange()) {
    const own = ++turn;
    put(plan).hidden = !wanted;
    const shown = wanted && await send("POST", "/v1/layout/preview", wanted).then(previewed, problemSheet);
    if (own === turn) put(plan, h("h2", {}, "Preview"), shown);
  }

  function previewed({ change, preview }) {
    const act = async () => {
      try {
        await send("POST", "/v1/layout/apply", change);
        say("The change has begun.");
        staged.clear();
        copies.clear();
        drawn = "";
        stage();
        refresh();
      } catch (problem) {
        put(plan, problemSheet(problem, () => stage()));
      }
    };
    const ask = () => {
      plan.querySelector("form")?.remove();
      plan.append(confirm({ question: "Change the cluster as shown?", word: "apply", button: "Apply", refuse: "Not now", act }));
    };
    const rows = preview.members_are_disks ? grouped(preview.members, (one) => [one.host, one.edited, one.role, one.zone].join(" ")).map(summed) : preview.members;
    return [members("After the change", preview.members_are_disks ? "Disks" : "Node", rows, [["Sends", "num"], ["Receives", "num"], ["Free then", "num optional"]],
      (one) => [one.sends_bytes, one.receives_bytes, one.free_bytes].map((size) => bytes(size || null))),
    h("ul", {}, preview.summary.map((line) => h("li", {}, line))), preview.warnings.map((line) => h("p", { class: "problem" }, line)),
    h("button", { class: "main", on: { click: ask } }, "Apply…")];
  }

  // The frame tells when the node does not answer.
  const refresh = () => read().then((status) => { now = status; draw(); }, () => {});
  const told = h("div", { class: "stack" });
  const cancel = h("button", { on: { click: () => stage({ cancel: true }) } }, "Cancel the change…");
  put(main, h("div", { class: "head" }, h("h1", {}, "Layout")), put(progress, told, cancel), list, buckets, plan, session.manages_keys && joinSheet(now.members_are_disks ? "host" : "node"));
  stage();
  draw();
  on("view", refresh, signal);
}

function joinSheet(noun) {
  const [shown, told] = [h("div", { class: "stack", "aria-live": "polite" }), feedback()];
  async function invite() {
    const { token, join, expires, tls_flags: tlsFlags } = await send("POST", "/v1/cluster/join-token");
    const isLocal = /^(127\.|localhost:|\[::1\])/.test(join);
    const more = isLocal ? "--name NAME --s3-bind 127.0.0.1:PORT --rest-bind 127.0.0.1:PORT --node-bind 127.0.0.1:PORT" : "--bind :: --advertise HOST";
    put(shown, h("p", {}, `Keep the token secret: until ${when(expires)} it admits ${noun}s, which get all keys. Start each new ${noun} with:`),
      command(`holdfast server --data DIR --join ${join} --token ${token} ${tlsFlags ? `${tlsFlags} ` : ""}${more}`),
      !tlsFlags && location.protocol === "https:" && h("p", {}, withCode("That node would serve plain HTTP. Behind a proxy, add the `--s3-advertise` and `--rest-advertise` of the other nodes.")),
      isLocal && h("p", { class: "dim" }, "This node listens only on its own machine. For nodes elsewhere, first restart it with ", h("code", {}, "--bind :: --advertise HOST"), "."));
  }
  return h("section", { class: "sheet after" }, h("h2", {}, `Add a ${noun}`), h("p", { class: "dim" }, `A new ${noun} joins with a token, and appears above as a spare.`),
    button("Make a join token", () => told.run(invite)), told.node, shown);
}

/** A member that is down has the same word as on the other pages. The stream may know of it later than the layout. */
function downState({ id }) {
  const known = member(id);
  return known && !known.up ? stateOf(known) : ["alarm", "down"];
}

/** One row for several disks of a host. It is up if one of them is. */
function summed(disks) {
  const sums = ["capacity_bytes", "share", "share_before", "sends_bytes", "receives_bytes", "free_bytes"]
    .map((figure) => [figure, disks.reduce((sum, one) => sum + (one[figure] ?? 0), 0)]);
  const [role, zone] = ["role", "zone"].map((word) => [...new Set(disks.map((one) => one[word]))].join(", "));
  const name = disks.length === 1 ? disks[0].name : `${disks.length} disks of ${disks[0].host}`;
  return { ...Object.fromEntries(sums), name, role, zone, up: disks.some((one) => one.up), disks };
}

/** Each bar shows what a member keeps, and in another colour what it gains or gives away. */
function members(caption, noun, all, columns, cells, everyone = all) {
  // The server counts a share of each copy, so its shares add up to the number of copies.
  const shares = (one) => ["share_before", "share"].map((figure) => one[figure] / (everyone.reduce((sum, other) => sum + other[figure], 0) || 1));
  const bar = (part, colour) => s("rect", { width: `${100 * part}%`, height: 12, rx: 2, fill: `var(--${colour})` });
  return table(caption, [[noun], ["Role"], ["Zone", "optional"], ["Capacity", "num optional"], ["Share of the data"], ...columns], all.map((one) => {
    const both = shares(one);
    const isWitness = (one.disks ?? [one]).every((disk) => disk.witness);
    const role = !one.up && one.role === "serving" ? "–" : one.role;
    return [one.name, isWitness ? (one.role === "serving" ? "witness" : `${role}, witness`) : role, one.zone, bytes(one.capacity_bytes), h("div", { class: "row" },
      [...new Set(both.map((part) => `${Math.round(part * 100)} %`))].join(" → "),
      s("svg", { width: "100%", height: 12, "aria-hidden": "true" }, bar(1, "sunk"),
        bar(Math.max(...both), both[1] > both[0] ? "water" : "amber"), bar(Math.min(...both), !one.up ? "red" : one.disks?.some((disk) => !disk.up) ? "amber" : "kelp"))), ...cells(one)];
  }));
}
