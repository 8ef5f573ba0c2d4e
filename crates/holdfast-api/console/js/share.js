// Shares an object: a link that expires, and commands that read the object.

import { at, send } from "./api.js";
import { command, copy, h, put } from "./dom.js";
import { when } from "./format.js";
import { live } from "./live.js";
import { explain } from "./notice.js";

const EXPIRIES = [[3600, "an hour"], [86400, "a day"], [604800, "seven days"]];

/** Warns of an address without TLS, which somebody who has reached the console with TLS does not expect. */
const plainWarning = (url) => location.protocol === "https:" && url?.startsWith("http:") && h("p", {}, h("span", { class: "tag watch" }, "no TLS"),
  " Others on the network can read what goes to this address. Behind a proxy, start the nodes with ", h("code", {}, "--s3-advertise"), ".");

/** The controls that make a link for each key. */
export function linkControls(bucket, keys) {
  const result = h("div", { class: "stack", "aria-live": "polite" });
  const isOne = keys.length === 1;
  const expiry = h("select", { "aria-label": "Good for" }, EXPIRIES.map(([seconds, title]) => h("option", { value: seconds }, `Good for ${title}`)));
  const make = async () => {
    const query = { expires_s: expiry.value };
    const answers = await Promise.allSettled(keys.map(async (key) => send("POST", at(bucket, "share", key), undefined, { query })));
    if (query.expires_s !== expiry.value) return;
    const links = answers.flatMap(({ value }) => value ?? []);
    const shown = answers.map(({ value, reason }, index) => h("div", { class: "link" }, !isOne && h("strong", {}, keys[index]),
      value ? command(value.url) : h("p", {}, explain(reason).join(" "))));
    const copyAll = h("button", { type: "button", on: { click: () => copy(links.map(({ url }) => url).join("\n"), copyAll) } }, `Copy all ${links.length}`);
    put(result, links.length > 1 && h("div", {}, copyAll, h("code", { class: "hide", "aria-hidden": "true" }, links.map(({ url }) => h("div", {}, url)))),
      links.length > 0 && h("p", { class: "dim small" },
        `Everybody with ${isOne ? "this link can read the" : "a link can read its"} object until ${when(links[0].until)}. It ends sooner if you lose that right, or the secret share-links is replaced.`),
      plainWarning(links[0]?.url), shown);
  };
  // A link must not stand below another lifetime than its own.
  expiry.addEventListener("change", () => put(result));
  return [h("div", { class: "row" }, expiry, h("button", { type: "button", on: { click: make } }, isOne ? "Make a link" : `Make ${keys.length} links`)), result];
}

/** A form to create a link. */
export const shareForm = (bucket, key) => h("section", { class: "sheet" }, h("h2", {}, "Share"), linkControls(bucket, [key]));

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
    put(shown, command(kinds[kind]), ["aws", "curl"].includes(kind) && plainWarning(endpoint));
  };
  choose("holdfast");
  return h("section", { class: "sheet" }, h("h2", {}, "Copy as"), buttons, shown);
}
