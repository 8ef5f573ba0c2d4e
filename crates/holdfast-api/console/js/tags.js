// @ts-check
// The controls for tags, and the sheet with the tags of an object.

import { at, get, send } from "./api.js";
import { h, put } from "./dom.js";
import { form, refusal, rows, text } from "./form.js";
import { problemSheet, say } from "./notice.js";

/** @import { Control } from "./form.js" */

/** @type {(tags: string[][]) => Control<string[][]>} */
export function tagRows(tags) {
  const list = rows("tag", tags, ([key, value]) => [
    text("Tag", { value: key, required: true, maxlength: 128 }), text("Value", { value, maxlength: 256 })]);
  const value = () => {
    const pairs = list.value();
    // In a JSON object, the second would silently replace the first.
    const twice = pairs.find(([key], index) => pairs.findIndex(([other]) => other === key) < index);
    if (twice) throw refusal(`two tags are named ${twice[0]}`, "remove one of them");
    return pairs;
  };
  return { ...list, value };
}

/**
 * The sheet stays hidden from a key that may not read tags. `saved` is called after a change.
 * @type {(bucket: string, key: string, signal: AbortSignal, saved: () => void) => HTMLElement}
 */
export function objectTagsSheet(bucket, key, signal, saved) {
  const sheet = h("section", { class: "sheet", "aria-label": "Tags", hidden: true });
  /** @type {(content: unknown) => void} */
  const show = (content) => {
    put(sheet, h("h2", {}, "Tags"), content).hidden = false;
  };
  get(at(bucket, "tags", key), {}, signal).then(({ tags }) => {
    const list = tagRows(Object.entries(tags));
    const submit = async () => {
      await send("PUT", at(bucket, "tags", key), { tags: Object.fromEntries(list.value()) });
      say("The tags are saved.");
      saved();
    };
    show(form({ button: "Save the tags", submit }, list.node));
  }, (problem) => problem.status === 403 || show(problemSheet(problem)));
  return sheet;
}
