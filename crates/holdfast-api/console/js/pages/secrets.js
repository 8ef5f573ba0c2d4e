// @ts-check
// The secrets of the cluster, and its named encryption keys.

import { get, send } from "../api.js";
import { collectionSheet, itemPath, showSheets } from "../collection.js";
import { replaceSecret } from "../credentials.js";
import { h, put, table } from "../dom.js";
import { NAME_RULE, actionsColumn, checkbox, feedback, fields, rowButton, text } from "../form.js";
import { when } from "../format.js";
import { problemSheet, say } from "../notice.js";

/** @typedef {{ name: string, about: string, replaced: string | null, progress: string | null }} Secret */

const KEEP_OLD_TOKEN_S = 3600;
const ENDS_SESSIONS = "All sessions, temporary keys and share links end, also this session.";
const ENDS_CLIENTS = "Clients that use the old one are refused, and its sessions, temporary keys and share links end.";

/**
 * What a replacement ends, as docs/operate/secrets.md lists it.
 * @type {Record<string, string>}
 */
const CONSEQUENCES = {
  "admin-token": `${ENDS_CLIENTS} Give the new one to Prometheus and to gateways.`,
  "gateway-token": "Gateways fail until they have the new token. Unless the old one is kept, all sessions, temporary keys and share links end.",
  "share-links": "All share links stop working.",
  "token-key": ENDS_SESSIONS,
  "cluster-secret": `${ENDS_SESSIONS} The secret in the nodes' --cluster-secret-file is another one, join-secret, and stays valid.`,
  "certificates": "Backups of the nodes' identities become useless, so make new ones.",
  "master-key": "Objects stay readable. If the key is in a file, first put the new one into that file on every node. Nodes that have a Vault wrap the new key there.",
};

/** @type {(signal: AbortSignal) => Promise<HTMLElement>} */
async function secretsSheet(signal) {
  const [list, told] = [h("div"), feedback()];
  /** @type {(name: string) => Promise<void>} */
  const replace = (name) => told.run(() => {
    const keepsOld = checkbox("Keep the old token for an hour. Not after a leak");
    return {
      question: `Replace ${name}?`, word: name, button: "Replace it",
      detail: [h("p", {}, CONSEQUENCES[name] ?? ENDS_CLIENTS), name === "gateway-token" && keepsOld.node],
      act: async () => {
        await replaceSecret(name, keepsOld.value() ? { keep_old_s: KEEP_OLD_TOKEN_S } : {});
        say(`${name} is replaced.`);
        await refresh();
      },
    };
  });
  const refresh = () => get("/v1/secrets", {}, signal).then((/** @type {{ secrets: Secret[] }} */ { secrets }) => {
    put(list, table("All secrets", [["Name", "break"], ["Purpose", "optional"], ["Replaced"], actionsColumn()],
      [...secrets.map((one) => [one.name, one.about, one.progress ?? (one.replaced ? when(one.replaced) : "never"), rowButton("Replace", one.name, () => replace(one.name), true)]),
        ["join-secret", "admits nodes, if they have it", "by hand, in each node's --cluster-secret-file", ""]]));
  }, (problem) => put(list, problemSheet(problem, refresh)));
  await refresh();
  return h("section", { class: "sheet", "aria-label": "Secrets of the cluster" }, h("h2", {}, "Secrets of the cluster"),
    h("p", { class: "dim" }, "A secret that has leaked can be replaced while the cluster runs."), told.node, list);
}

/** @type {(main: HTMLElement, route: { signal: AbortSignal }) => Promise<void>} */
export const show = (main, { signal }) => showSheets(main, "Secrets", signal, secretsSheet(signal), collectionSheet({
  title: "Encryption keys", noun: "encryption key", about: "A bucket can encrypt with a key of its own instead of the cluster's. Choose it under Rules in that bucket.",
  load: async () => /** @type {string[]} */ ((await get("/v1/encryption-keys", {}, signal)).names).map((name) => ({ name })),
  columns: [], cells: () => [], isFixed: true,
  editor: () => {
    const name = text("Name", NAME_RULE);
    return { content: fields(name), name: name.value, save: (name) => send("PUT", itemPath("encryption-keys", name)) };
  },
  deletion: {
    detail: () => "The objects that it has encrypted can never be read again, not even with a new key of this name.",
    act: (one) => send("DELETE", itemPath("encryption-keys", one.name)),
  },
}));
