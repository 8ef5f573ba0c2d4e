// @ts-check
// The tabs of a bucket: its files, and the pages of its settings.

import { h } from "./dom.js";
import { paths } from "./router.js";

/** @type {(bucket: string, current: string) => HTMLElement} */
export function bucketTabs(bucket, current) {
  const settings = ["Summary", "Access", "Rules", "Versioning", "Web"].map((title) => [title, `${paths.bucket(bucket)}/${title.toLowerCase()}`]);
  const tabs = [["Files", paths.bucket(bucket)], ...settings, ["Audit log", paths.audit({ bucket })]];
  return h("nav", { class: "tabs", "aria-label": "Pages of the bucket" },
    tabs.map(([title, href]) => h("a", { href, "aria-current": title === current ? "page" : null }, title)));
}
