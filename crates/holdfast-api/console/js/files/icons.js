// @ts-check
// The icon of a file. A listing has no content types, so the ending of the name decides.

import { s } from "../dom.js";

const PAGE = "M4.5 2.5h7l4 4v11h-11zM11.5 2.5v4h4";

/** The endings and the outline of each kind, on a grid of 20. */
const KINDS = {
  picture: ["png jpg jpeg gif webp avif bmp svg ico heic tif tiff raw dng", "M2.5 3.5h15v13h-15zM2.5 14l4.5-5 4 4.5 2.5-2.5 4 4M13 7h.5"],
  film: ["mp4 webm mov mkv avi m4v ogv", "M2.5 4.5h15v11h-15zM8.5 7.5l4 2.5-4 2.5z"],
  sound: ["mp3 wav flac ogg m4a aac opus", "M7.5 14.5v-10l8-2v10M7.5 14.5a2 2 0 1 1-4 0 2 2 0 0 1 4 0M15.5 12.5a2 2 0 1 1-4 0 2 2 0 0 1 4 0"],
  archive: ["zip tar gz tgz bz2 xz zst 7z rar iso deb rpm", "M2.5 3.5h15v4h-15zM3.5 7.5v9h13v-9M8 10.5h4"],
  table: ["csv tsv xls xlsx ods parquet sqlite db", "M2.5 3.5h15v13h-15zM2.5 8h15M2.5 12h15M8 3.5v13"],
  code: ["json yaml yml toml xml html css js ts py rs go c h java sh sql", "M7 5.5 2.5 10 7 14.5M13 5.5l4.5 4.5-4.5 4.5"],
  document: ["txt md log pdf doc docx odt rtf ppt pptx epub", `${PAGE}M7.5 10.5h5M7.5 13.5h5`],
};
const FOLDER = "M2.5 4.5h5l2 2h8v10h-15z";
const KIND_OF_ENDING = new Map(Object.entries(KINDS).flatMap(([kind, [endings, outline]]) =>
  endings.split(" ").map((ending) => [ending, { kind, outline }])));

/** @type {(key: string) => string} */
const endingOf = (key) => /\.([^./]+)$/.exec(key)?.[1].toLowerCase() ?? "";

/** @type {(key: string) => boolean} */
export const isShownByBrowsers = (key) => /^(png|jpe?g|gif|webp|avif|bmp|svg|ico)$/.test(endingOf(key));

/** @type {(entry: import("./listing.js").Entry) => SVGElement} */
export function icon({ key, isFolder }) {
  const { kind, outline } = isFolder ? { kind: "folder", outline: FOLDER } : KIND_OF_ENDING.get(endingOf(key)) ?? { kind: "file", outline: PAGE };
  return s("svg", { class: "file-icon", "data-kind": kind, viewBox: "0 0 20 20", "aria-hidden": "true" }, s("path", { d: outline }));
}
