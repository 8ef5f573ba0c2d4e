// Lists, creates and deletes buckets.

import { get, send } from "../api.js";
import { empty, h, put, table } from "../dom.js";
import { explainCode } from "../erasure.js";
import { BUCKET_RULE, actionsColumn, button, checkbox, choice, feedback, fields, form, rowButton, text } from "../form.js";
import { counted, when } from "../format.js";
import { live, on } from "../live.js";
import { problemSheet, say } from "../notice.js";
import { defaultsSheet, hasAcls } from "../ownership.js";
import { replicationSheet } from "../replication.js";
import { paths } from "../router.js";
import { countUse, sizeUse } from "../sizes.js";
import { versioningTag } from "../versions.js";

export async function show(main, { query, session, signal }) {
  const [list, use, told] = [h("div"), h("div"), feedback()];
  told.node.classList.add("new");
  const replication = session.manages_keys && live.view?.role !== "gateway" && replicationSheet(signal, load);
  const creation = newBucket(load, Boolean(replication), signal);
  creation.hidden = !query.has("new");
  const open = (isOpen) => {
    creation.hidden = !isOpen;
    if (isOpen) creation.querySelector("input").focus();
  };
  put(main, h("div", { class: "head" }, h("h1", {}, "Buckets"), h("a", { class: "push", href: "/console/conflicts" }, "Conflicts"),
    button("New bucket", () => open(creation.hidden), "main")),
    use, creation, told.node, list, replication && replication.node, session.manages_keys && defaultsSheet());

  async function load() {
    if (replication) replication.refresh();
    if (session.manages_own_keys) ownUse(session.user, signal).then((sheet) => put(use, sheet), (problem) => put(use, problemSheet(problem)));
    const { buckets } = await get("/v1/buckets", {}, signal);
    if (!buckets.length) {
      put(list, h("div", { class: "sheet" }, session.limited && !session.manages_own_keys ? empty("This key has no bucket.")
        : empty("There is no bucket yet.", button("Make the first one", () => open(true)))));
      return;
    }
    const figures = new Map(buckets.map((one) => [one.name, [h("div", {}, "…"), h("div", {}, "…")]]));
    const remove = (one) => told.run(() => ({
      question: `Delete the bucket ${one.name} for good?`, detail: "Only an empty bucket can be deleted.", word: one.name,
      button: `Delete ${one.name}`,
      act: async () => {
        await send("DELETE", `/v1/buckets/${encodeURIComponent(one.name)}`);
        say(`The bucket ${one.name} is deleted.`);
        await load();
      },
    }));
    put(list, h("div", { class: "sheet" }, table("Buckets",
      [["Name", "break"], ["Objects", "num"], ["Size", "num"], ["Stored as", "optional"], ["Concurrent writes", "optional"], ["User", "optional"], ["Created", "optional"], actionsColumn()],
      buckets.map((one) => [
        [h("a", { href: paths.bucket(one.name) }, one.name), (one.public || hasAcls(one)) && [" ", h("a", { class: "tag watch", href: paths.access(one.name) }, one.public ? "public" : "ACLs")],
          one.unsigned_writes && [" ", h("a", { class: "tag watch", href: paths.access(one.name) }, "unsigned writes")], versioningTag(one),
          one.importing && [" ", session.manages_keys ? h("a", { class: "tag watch", href: "/console/imports" }, "importing") : h("span", { class: "tag watch" }, "importing")],
          (one.restoring || one.replica) && [" ", h("span", { class: "tag watch" }, one.replica ? "replica" : "restoring")]],
        ...figures.get(one.name),
        one.erasure ? h("span", { title: explainCode(one.erasure) }, `erasure ${one.erasure}`) : copies(one, signal),
        one.mode === "strict" ? "strict: one after the other" : one.conflict === "siblings" ? "all are kept" : "newest wins", one.user ?? "–", when(one.created),
        rowButton("Delete", one.name, () => remove(one), true),
      ]))));
    // Counting asks many nodes, so the page is shown first.
    for (const one of buckets) {
      const path = `/v1/buckets/${encodeURIComponent(one.name)}`;
      Promise.all([get(path, {}, signal), get(`${path}/configurations/quota`, {}, signal).catch(() => ({}))]).then(([info, { configuration: quota }]) => {
        const [objects, size] = figures.get(one.name);
        put(objects, countUse(info.objects, quota?.Objects));
        put(size, sizeUse(info.bytes + (quota ? info.open_upload_bytes : 0), quota?.Bytes));
      }).catch(() => figures.get(one.name).forEach((cell) => { cell.textContent = "–"; }));
    }
  }
  await load();
}

