// @ts-check
// What the pages about versions share: the types of REST, their URLs, and the links that lead to them.

import { get } from "./api.js";
import { h } from "./dom.js";
import { paths } from "./router.js";

/**
 * @typedef {"governance" | "compliance"} Mode
 * @typedef {{ mode: Mode, until: string }} Retention
 * @typedef {{ retention?: Retention, legal_hold?: boolean }} Lock
 * @typedef {Lock & { key: string, version_id: string, latest: boolean, delete_marker: boolean, size: number, modified: string }} Version
 * @typedef {{ versions: Version[], prefixes: string[], next: string | null, next_version: string | null }} VersionPage
 * @typedef {{ mode: Mode, days?: number, years?: number }} DefaultRetention
 * @typedef {{ versioning: "off" | "enabled" | "suspended", object_lock: boolean, default_retention?: DefaultRetention,
 *   keep_versions_days?: number, warnings?: string[] }} Versioning
 * @typedef {{ name: string, query: URLSearchParams, signal: AbortSignal }} Route
 */

/** @type {(bucket: string, resource: string) => string} */
export const restPath = (bucket, resource) => `/v1/buckets/${encodeURIComponent(bucket)}/${resource}`;

/** @type {(bucket: string, page: string, query?: Record<string, string | null>) => string} */
export const pagePath = (bucket, page, query) => paths.bucket(bucket, query).replace(/\?|$/, `/${page}$&`);

/**
 * A key that only reads and writes objects may not get these settings, but its list of buckets shows the state.
 * @type {(bucket: string, signal: AbortSignal) => Promise<Versioning>}
 */
export const readVersioning = (bucket, signal) => get(restPath(bucket, "versioning"), {}, signal).catch(async (problem) => {
  if (problem.status !== 403) throw problem;
  /** @type {{ buckets: (Versioning & { name: string })[] }} */
  const { buckets } = await get("/v1/buckets", {}, signal);
  return buckets.find((one) => one.name === bucket) ?? Promise.reject(problem);
});

/**
 * Null if the state cannot be read. Pages then warn as if the bucket kept no versions.
 * @type {(bucket: string, signal: AbortSignal) => Promise<Versioning | null>}
 */
export const versioningOf = (bucket, signal) => readVersioning(bucket, signal).catch(() => null);

/** @type {(settings: Versioning | null) => boolean} */
export const hasVersions = (settings) => settings !== null && settings.versioning !== "off";

/**
 * The end of the question before a plain deletion. Only enabled versioning keeps what is deleted.
 * @type {(settings: Versioning | null) => string}
 */
export const deletionEnding = (settings) => (settings?.versioning === "enabled" ? "? You can undelete later." : " for good?");

/** @type {(bucket: Versioning & { name: string }) => unknown} */
export const versioningTag = (bucket) => hasVersions(bucket) && [" ", h("a", { class: "tag", href: pagePath(bucket.name, "versioning") },
  bucket.object_lock ? "object lock" : bucket.versioning === "enabled" ? "versions" : "versions suspended")];

/** @type {(bucket: string, key: string) => HTMLElement} */
export const historyLink = (bucket, key) => h("a", { class: "button", href: pagePath(bucket, "history", { key }) }, "History");

/** @type {(bucket: string, prefix: string) => HTMLElement[]} */
export const folderLinks = (bucket, prefix) => [
  h("a", { class: "button", href: pagePath(bucket, "deleted", { prefix }) }, "Show deleted"),
  h("a", { class: "button", href: pagePath(bucket, "rewind", { prefix }) }, "Rewind…"),
];

/**
 * The head of a page about a key or a folder, with a link to each folder above it.
 * @type {(bucket: string, key: string, title: string, ...actions: unknown[]) => HTMLElement}
 */
export function pageHead(bucket, key, title, ...actions) {
  const parts = key.split("/");
  const last = parts.pop();
  const folders = parts.map((part, index) =>
    part && [" / ", h("a", { href: paths.bucket(bucket, { prefix: `${parts.slice(0, index + 1).join("/")}/` }) }, part)]);
  return h("div", { class: "head" },
    h("h1", {}, h("a", { href: paths.bucket(bucket) }, bucket), folders, last && ` / ${last}`, h("span", { class: "dim" }, ` · ${title}`)),
    h("div", { class: "row push" }, actions));
}

/**
 * The value for an input of a date and time. It is in the browser's time zone, in which all pages show times.
 * @type {(time?: string | null) => string | undefined}
 */
export function localTime(time) {
  const date = new Date(time ?? NaN);
  return new Date(date.getTime() - date.getTimezoneOffset() * 60_000).toJSON()?.slice(0, 19);
}

/** @type {(time?: string | null) => HTMLInputElement} */
export const timeInput = (time) => h("input", { type: "datetime-local", step: 1, required: true, max: "9999-12-31T23:59:59", value: localTime(time) });

/** @type {(submit: () => unknown, ...content: unknown[]) => HTMLElement} */
export const formRow = (submit, ...content) => h("form", { class: "row", on: { submit: (/** @type {Event} */ event) => {
  event.preventDefault();
  submit();
} } }, content);

export { button } from "./form.js";

/** @type {(values: string[], chosen?: string) => HTMLSelectElement} */
export const select = (values, chosen) => h("select", {}, values.map((value) => h("option", { selected: value === chosen }, value)));
