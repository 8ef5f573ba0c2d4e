// The website and the CORS rules of a bucket. Only the Access page makes it public.

import { showConfigurations } from "../configurations.js";
import { h, table } from "../dom.js";
import { actionsColumn, choice, fields, text } from "../form.js";
import { paths } from "../router.js";

function website({ configuration: now = {}, url, public: isPublic }, name, form) {
  const index = text("Index page", { required: true, value: now.IndexDocument?.Suffix ?? "index.html", hint: "Shown for the address of a folder" });
  const error = text("Error page", { value: now.ErrorDocument?.Key, hint: "Shown for a missing file, such as 404.html" });
  const link = h("p", { class: "break" }, url ? h("a", { href: url }, url) : "This bucket is not a website.");
  if (now.RedirectAllRequestsTo) return [link, h("p", {}, `It redirects to ${now.RedirectAllRequestsTo.HostName}.`)];
  return [link, !isPublic && h("p", {}, "Visitors see only public files. ", h("a", { href: paths.access(name) }, "Make files public…")),
    form("Save the website", () => ({ ...now, IndexDocument: { Suffix: index.value() }, ErrorDocument: error.value() ? { Key: error.value() } : undefined }),
      fields(index, error))];
}

function cors({ configuration: now }, name, form, remove) {
  const rules = now?.CORSRules ?? [];
  const origin = text("Origin", { required: true, pattern: "\\*|[a-z]+:/{2}[^\\/ ]+/?", placeholder: "Protocol and host, or *" });
  const methods = choice("Methods", [["GET, HEAD"], ["GET, HEAD, PUT, POST, DELETE"]]);
  const rule = () => ({
    AllowedOrigins: [origin.value().replace(/\/$/, "").toLowerCase()], AllowedMethods: methods.value().split(", "),
    AllowedHeaders: ["*"], ExposeHeaders: ["ETag", "Content-Range"], MaxAgeSeconds: 600,
  });
  return [now ? table("Rules", [["Origins", "break"], ["Methods"], actionsColumn()], rules.map((one) => [one.AllowedOrigins.join(", "), one.AllowedMethods.join(", "),
    remove(`for ${one.AllowedOrigins.join(", ")}`, rules.length > 1 ? rules.filter((other) => other !== one) : null)]))
    : h("p", {}, "Scripts of other sites cannot read this bucket's answers."),
  form("Add the rule", () => [...rules, rule()], fields(origin, methods))];
}

const removal = "Public files stay public.";

export const show = (main, here) => showConfigurations(main, here, [
  { kind: "website", title: "Website", about: "Serves the files of this bucket to browsers, at an address of its own.", content: website, removal },
  { kind: "cors", title: "CORS", about: "Lets the scripts of a site that you name use this bucket from a browser. It grants no rights.", content: cors, removal },
]);
