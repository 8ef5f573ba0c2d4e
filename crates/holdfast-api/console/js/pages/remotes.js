// @ts-check
// Other S3 stores, from which buckets are imported and to which they are replicated.

import { get, send } from "../api.js";
import { collectionSheet, itemPath, showSheets } from "../collection.js";
import { h } from "../dom.js";
import { checkbox, fields, lines, moreSettings, secret, text } from "../form.js";

/**
 * @import { Editor } from "../collection.js"
 * @typedef {{ name: string, url: string, region: string, access_key_id: string, proxy?: string,
 *   virtual_hosts?: boolean, no_tags?: boolean }} Remote
 */

/** @type {(remote: Remote | undefined) => Editor} */
function editor(remote) {
  const name = text("Name", {
    required: true, pattern: "[A-Za-z0-9][A-Za-z0-9_.\\-]{0,63}", title: "1 to 64 letters, digits and -_.", value: remote?.name, readonly: Boolean(remote),
  });
  const url = text("URL", { type: "url", required: true, value: remote?.url, hint: "Of its S3 port" });
  const id = text("Access key ID", { required: true, value: remote?.access_key_id });
  const key = secret("Secret access key", { required: true });
  const region = text("Region", { value: remote?.region, placeholder: "us-east-1" });
  const ca = lines("Certificate authority", { hint: "In PEM, if a private one has signed the store's certificate" });
  const token = secret("Session token", { hint: "Only a temporary key has one" });
  const proxy = text("Proxy", { type: "url", value: remote?.proxy, placeholder: "none" });
  const hosts = checkbox("Address buckets as BUCKET.HOST", remote?.virtual_hosts);
  const noTags = checkbox("Write objects without their tags", remote?.no_tags);
  return {
    content: [
      remote && h("p", {}, "Enter the secret again, and the session token and the certificate authority if there are any."),
      fields(name, url), fields(id, key), moreSettings(fields(region, proxy), token.node, ca.node, hosts.node, noTags.node),
    ],
    name: name.value,
    save: (name) => send("PUT", itemPath("remotes", name), {
      url: url.value(), region: region.value() || null, access_key_id: id.value().trim(), secret_access_key: key.value(), ca: ca.value() || null,
      session_token: token.value().trim() || undefined, proxy: proxy.value() || undefined,
      virtual_hosts: hosts.value() || undefined, no_tags: noTags.value() || undefined,
    }),
  };
}

/** @type {(main: HTMLElement, route: { signal: AbortSignal }) => Promise<void>} */
export const show = (main, { signal }) => showSheets(main, "Remotes", signal, collectionSheet({
  title: "Other stores", noun: "remote", about: "Import buckets from a remote, or replicate a bucket to it under Rules in that bucket. The key is first tried then.",
  load: async () => /** @type {Remote[]} */ ((await get("/v1/remotes", {}, signal)).remotes),
  columns: [["Address", "break"], ["Region", "optional"], ["Key", "break optional"]],
  cells: (one) => [one.url, one.region, h("code", {}, one.access_key_id)],
  editor,
  deletion: { detail: () => "The cluster forgets its address and its key. Nothing is deleted there.", act: (one) => send("DELETE", itemPath("remotes", one.name)) },
}));
