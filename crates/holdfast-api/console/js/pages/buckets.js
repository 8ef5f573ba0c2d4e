// Lists, creates and deletes buckets.

import { get, send } from "../api.js";
import { command, confirm, empty, h, put, state, table } from "../dom.js";
import { ago, bytes, count, counted, span, when } from "../format.js";
import { live, on } from "../live.js";
import { problemSheet, say, sayProblem } from "../notice.js";
import { defaultsSheet, hasAcls } from "../ownership.js";
import { paths } from "../router.js";
import { versioningTag } from "../versions.js";

const REPLICATION_POLL_MS = 3000;

export async function show(main, { query, session, signal }) {
  const list = h("div");
  const asked = h("div");
  const form = newBucket(() => load(), signal);
  form.hidden = !query.has("new");
  put(main, h("div", { class: "head" }, h("h1", {}, "Buckets"),
    h("button", { type: "button", class: "push main", on: { click: () => {
      form.hidden = !form.hidden;
      if (!form.hidden) form.querySelector("input").focus();
    } } }, "New bucket")), form, asked, list, session.manages_keys && live.view?.role !== "gateway" && replication(signal), session.manages_keys && defaultsSheet());

  async function load() {
    const { buckets } = await get("/v1/buckets", {}, signal);
    if (!buckets.length) {
      put(list, h("div", { class: "sheet" }, session.limited ? empty("This key has no bucket.") : empty("There is no bucket yet.", command("holdfast mb hf://photos"))));
      return;
    }
    const figures = new Map(buckets.map((one) => [one.name, [h("span", {}, "…"), h("span", {}, "…")]]));
    const remove = (one) => put(asked, confirm({
      question: `Delete the bucket ${one.name} for good?`, detail: "Only an empty bucket can be deleted.", word: one.name,
      button: `Delete ${one.name}`,
      act: async () => {
        try {
          await send("DELETE", `/v1/buckets/${encodeURIComponent(one.name)}`);
          say(`The bucket ${one.name} is deleted.`);
        } catch (problem) {
          sayProblem(problem);
        }
      },
      done: load,
    }));
    put(list, h("div", { class: "sheet" }, table("Buckets",
      [["Name"], ["Objects", "num"], ["Bytes", "num"], ["Copies", "num optional"], ["Concurrent writes", "optional"], ["User", "optional"], ["Created", "optional"], [h("span", { class: "hide" }, "Actions"), "num"]],
      buckets.map((one) => [
        [h("a", { href: paths.bucket(one.name) }, one.name), (one.public || hasAcls(one)) && [" ", h("a", { class: "tag watch", href: paths.access(one.name) }, one.public ? "public" : "ACLs")],
          one.unsigned_writes && [" ", h("a", { class: "tag watch", href: paths.access(one.name) }, "unsigned writes")], versioningTag(one),
          one.importing && [" ", session.manages_keys ? h("a", { class: "tag watch", href: "/console/imports" }, "importing") : h("span", { class: "tag watch" }, "importing")],
          (one.restoring || one.replica) && [" ", h("span", { class: "tag watch" }, one.replica ? "replica" : "restoring")]],
        ...figures.get(one.name),
        copies(one, signal),
        one.mode === "strict" ? "strict: one after the other" : one.conflict === "siblings" ? "all are kept" : "newest wins", one.user ?? "–", when(one.created),
        h("button", { type: "button", class: "plain", "aria-label": `Delete ${one.name}`, on: { click: () => remove(one) } }, "Delete"),
      ]))));
    // Counting asks many nodes, so the page is shown first.
    for (const one of buckets) {
      get(`/v1/buckets/${encodeURIComponent(one.name)}`, {}, signal).then((told) => {
        const [objects, size] = figures.get(one.name);
        objects.textContent = count(told.objects);
        size.textContent = bytes(told.bytes);
      }).catch(() => figures.get(one.name).forEach((cell) => { cell.textContent = "–"; }));
    }
  }
  await load();
}

