// Previews of objects. Page elements read them from a path whose responses cannot run scripts (see the
// server's console/preview.rs). Text is read here and set as text.

import { ask, at, previewOf } from "./api.js";
import { h, put } from "./dom.js";
import { bytes } from "./format.js";

/** Most text to show. */
const TEXT_MAX = 64 << 10;

const IMAGE = /^image\/(png|jpeg|gif|webp|avif|bmp|svg\+xml|x-icon|vnd\.microsoft\.icon)$/;
const SOUND = /^audio\//;
const MOVING = /^video\//;
const TEXT = /^(text\/|application\/(json|xml|yaml|toml|javascript|x-sh|x-ndjson))/;
const BY_ENDING = {
  txt: "text/plain", md: "text/plain", log: "text/plain", csv: "text/plain", json: "application/json", yaml: "text/plain", yml: "text/plain",
  toml: "text/plain", rs: "text/plain", js: "text/plain", html: "text/plain", css: "text/plain", py: "text/plain", sh: "text/plain", xml: "text/plain",
};

const typeOf = (version, key) => {
  const told = (version.headers["content-type"] || "").split(";")[0].trim().toLowerCase();
  if (told && told !== "application/octet-stream" && told !== "binary/octet-stream") return told;
  return BY_ENDING[key.split(".").pop().toLowerCase()] || told;
};

/** A preview of a version. `sibling` selects one of several. */
export function preview(bucket, key, version, { sibling, signal } = {}) {
  const type = typeOf(version, key);
  const path = previewOf(bucket, key, { sibling, versionId: version.version_id });
  const frame = h("div", { class: "preview" });
  const cannot = () => put(frame, h("p", { class: "dim" }, "This object cannot be shown. ",
    h("a", { href: previewOf(bucket, key, { sibling, versionId: version.version_id, download: true }), download: "" }, "Download it")));
  const textOr = (otherwise) => isText(bucket, key, version, { sibling, signal })
    .then(async (is) => (is ? put(frame, await text(bucket, key, version, { sibling, signal })) : otherwise())).catch(cannot);
  const on = { error: () => textOr(cannot) };
  if (version.size === 0) put(frame, h("p", { class: "dim" }, "The object is empty."));
  else if (IMAGE.test(type)) put(frame, h("img", { src: path, alt: `Preview of ${key}`, on }));
  else if (SOUND.test(type)) put(frame, h("audio", { src: path, controls: true, preload: "metadata", "aria-label": key, on }));
  else if (MOVING.test(type)) put(frame, h("video", { src: path, controls: true, preload: "metadata", "aria-label": key, on }));
  else if (type === "application/pdf") {
    // A viewer may run scripts in the document, so it starts only on request.
    const show = () => put(frame, h("iframe", { src: path, title: `Preview of ${key}` }));
    put(frame, h("div", { class: "asks" }, h("p", {}, "Your browser's viewer may run scripts in this document. They cannot access the console, but may open dialogs: enter nothing there."),
      h("button", { type: "button", on: { click: show } }, "Show the document")));
  }
  else textOr(() => put(frame, h("p", { class: "dim" }, `${type || "Unknown type"}: no preview.`)));
  return frame;
}

/** Reads the beginning of a text. */
export async function readText(bucket, key, version, { sibling, signal, max = TEXT_MAX } = {}) {
  const headers = version.size > max ? { Range: `bytes=0-${max - 1}` } : {};
  const answer = await ask("GET", at(bucket, "objects", key), { query: { sibling, version_id: version.version_id }, headers, signal });
  return new TextDecoder().decode(await answer.arrayBuffer());
}

/** Whether a version is text: by its type, or because it is short and is UTF-8 without control characters. */
export async function isText(bucket, key, version, options) {
  if (TEXT.test(typeOf(version, key))) return true;
  return version.size <= TEXT_MAX && !/[\0-\x08\x0e-\x1a\x1c-\x1f\ufffd]/.test(await readText(bucket, key, version, options));
}

async function text(bucket, key, version, options) {
  let shown = await readText(bucket, key, version, options);
  if (typeOf(version, key) === "application/json" && version.size <= TEXT_MAX) {
    try {
      shown = JSON.stringify(JSON.parse(shown), null, 2);
    } catch {
      // It is no JSON: show it unchanged.
    }
  }
  const more = version.size > TEXT_MAX && h("p", { class: "dim small" }, `The first ${bytes(TEXT_MAX)} of ${bytes(version.size)}.`);
  // A text node is not escaped. Documents in Arabic or Hebrew need their marks of direction.
  return [h("pre", { tabindex: 0, "aria-label": "Text of the object" }, new Text(shown)), more];
}
