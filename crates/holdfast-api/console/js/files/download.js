// @ts-check
// Downloads one file as it is, and folders or several files as a zip. The browser follows a link, so it writes the
// stream to its disk, and shows the progress itself.

import { ask, previewOf, zipOf } from "../api.js";
import { h, put } from "../dom.js";
import { leaf } from "../format.js";
import { say, sayProblem } from "../notice.js";
import { button, restPath } from "../versions.js";

/** A selection is part of the URL, and proxies such as nginx refuse a request line of more than 8 KiB. */
const QUERY_BYTES_MAX = 7_000;

/** @type {(folder: string, names: string[]) => URLSearchParams[]} */
function queriesFor(folder, names) {
  const queries = [new URLSearchParams({ prefix: folder })];
  for (const select of names) {
    const last = queries[queries.length - 1];
    if (last.has("select") && `${last}&${new URLSearchParams({ select })}`.length > QUERY_BYTES_MAX) {
      queries.push(new URLSearchParams({ prefix: folder, select }));
    } else {
      last.append("select", select);
    }
  }
  return queries;
}

/**
 * A link cannot show why it is refused, so we request the first bytes ourselves.
 * @type {(path: string, signal: AbortSignal) => Promise<void>}
 */
async function tryOut(path, signal) {
  const options = { signal, query: {} };
  await (await ask("GET", path, options)).body?.cancel();
}

/** @type {(place: import("./forms.js").Place, entries: import("./listing.js").Entry[]) => Promise<void>} */
export async function download({ bucket, folder, asked, signal }, entries) {
  const [first] = entries;
  const names = entries.map(({ key }) => key.slice(folder.length)).filter(Boolean);
  const title = leaf(entries.length === 1 ? first.key : folder).replace(/\/+$/, "") || bucket;
  const queries = queriesFor(folder, names);
  const waiting = h("p", { class: "sheet file-form", role: "status" }, "Preparing the download…");
  put(asked, waiting);
  try {
    if (entries.length === 1 && !first.isFolder && first.siblings === 1 && !/^\.\.?$/.test(first.key)) {
      const href = previewOf(bucket, first.key, { download: true });
      await tryOut(href, signal);
      return h("a", { href, download: title }).click();
    }
    await tryOut(`${restPath(bucket, "zip")}?${queries[0]}`, signal);
    if (queries.length === 1) {
      h("a", { href: zipOf(bucket, queries[0]), download: `${title}.zip` }).click();
      return say("Your browser is downloading the zip.");
    }
    const parts = queries.map((query, index) =>
      h("a", { class: "button", href: zipOf(bucket, query), download: `${title}-${index + 1}.zip` }, `Part ${index + 1}`));
    put(asked, h("div", { class: "sheet file-form" }, h("p", {}, `These names are too long for one link, so they come in ${parts.length} zips.`),
      h("div", { class: "row" }, parts, button("Close", () => put(asked)))));
    parts[0].focus();
  } catch (problem) {
    sayProblem(problem);
  } finally {
    waiting.remove();
  }
}
