// @ts-check
// Links to the objects and nodes that events and requests name. What has no page is said in words.

import { h } from "./dom.js";
import { live, member, memberNoun } from "./live.js";
import { paths } from "./router.js";

/**
 * What a key is in each of the cluster's own buckets.
 * @type {Record<string, string>}
 */
const OWN_RECORDS = {
  _events: "an event for a webhook",
  _beside: "the tags or the ACL of an object",
  _imports: "the progress of an import",
  _replication: "a write that waits for replication",
  _audit: "a part of the audit log",
  _usage: "the history of the overview",
};

/** @type {(bucket: string | null, key: string) => HTMLElement} */
export function objectLink(bucket, key) {
  if (bucket && !bucket.startsWith("_")) return h("a", { href: paths.object(bucket, key) }, `${bucket}/${key}`);
  return h("span", { title: bucket ? `${bucket}/${key}` : key }, OWN_RECORDS[bucket ?? ""] ?? "a record of the cluster");
}

/**
 * The cluster forgets the name of a node that it has removed.
 * @type {(node: { id: string, name: string }) => HTMLElement}
 */
export const nodeLink = ({ id, name }) => (name && (!live.view || member(id))
  ? h("a", { href: paths.node(name) }, name)
  : h("span", { title: id }, name || live.names.get(id) || `a former ${memberNoun()}`));