async function ownUse(user, signal) {
  const { users: [{ kind, bytes, objects, buckets, buckets_max: bucketsMax, quota }] } = await get(`/v1/users/${encodeURIComponent(user)}`, {}, signal);
  // A shared user owns no buckets, and so has no use of its own.
  if (kind === "shared") return null;
  const figures = { Stored: sizeUse(bytes, quota.bytes), Objects: countUse(objects, quota.objects), Buckets: countUse(buckets, bucketsMax) };
  return h("section", { class: "sheet gauges own-use new", "aria-label": "Your use" },
    Object.entries(figures).map(([title, figure]) => h("div", {}, h("div", { class: "dim small" }, title), figure)));
}

/** A node stores at most one copy, so a small cluster has fewer than the bucket asks for. */
function copies({ n, w, r }, signal) {
  const cell = h("span", { title: `A write needs ${w} copies on disk, a read asks ${r}` });
  const draw = () => {
    const nodes = live.view?.role === "node" ? live.view.members.filter((one) => !/spare|gone/.test(one.role)).length : n;
    const text = nodes < n && nodes > 1 ? `${nodes} of ${n} copies` : counted(Math.min(nodes, n), "copy", "copies");
    if (cell.textContent !== text) cell.textContent = text;
  };
  on("view", draw, signal);
  draw();
  return cell;
}

function newBucket(done, offersReplica, signal) {
  const name = text("Name", { ...BUCKET_RULE, required: true, placeholder: "photos", hint: "Lowercase, and cannot be changed later" });
  const n = choice("Copies", [], undefined, "How many nodes keep each object");
  // A node stores at most one copy. A gateway does not know how many nodes there are.
  const offer = () => {
    const most = live.view?.role === "node" ? Math.min(live.view.members.length, 9) : 3;
    if (n.input.length === most + 1) return;
    put(n.input, h("option", { value: "" }, "the cluster’s default"), Array.from({ length: most }, (_, at) => h("option", { value: at + 1 }, at ? `${at + 1} copies` : "1 copy")));
  };
  on("view", offer, signal);
  offer();
  const conflict = choice("Concurrent writes", [["newest", "the newest wins"], ["siblings", "keep all, I decide"], ["strict", "strict: one after the other"]],
    undefined, "If two clients write one name at once");
  const strictNote = h("p", { class: "dim", hidden: true }, "Every read sees the latest write. A key can be neither read nor written while most of its copies are down. This cannot be changed later.");
  conflict.input.addEventListener("change", () => { strictNote.hidden = conflict.value() !== "strict"; });
  const isReplica = checkbox("A replica: another cluster fills it, and clients only read it");
  async function submit() {
    const copies = Number(n.value());
    const majority = Math.floor(copies / 2) + 1;
    const settings = { name: name.value(), ...(copies && { n: copies, r: majority, w: majority }), ...(conflict.value() === "strict" ? { mode: "strict" } : { conflict: conflict.value() }) };
    const { warning } = await (isReplica.value() ? send("PUT", `/v1/replicas/${name.value()}`, settings) : send("POST", "/v1/buckets", settings));
    say(`Created the bucket ${name.value()}. ${warning ?? ""}`);
    name.input.value = "";
    isReplica.input.checked = false;
    sheet.hidden = true;
    await done();
  }
  const sheet = h("div", { class: "sheet new" }, form({ button: "Create", submit, isMain: true },
    h("h2", {}, "Create a bucket"), fields(name, n, conflict), strictNote, offersReplica && isReplica.node));
  return sheet;
}
