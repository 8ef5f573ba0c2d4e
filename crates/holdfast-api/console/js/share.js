// Shares an object: a link that expires, and commands that read the object.

import { at, send } from "./api.js";
import { command, h, put } from "./dom.js";
import { when } from "./format.js";
import { live } from "./live.js";
import { explain } from "./notice.js";

const EXPIRIES = [[3600, "an hour"], [86400, "a day"], [604800, "seven days"]];

/** A form to create a link. */
export function shareForm(bucket, key) {
  const result = h("div", { "aria-live": "polite" });
  const expiry = h("select", { "aria-label": "Good for" }, EXPIRIES.map(([seconds, title]) => h("option", { value: seconds }, `Good for ${title}`)));
  const make = async () => {
    try {
      const link = await send("POST", at(bucket, "share", key), undefined, { query: { expires_s: expiry.value } });
      put(result, command(link.url), h("p", { class: "dim small" },
        `Everybody with this link can read the object until ${when(link.until)}. It ends sooner if you lose that right, or the secret share-links is replaced.`));
    } catch (problem) {
      put(result, h("p", {}, explain(problem).join(" ")));
    }
  };
  return h("section", { class: "sheet" }, h("h2", {}, "Share"),
    h("div", { class: "row" }, expiry, h("button", { type: "button", on: { click: make } }, "Make a link")), result);
}

export const quoted = (text) => `'${text.replaceAll("'", "'\\''")}'`;

/** Commands that read an object. */
export function copyAs(bucket, key, { region, limited }) {
  const endpoint = live.view?.members.find((one) => one.self)?.s3 || "";
  const path = key.split("/").map(encodeURIComponent).join("/");
  // Unless told otherwise, curl resolves `a/../b` to `b`.
  const asIs = /(^|\/)\.\.?(\/|$)/.test(key) ? " --path-as-is" : "";
  const kinds = {
    holdfast: `holdfast cp ${quoted(`hf://${bucket}/${key}`)} .`,
    aws: `aws --endpoint-url ${endpoint} s3 cp ${quoted(`s3://${bucket}/${key}`)} .`,
    curl: `curl -O${asIs} --aws-sigv4 aws:amz:${region}:s3 --user "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" ${quoted(`${endpoint}/${bucket}/${path}`)}`,
    "s3://": `s3://${bucket}/${key}`,
  };
  // A limited key is not told the addresses of nodes.
  const offered = limited ? ["holdfast", "s3://"] : Object.keys(kinds);
  const shown = h("div");
  const buttons = h("div", { class: "group", role: "group", "aria-label": "Copy as" }, offered.map((kind) =>
    h("button", { type: "button", on: { click: () => choose(kind) } }, kind)));
  const choose = (kind) => {
    for (const button of buttons.children) button.setAttribute("aria-pressed", String(button.textContent === kind));
    put(shown, command(kinds[kind]));
  };
  choose("holdfast");
  return h("section", { class: "sheet" }, h("h2", {}, "Copy as"), buttons, shown);
}
