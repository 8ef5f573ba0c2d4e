// The website and the CORS rules of a bucket. Only the Access page makes it public.

import { get, send } from "../api.js";
import { confirm, field, h, put, table } from "../dom.js";
import { problemSheet, say } from "../notice.js";
import { policyInput } from "../policy.js";
import { paths } from "../router.js";

function website({ configuration: now = {}, url, public: isPublic }, name, form) {
  const index = h("input", { required: true, value: now.IndexDocument?.Suffix ?? "index.html" });
  const error = h("input", { value: now.ErrorDocument?.Key });
  const link = h("p", { class: "break" }, url ? h("a", { href: url }, url) : "This bucket is not a website.");
  if (now.RedirectAllRequestsTo) return [link, h("p", {}, `It redirects to ${now.RedirectAllRequestsTo.HostName}.`)];
  return [link, !isPublic && h("p", {}, "Visitors see only public files. ", h("a", { href: paths.access(name) }, "Make files public…")),
    form("Save the website", () => ({ ...now, IndexDocument: { Suffix: index.value }, ErrorDocument: error.value ? { Key: error.value } : undefined }),
      h("div", { class: "row" }, field("Index page", index), field("Error page", error)))];
}

function cors({ configuration: now }, name, form) {
  const rules = now?.CORSRules ?? [];
  const origin = h("input", { required: true, pattern: "\\*|[a-z]+:/{2}[^\\/ ]+/?", placeholder: "Protocol and host, or *" });
  const methods = h("select", {}, ["GET, HEAD", "GET, HEAD, PUT, POST, DELETE"].map((list) => h("option", {}, list)));
  const rule = () => ({
    AllowedOrigins: [origin.value.replace(/\/$/, "").toLowerCase()], AllowedMethods: methods.value.split(", "),
    AllowedHeaders: ["*"], ExposeHeaders: ["ETag", "Content-Range"], MaxAgeSeconds: 600,
  });
  return [now ? table("Rules", [["Origins", "break"], ["Methods"]], rules.map((one) => [one.AllowedOrigins.join(", "), one.AllowedMethods.join(", ")]))
    : h("p", {}, "Scripts of other sites cannot read this bucket's answers."),
  form("Add the rule", () => [...rules, rule()], h("div", { class: "row" }, field("Origin", origin), field("Methods", methods)))];
}

export async function show(main, { name, signal }) {
  async function section(kind, title, content) {
    const path = `/v1/buckets/${encodeURIComponent(name)}/configurations/${kind}`;
    const sheet = h("section", { class: "sheet stack", "aria-label": title });
    const asked = h("div");
    const change = (method, body) => {
      sheet.append(put(asked, h("p", { role: "status" }, "Saving…")));
      return send(method, path, body).then(draw).then(() => say(`${title}: ${body ? "saved" : "removed"}.`), (problem) => put(asked, problemSheet(problem)));
    };
    const form = (button, wanted, fields) => h("form", { class: "stack", on: { submit: (event) => {
      event.preventDefault();
      change("PUT", { configuration: wanted() });
    } } }, fields, h("div", {}, h("button", {}, button)));
    const remove = () => sheet.append(put(asked, confirm({
      question: `${title} of ${name}: remove?`, detail: "Public files stay public.", word: name, button: "Remove", act: () => change("DELETE"),
    })));
    function draw(now) {
      const text = policyInput(JSON.stringify(now.configuration));
      return put(sheet, h("div", { class: "row" }, h("h2", { class: "grow" }, title), now.configuration && h("button", { class: "danger", on: { click: remove } }, "Remove…")),
        content(now, name, form), h("details", {}, h("summary", {}, "Edit all of it"), form("Replace", () => text.value, field("JSON or XML", text))));
    }
    return get(path, {}, signal).then(draw, problemSheet);
  }
  const sheets = await Promise.all([section("website", "Website", website), section("cors", "CORS", cors)]);
  if (!signal.aborted) put(main, h("div", { class: "head" }, h("h1", {}, h("a", { href: paths.bucket(name) }, name), " / Web")), sheets);
}
