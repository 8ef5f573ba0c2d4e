// Access keys. The secret is shown once, when a key is created.

import { get, send } from "../api.js";
import { replaceSecret, temporaryKeySheet, variables } from "../credentials.js";
import { h, put, state } from "../dom.js";
import { filteredTable } from "../filtered.js";
import { actionsColumn, button, feedback, fields, form, rowButton, text } from "../form.js";
import { counted, when } from "../format.js";
import { problemSheet, say } from "../notice.js";
import { rightsFields, rightsInShort, rightsInWords, rightsSheet, userInput } from "../rights.js";
import { paths } from "../router.js";

export async function show(main, { query, session, signal }) {
  const head = h("div", { class: "head" }, h("h1", {}, "Keys"));
  const isOperator = session.manages_keys;
  if (session.temporary) return put(main, head, temporaryKeySheet());
  if (!isOperator && !session.manages_own_keys) {
    return put(main, head, h("div", { class: "sheet" }, h("p", {}, "Only the root key and the admin token can manage access keys, and users their own."),
      h("p", { class: "dim" }, "You are signed in as ", h("code", {}, session.principal), ".")));
  }
  const keysMax = isOperator ? Infinity : (await get(`/v1/users/${encodeURIComponent(session.user)}`, {}, signal)).users[0].keys_max;
  const [list, opened, made, told] = [h("div", { class: "sheet key-list" }), h("div"), h("div", { "aria-live": "polite" }), feedback()];
  told.node.classList.add("new");
  const name = text("Name of the new key", { placeholder: "Purpose", maxlength: 200 });
  // The page Users links to the keys of one user, and a key that is made there is meant for that user.
  const user = userInput(isOperator && /^user:(\S+)$/.exec(query.get("filter"))?.[1]);
  const rights = rightsFields(undefined, { isNewKey: true });
  async function submit() {
    const key = await send("POST", "/v1/keys", { name: name.value(), user: user.value() || undefined, ...rights.read() });
    name.input.value = "";
    put(made, shown(key));
    await load();
  }
  if (!isOperator) {
    head.append(h("p", { class: "lead" }, keysMax
      ? `Give each program a key of its own, with only the rights that it needs. You may have ${counted(keysMax, "key")}.` : "Only the operator creates and deletes your keys."));
  }
  put(main, head, keysMax > 0 && h("div", { class: "sheet new" }, form({ button: "New key", submit, isMain: true }, fields(name, isOperator && user), rights.fields)),
    made, opened, told.node, list);

  const listing = filteredTable({
    caption: "Access keys", row, isLinkable: true, hint: "A name, an ID, or such as user:ada",
    columns: [["Key", "break name"], isOperator && ["User", "optional"], ["Rights", "break name"], ["State"], ["Created", "optional"], actionsColumn()].filter(Boolean),
    words: (key) => [key.access_key_id, key.name, key.user].join(" "), terms: (key) => [`id:${key.access_key_id}`, `user:${key.user ?? ""}`],
  });

  async function load() {
    try {
      const { keys } = await get("/v1/keys", {}, signal);
      listing.show(keys.toSorted((a, b) => a.name.localeCompare(b.name)));
      put(list, listing.node);
    } catch (problem) {
      if (problem.name !== "AbortError") put(list, problemSheet(problem, load));
    }
  }

  const change = async (key, what, undo) => {
    await send(what === "delete" ? "DELETE" : "POST", `/v1/keys/${encodeURIComponent(key.access_key_id)}${what === "delete" ? "" : `/${what}`}`);
    const label = key.name || key.access_key_id;
    say({ disable: `${label} is turned off.`, enable: `${label} is turned on.`, delete: `${label} is deleted.` }[what],
      undo ? { action: "Undo", act: () => told.run(() => change(key, undo)) } : {});
    if (what === "delete") put(made);
    await load();
  };

  function row(key) {
    const isOn = key.state === "enabled";
    const label = key.name || key.access_key_id;
    const ask = (question, detail, button, act) => () => told.run(() => ({ question, detail, word: label.trim() || key.access_key_id, button, act }));
    const remove = rowButton("Delete", label, ask(`Delete the key ${label} for good?`,
      "Clients that use it will be refused, and links signed with it stop working.", "Delete the key", () => change(key, "delete")), true);
    const ofOperator = () => [
      h("a", { class: "plain", href: paths.why({ access_key_id: key.access_key_id }), "aria-label": `Why refused? ${label}` }, "Why refused?"),
      rowButton(isOn ? "Turn off" : "Turn on", label, () => told.run(() => (isOn ? change(key, "disable", "enable") : change(key, "enable", "disable")))),
      rowButton("New secret", `for ${label}`, ask(`Give the key ${label} a new secret?`,
        "Its id and its rights stay. Clients are refused until they have the new secret, and its sessions and links end.", "Replace the secret", () => replaceSecret(key.access_key_id))),
      remove,
    ];
    const note = (text) => h("span", { class: "dim" }, text);
    // The root key, which cannot be turned off, has no creation time.
    const acts = !key.created ? note("always on") : isOperator ? ofOperator() : key.access_key_id === session.principal ? note("in use here") : keysMax > 0 && remove;
    const word = rightsInShort(key);
    const edit = () => put(opened, !isOperator
      ? h("section", { class: "sheet new" }, h("h2", { class: "break" }, `Rights of ${label}`), rightsInWords(key), button("Close", () => put(opened)))
      : rightsSheet(key, () => {
        made.querySelector(".rights")?.remove();
        load();
      }));
    const limits = key.created ? h("button", { type: "button", "aria-label": `Rights of ${label}: ${word}`, on: { click: edit } }, word) : word;
    const condition = Date.parse(key.expires) <= Date.now() ? state("away", "expired") : state(isOn ? "good" : "away", isOn ? "on" : "off");
    return [[key.name && h("div", {}, key.name), h("code", { class: "dim" }, key.access_key_id)], ...(isOperator ? [key.user ?? "–"] : []), limits, condition, when(key.created), acts];
  }
  await load();
}

function shown(key) {
  return h("section", { class: "sheet stack new" }, h("h2", { class: "break" }, `The key ${key.name || key.access_key_id}`),
    h("p", {}, "Copy the secret now. It cannot be shown again."), variables(key), h("div", { class: "rights" }, rightsInWords(key)));
}
