// Finds keys with concurrent versions. The cluster has no index of them, so this page scans the buckets,
// as far as the user wants.

import { get } from "../api.js";
import { empty, h, put, table } from "../dom.js";
import { bytes, count, counted, when } from "../format.js";
import { on } from "../live.js";
import { problemSheet } from "../notice.js";
import { paths } from "../router.js";

/** Keys to scan before the user decides whether to continue. */
const LOOK_MAX = 5000;

export async function show(main, { signal }) {
  const found = new Map();
  const list = h("div", { class: "sheet" });
  const skipped = h("div", { class: "stack" });
  const status = h("p", { class: "dim", role: "status" });
  put(main, h("div", { class: "head" }, h("h1", {}, "Conflicts"),
    h("p", { class: "lead" }, "Keys that several clients wrote at the same time, without having seen the other writes. All versions were kept: decide which one stays.")),
  h("div", { class: "stack" }, list, status, skipped));

  const { buckets } = await get("/v1/buckets", {}, signal);
  // Start with buckets that keep all versions.
  buckets.sort((a, b) => (b.conflict === "siblings") - (a.conflict === "siblings"));
  let looked = 0;
  let budget = LOOK_MAX;

  const update = (isOver) => {
    if (found.size) {
      put(list, table("Keys with concurrent versions", [["Key"], ["Versions", "num"], ["Newest", "num"], ["Modified", "optional"]],
        [...found.values()].map(({ bucket, one }) => [
          h("a", { class: "break", href: paths.conflict(bucket, one.key) }, `${bucket}/${one.key}`), count(one.siblings), bytes(one.size), when(one.modified),
        ])));
    } else if (isOver && skipped.firstChild) {
      put(list, empty("No concurrent versions in the buckets that could be read."));
    } else if (isOver) {
      put(list, buckets.some((one) => one.conflict === "siblings")
        ? empty("No key has concurrent versions.")
        : empty("No key has concurrent versions, and no bucket keeps them. To create one that does, open",
          h("a", { href: "/console/buckets" }, "Buckets")));
    }
  };

  const steps = look();
  async function* look() {
    for (const { name } of buckets) {
      let after = "";
      do {
        const page = await get(`/v1/buckets/${encodeURIComponent(name)}/objects`, { after, limit: 1000 }, signal).catch((problem) => {
          if (problem.name === "AbortError") throw problem;
          skipped.append(h("p", {}, `The bucket ${name} was skipped: ${problem.message}.`));
          return { objects: [] };
        });
        looked += page.objects.length;
        budget -= page.objects.length;
        for (const one of page.objects) if (one.siblings > 1) found.set(`${name}/${one.key}`, { bucket: name, one });
        yield;
        after = page.next;
      } while (after);
    }
  }
  const work = async () => {
    budget = LOOK_MAX;
    try {
      for (;;) {
        const { done } = await steps.next();
        status.textContent = `${counted(looked, "key")} scanned.`;
        update(done);
        if (done) return;
        if (budget <= 0) {
          status.append(" ", h("button", { type: "button", on: { click: work } }, "Continue"));
          return;
        }
      }
    } catch (problem) {
      if (problem.name !== "AbortError") put(status, problemSheet(problem));
    }
  };
  on("happened", (event) => {
    if (event.event === "siblings_made" && event.bucket) {
      found.set(`${event.bucket}/${event.key}`, { bucket: event.bucket, one: { key: event.key, siblings: event.count, modified: event.at } });
      update();
    }
  }, signal);
  await work();
}
