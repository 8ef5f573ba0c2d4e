// @ts-check
// Shows and checks the names of files, and asks what to do about names that exist.

import { escaped, h, symbolOf } from "../dom.js";
import { counted } from "../format.js";
import { dock } from "../notice.js";
import { button } from "../versions.js";

const KEY_BYTES_MAX = 1024;

/**
 * A name with all its control characters visible, also tabs and line ends.
 * @type {(name: string) => string}
 */
export const visible = (name) => escaped(name).replace(/[\t\n\r]/g, symbolOf);

/** @type {(names: string[]) => string} */
export const someOf = (names) => names.slice(0, 5).map(visible).join(", ") + (names.length > 5 ? ` and ${counted(names.length - 5, "other")}` : "");

/** @type {(text: string) => number} */
export const utf8Bytes = (text) => new TextEncoder().encode(text).length;

/**
 * Why a key cannot be made, or the empty text.
 * @type {(key: string) => string}
 */
export const keyFault = (key) => (utf8Bytes(key) > KEY_BYTES_MAX ? "The name is too long: a path may have 1,024 bytes." : "");

/**
 * Why a typed name is not that of one file or folder, or the empty text.
 * @type {(name: string) => string}
 */
export function nameFault(name) {
  if (!name.trim()) return "Type a name.";
  if (name.includes("/")) return "A name cannot contain a slash.";
  return name === "." || name === ".." ? "A name cannot be “.” or “..”, which mean other folders." : "";
}

/**
 * `cat.jpg` and 2 give `cat (2).jpg`.
 * @type {(path: string, number: number) => string}
 */
export const numbered = (path, number) => path.replace(/(?<=[^/])(\.[^./]+)?$/, (ending) => ` (${number})${ending}`);

/**
 * One answer holds for all the names. Escape skips them.
 * @type {(names: string[]) => Promise<"Replace" | "Keep both" | "Skip">}
 */
export const askAboutTaken = (names) => new Promise((resolve) => {
  const before = /** @type {HTMLElement | null} */ (document.activeElement);
  const answer = (/** @type {"Replace" | "Keep both" | "Skip"} */ choice) => {
    sheet.remove();
    before?.focus();
    resolve(choice);
  };
  const skip = button("Skip", () => answer("Skip"));
  const keydown = (/** @type {KeyboardEvent} */ event) => event.key === "Escape" && answer("Skip");
  const sheet = h("section", { class: "sheet task", role: "alertdialog", "aria-label": "Names that exist", on: { keydown } },
    h("h2", {}, `${counted(names.length, "name exists", "names exist")} already`),
    h("p", { class: "break" }, someOf(names)),
    h("p", { class: "dim" }, "What you replace cannot be brought back, unless versioning is enabled."),
    h("div", { class: "row" }, button("Replace", () => answer("Replace"), "danger"), button("Keep both", () => answer("Keep both")), skip));
  dock.append(sheet);
  skip.focus();
});