/** The replicated buckets with their lag, and the replicas. A cluster that has neither is asked only once. */
function replication(signal) {
  const place = h("div", { class: "apart" });
  const sent = (one) => {
    const trouble = one.failure ? [one.failure] : one.problems.slice(0, 3).map(({ key, why }) => `${key}: ${why}`);
    const lag = one.lag_ms ? `${span(Math.ceil(one.lag_ms / 1000))} behind, ${one.has_more_waiting ? "over " : ""}${counted(one.writes_waiting, "write")} waiting`
      : trouble.length ? "Not complete" : one.last_pass ? "Up to date" : "Sending what exists";
    return [one.bucket, `to ${one.remote}/${one.target_bucket}`, [
      one.is_paused ? state("away", "Paused") : state(trouble.length || one.lag_ms >= 60000 ? "watch" : "good", lag),
      trouble.map((text) => h("div", { class: "dim break" }, text))]];
  };
  const received = (one) => [one.bucket, `from ${one.origin ?? "no origin yet"}`,
    one.is_promoted ? "Promoted" : `Replica${one.last_contact_ms ? `, last contact ${ago(one.last_contact_ms)}` : ""}`];
  async function poll() {
    try {
      if (!document.hidden) {
        const { buckets, replicas } = await get("/v1/replication", {}, signal);
        if (!buckets.length && !replicas.length) return put(place);
        const sheet = h("section", { class: "sheet" }, h("h2", {}, "Replication"),
          table("Replication", [["Bucket"], ["Direction"], ["State"]], [...buckets.map(sent), ...replicas.map(received)]));
        if (sheet.textContent !== place.textContent) put(place, sheet);
      }
    } catch (problem) {
      if (!place.firstChild) return;
      put(place, problemSheet(problem));
    }
    if (!signal.aborted) setTimeout(poll, REPLICATION_POLL_MS);
  }
  poll();
  return place;
}

/** A node stores at most one copy, so a small cluster has fewer than the bucket asks for. */
function copies({ n, w, r }, signal) {
  const cell = h("span", { title: `A write needs ${w} copies on disk, a read asks ${r}` });
  const draw = () => {
    const nodes = live.view?.role === "node" ? live.view.members.filter((one) => !/spare|gone/.test(one.role)).length : n;
    const text = nodes < n ? `${nodes} of ${n} copies${nodes === 1 ? ": one lost disk loses everything" : ""}` : `${n} (w ${w}, r ${r})`;
    if (cell.textContent !== text) cell.textContent = text;
  };
  on("view", draw, signal);
  draw();
  return cell;
}

function newBucket(done, signal) {
  const name = h("input", { required: true, pattern: "[a-z0-9][a-z0-9.\\-]{1,61}[a-z0-9]", placeholder: "photos", spellcheck: "false", autocapitalize: "none" });
  const choice = (options, value) => h("select", {}, options.map(([key, title]) => h("option", { value: key, selected: key === value }, title)));
  const n = h("select");
  // A node stores at most one copy. A gateway does not know how many nodes there are.
  const offer = () => {
    const most = live.view?.role === "node" ? Math.min(live.view.members.length, 9) : 3;
    if (n.length === most) return;
    put(n, Array.from({ length: most }, (_, at) => h("option", { value: at + 1 }, at ? `${at + 1} copies` : "1 copy")));
    n.value = Math.min(most, 3);
  };
  on("view", offer, signal);
  offer();
  const conflict = choice([["newest", "the newest wins"], ["siblings", "keep all, I decide"], ["strict", "strict: one after the other"]], "newest");
  const strictNote = h("p", { class: "dim", hidden: true }, "Every read sees the latest write. A key can be neither read nor written while most of its copies are down. This cannot be changed later.");
  conflict.addEventListener("change", () => { strictNote.hidden = conflict.value !== "strict"; });
  const wrong = h("div");
  const form = h("form", { class: "sheet stack new", on: { submit: async (event) => {
    event.preventDefault();
    const copies = Number(n.value);
    const majority = Math.floor(copies / 2) + 1;
    const concurrency = conflict.value === "strict" ? { mode: "strict" } : { conflict: conflict.value };
    try {
      const { warning } = await send("POST", "/v1/buckets", { name: name.value, n: copies, r: majority, w: majority, ...concurrency });
      say(`Created the bucket ${name.value}. ${warning ?? ""}`);
      name.value = "";
      form.hidden = true;
      put(wrong);
      done();
    } catch (problem) {
      put(wrong, problemSheet(problem));
    }
  } } }, h("h2", {}, "Create a bucket"), h("div", { class: "row" },
    h("label", { class: "field grow" }, "Name", name),
    h("label", { class: "field" }, "Copies", n),
    h("label", { class: "field" }, "Concurrent writes", conflict),
    h("button", { type: "submit", class: "main low" }, "Create")), strictNote, wrong);
  return form;
}
