// Access keys. The secret is shown once, when a key is created.

import { get, send } from "../api.js";
import { command, confirm, h, meter, put, state, table } from "../dom.js";
import { bytes, count, when } from "../format.js";
import { problemSheet, say, sayProblem } from "../notice.js";
import { rightsFields, rightsInWords, rightsSheet, userInput } from "../rights.js";
import { rolesSheet } from "../roles.js";

export async function show(main, { session, signal }) {
  const list = h("div", { class: "new" });
  const asked = h("div");
  const made = h("div", { "aria-live": "polite" });
  const name = h("input", { class: "grow", placeholder: "Purpose", "aria-label": "Name of the new key", maxlength: 200 });
  const user = userInput();
  const rights = rightsFields();
  const form = h("form", { class: "sheet stack new", on: { submit: async (event) => {
    event.preventDefault();
    try {
      const key = await send("POST", "/v1/keys", { name: name.value, user: user.value || undefined, ...rights.read() });
      name.value = "";
      put(made, shown(key));
      await load();
    } catch (problem) {
      sayProblem(problem);
    }
  } } }, h("div", { class: "row" }, name, user, h("button", { type: "submit", class: "main" }, "New key")), rights.fields);
  put(main, h("div", { class: "head" }, h("h1", {}, "Keys")), session.manages_keys && form, made, asked, list);

  async function load() {
    let keys;
    try {
      ({ keys } = await get("/v1/keys", {}, signal));
    } catch (problem) {
      if (problem.name === "AbortError") return;
      put(list, problem.status === 403
        ? h("div", { class: "sheet" }, h("p", {}, "Only the root key and the admin token can manage access keys."),
          h("p", { class: "dim" }, "You are signed in as ", h("code", {}, session.principal), "."))
        : problemSheet(problem, load));
      return;
    }
    put(list, h("div", { class: "sheet" }, table("Access keys", [["Key"], ["Name"], ["User"], ["Rights"], ["State"], ["Created", "optional"], [h("span", { class: "hide" }, "Actions"), "num"]], keys.map(row))));
  }

  const change = async (key, what, undo) => {
    try {
      await send(what === "delete" ? "DELETE" : "POST", `/v1/keys/${encodeURIComponent(key.access_key_id)}${what === "delete" ? "" : `/${what}`}`);
      const label = key.name || key.access_key_id;
      say({ disable: `${label} is turned off.`, enable: `${label} is turned on.`, delete: `${label} is deleted.` }[what],
        undo ? { action: "Undo", act: () => change(key, undo) } : {});
    } catch (problem) {
      sayProblem(problem);
    }
    await load();
  };

  function row(key) {
    const isOn = key.state === "enabled";
    const remove = () => put(asked, confirm({
      question: `Delete the key ${key.name || key.access_key_id} for good?`,
      detail: "Clients that use it will be refused, and links signed with it stop working.", word: key.name || key.access_key_id,
      button: "Delete the key", act: () => change(key, "delete"),
    }));
    const label = key.name || key.access_key_id;
    // The root key, which cannot be turned off, has no creation time.
    const acts = key.created && [
      h("button", { type: "button", class: "plain", "aria-label": `${isOn ? "Turn off" : "Turn on"} ${label}`, on: { click: () => (isOn ? change(key, "disable", "enable") : change(key, "enable", "disable")) } }, isOn ? "Turn off" : "Turn on"),
      h("button", { type: "button", class: "plain", "aria-label": `Delete ${label}`, on: { click: remove } }, "Delete"),
    ];
    const word = key.policy || key.boundary ? "limited" : key.user ? "own buckets" : "all";
    const edit = () => put(asked, rightsSheet(key, () => {
      made.querySelector(".rights")?.remove();
      load();
    }));
    const limits = key.created ? h("button", { type: "button", "aria-label": `Rights of ${label}: ${word}`, on: { click: edit } }, word) : word;
    const condition = Date.parse(key.expires) <= Date.now() ? state("away", "expired") : state(isOn ? "good" : "away", isOn ? "on" : "off");
    return [h("code", {}, key.access_key_id), key.name || "–", key.user ?? "–", limits, condition, when(key.created), acts || h("span", { class: "dim" }, "always on")];
  }
  await load();
  if (session.manages_keys) get("/v1/secrets", {}, signal).then(({ secrets }) => list.after(h("section", { class: "sheet stack" }, h("h2", {}, "Secrets"),
    table("Secrets", [["Name"], ["Replaced"], ["Purpose", "optional"]], secrets.map((one) => [one.name, one.replaced ? when(one.replaced) : "never", one.about])),
    h("p", { class: "dim" }, "Replace one with ", h("code", {}, "holdfast secret replace NAME"), "."))), () => {});
  if (session.manages_keys) list.after(await rolesSheet(signal).catch(problemSheet));
  if (session.manages_keys) get("/v1/users", {}, signal).then(({ users }) => users.length && list.after(usersSheet(users)),
    (problem) => problem.name === "AbortError" || list.after(problemSheet(problem)));
}

function usersSheet(users) {
  const gauge = (used, limit, show) => (used === null ? "cannot be counted now" : limit === null ? show(used)
    : h("div", { class: "gauge" }, `${show(used)} of ${show(limit)}${used >= limit ? ": full" : ""}`, meter(limit ? used / limit : 1)));
  return h("section", { class: "sheet stack" }, h("h2", {}, "Users"),
    table("Users", [["User", "break"], ["Size"], ["Objects"], ["Buckets"]], users.map((one) => [one.name,
      gauge(one.bytes, one.quota.bytes, bytes), gauge(one.objects, one.quota.objects, count), gauge(one.buckets, one.buckets_max, count)])),
    h("p", { class: "dim" }, "Set a quota with ", h("code", {}, "holdfast user set NAME --quota 2TB"), "."));
}

function shown(key) {
  return h("section", { class: "sheet stack new" }, h("h2", {}, `The key ${key.name || key.access_key_id}`),
    h("p", {}, "Copy the secret now. It cannot be shown again."),
    command(`export AWS_ACCESS_KEY_ID=${key.access_key_id}\nexport AWS_SECRET_ACCESS_KEY=${key.secret_access_key}`),
    h("div", { class: "rights" }, rightsInWords(key)));
}
