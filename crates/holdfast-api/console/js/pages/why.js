// @ts-check
// "Why was this refused?" A node judges a request without running it, and the page draws each step of that judgement.
// The question is kept in the address, so it can be linked and reloaded.

import { send } from "../api.js";
import { h, put, sign, state, withCode } from "../dom.js";
import { checkbox, feedback, fields, form, moreSettings, text } from "../form.js";
import { inWords, policyText } from "../policy.js";
import { keyId } from "../rights.js";
import { go, paths } from "../router.js";

/**
 * @typedef {{ source: string, outcome: "allows" | "denies" | "silent", decides: boolean, statement?: string | null, note?: string | null }} Step
 * @typedef {{ allowed: boolean, summary: string, what_to_do?: string | null, steps: Step[] }} Explanation
 */

const USUAL_ACTIONS = ["GetObject", "PutObject", "DeleteObject", "ListBucket", "CreateBucket", "DeleteBucket", "ListAllMyBuckets"];
/** The parameters of the address. They have the names of the request's fields. */
const TEXT_FIELDS = ["access_key_id", "action", "bucket", "key", "version", "address"];
const OUTCOMES = { allows: ["good", "allows"], denies: ["alarm", "denies"], silent: ["away", "does not allow or deny"] };

/** @type {(text: string) => unknown} */
const sentence = (text) => withCode(text.charAt(0).toUpperCase() + text.slice(1));

/** @type {(query: URLSearchParams) => HTMLElement} */
function questionForm(query) {
  /** @type {(name: string) => string} */
  const given = (name) => query.get(name) ?? "";
  const id = text("Access key ID", { value: given("access_key_id"), placeholder: "none: anonymous", hint: "Or the key's name" });
  const action = text("Action", { value: given("action"), required: true, list: "actions", hint: "Such as GetObject" });
  const bucket = text("Bucket", { value: given("bucket"), hint: "Or an address, or an ARN" });
  const key = text("Object", { value: given("key"), hint: "For a listing, its prefix" });
  const version = text("Version", { value: given("version"), placeholder: "the current one" });
  const address = text("The client's IP address", { value: given("address") });
  const tls = checkbox("The client uses TLS", query.has("tls"));
  const submit = () => go(paths.why({
    access_key_id: id.value().trim(), action: action.value().trim(), bucket: bucket.value().trim(),
    // An input drops line breaks, so a key that came by a link is kept unless it was edited.
    key: key.value() === given("key").replace(/[\r\n]/g, "") ? given("key") : key.value(),
    version: version.value().trim(), address: address.value().trim(), tls: tls.value() && "true",
  }));
  const more = moreSettings(fields(version, address), tls.node);
  more.toggleAttribute("open", ["version", "address", "tls"].some((name) => query.has(name)));
  return form({ label: "The request", button: "Explain", isMain: true, submit },
    fields(id, action, bucket, key), more, h("datalist", { id: "actions" }, USUAL_ACTIONS.map((value) => h("option", { value }))));
}

/** @type {(step: Step) => HTMLElement} */
function chainStep({ source, outcome, decides, statement, note }) {
  const [level, word] = OUTCOMES[outcome];
  return h("li", { "aria-current": decides ? "step" : null }, sign(level), h("div", { class: "break" },
    h("p", {}, h("strong", {}, sentence(source), ":"), " ", h("span", { class: "dim" }, word), " ", decides && h("span", { class: "tag" }, "decides")),
    note && h("p", {}, sentence(note)),
    statement && [inWords(`{"Statement": ${statement}}`), policyText("The statement in JSON", statement, decides)]));
}

/** @type {(explanation: Explanation) => HTMLElement} */
const answer = ({ allowed, summary, what_to_do: advice, steps }) =>
  h("section", { class: allowed ? "sheet verdict" : "sheet verdict refused", "aria-label": "Answer" },
    h("h2", {}, allowed ? state("good", "Allowed") : state("alarm", "Refused")),
    // The summary begins with the word of the heading.
    h("p", { class: "break" }, sentence(summary.replace(/^(Allowed|Refused), /, ""))),
    advice && h("p", { class: "break" }, h("strong", {}, "What to do: "), withCode(advice.replace(/\.?$/, "."))),
    h("ol", { class: "chain", "aria-label": "Steps" }, steps.map(chainStep)));

/** @type {(main: HTMLElement, route: { query: URLSearchParams, signal: AbortSignal }) => Promise<void>} */
export async function show(main, { query, signal }) {
  const [result, told] = [h("div", { class: "after", "aria-live": "polite" }), feedback()];
  put(main, h("div", { class: "head" }, h("h1", {}, "Why was this refused?"),
    h("p", { class: "lead" }, "The cluster judges a request by the rights that hold now. It does not run the request.")),
  h("div", { class: "sheet" }, questionForm(query), told.node), result);
  if (!query.get("action")) return;
  const asked = Object.fromEntries(TEXT_FIELDS.map((name) => [name, query.get(name) || undefined]));
  const [, bucket, key] = /^(?:hf:\/{2}|s3:\/{2}|arn:aws:s3:::)?([^/]*)\/?(.*)$/s.exec(asked.bucket ?? "") ?? [];
  await told.run(async () => {
    const id = asked.access_key_id && await keyId(asked.access_key_id);
    const question = { ...asked, access_key_id: id, bucket: bucket || undefined, key: asked.key ?? (key || undefined), tls: query.has("tls") };
    put(result, answer(await send("POST", "/v1/explain", question, { signal })));
    // On a small screen the form fills the window.
    result.querySelector("p")?.scrollIntoView({ block: "nearest" });
  });
}
