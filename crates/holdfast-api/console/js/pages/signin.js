// The sign-in form, and how to get a key.

import { send } from "../api.js";
import { command, h, put } from "../dom.js";
import { explain } from "../notice.js";

const PROVIDERS = "/console/providers";
const HAS_MINIO_ROOT = document.querySelector("meta[name=root-user]")?.content === "minio";

const minioHelp = () => [
  h("h2", {}, "The administrator"),
  h("p", { class: "dim" }, "Sign in with the values of ", h("code", {}, "MINIO_ROOT_USER"), " and ", h("code", {}, "MINIO_ROOT_PASSWORD"), " with which this server was started."),
  h("h2", {}, "Everybody else"),
  h("p", { class: "dim" }, "Use the name and password that the administrator gave you. An access key and its secret work, too.")];

const keyHelp = () => [
  h("h2", {}, "No key yet?"),
  h("p", { class: "dim" }, "On a machine that can reach this cluster, with HOLDFAST_REST_ENDPOINT and HOLDFAST_ADMIN_TOKEN set:"),
  command("holdfast key create my-name"),
  h("h2", {}, "Started with holdfast dev?"),
  h("p", { class: "dim" }, "The keys are in the file that you gave to ", h("code", {}, "--env-file"), ":"),
  command("grep -E 'AWS_|ADMIN' ./try.env"),
  h("h2", {}, "On a node's own machine?"),
  h("p", { class: "dim" }, "Its data directory has ", h("code", {}, "root-key"), " and ", h("code", {}, "admin-token"), ".")];

export function show(main, begin) {
  const wrong = h("div", { role: "alert" });
  const fail = (problem) => {
    const [what, ...rest] = explain(problem).filter((text) => text !== "Nothing was changed.");
    put(wrong, h("div", { class: "problem break" }, h("strong", {}, what), rest.map((text) => h("p", {}, text))));
  };
  const input = (label, name, more = {}) => h("label", { class: "field" }, label,
    h("input", { name, autocomplete: "off", spellcheck: "false", autocapitalize: "none", ...more }));
  const id = input(HAS_MINIO_ROOT ? "User name" : "Access key ID or user name", "id", { autocomplete: "username" });
  const secret = input(HAS_MINIO_ROOT ? "Password" : "Secret access key or password", "secret", { type: "password", autocomplete: "current-password" });
  const token = input("Admin token", "token", { type: "password" });
  token.hidden = true;
  let byToken = false;
  const other = h("button", { type: "button", class: "plain", on: { click: () => {
    byToken = !byToken;
    id.hidden = secret.hidden = byToken;
    token.hidden = !byToken;
    other.textContent = byToken ? "Use an access key" : "Use the admin token";
  } } }, "Use the admin token");
  const go = h("button", { type: "submit", class: "main" }, "Sign in");
  const form = h("form", { on: { submit: async (event) => {
    event.preventDefault();
    go.disabled = true;
    const value = (label) => label.querySelector("input").value;
    try {
      const credentials = byToken
        ? { admin_token: value(token) }
        : { access_key_id: value(id), secret_access_key: value(secret) };
      begin(await send("POST", "/console/session", credentials));
    } catch (problem) {
      const isWrong = HAS_MINIO_ROOT && problem.error === "denied" && problem.message.includes("no such key");
      fail(isWrong ? { message: "the user name or the password is wrong, or the user is turned off", whatToDo: "check both, and try again" } : problem);
      go.disabled = false;
    }
  } } }, h("h1", {}, "Sign in"), wrong, id, secret, token, h("div", { class: "row" }, go, other));

  put(main, h("div", { class: "signin" }, form, h("section", {}, HAS_MINIO_ROOT ? minioHelp() : keyHelp(),
    h("p", { class: "dim small" }, "The secret is sent to this node once and not stored. Your session ends after 15 minutes without use, or when you sign out."))));
  id.querySelector("input").focus();

  const leave = ({ url }) => {
    sessionStorage.page = location.href;
    location.assign(url);
  };
  send("GET", PROVIDERS).then((names) => form.append(...names.map((name) => h("button", { type: "button",
    on: { click: () => send("POST", `${PROVIDERS}/${name}`).then(leave, fail) } }, `Sign in with ${name}`))), () => {});
  // A provider sends the browser back to this path.
  const provider = location.pathname.split("/console/sign-in/")[1];
  if (!provider) return;
  const answer = Object.fromEntries(new URLSearchParams(location.search));
  history.replaceState(null, "", sessionStorage.page ?? "/console/");
  if (answer.code) send("PUT", `${PROVIDERS}/${provider}`, answer).then(begin, fail);
  else fail({ message: `the provider refused (${/\w{0,40}/.exec(answer.error)})`, whatToDo: "sign in again" });
}
