// The policy of a bucket. The node refuses a public one until the user has confirmed it.

import { get, send } from "../api.js";
import { h, put } from "../dom.js";
import { button, feedback, fields, form, text } from "../form.js";
import { say } from "../notice.js";
import { hasAcls, ownershipSheet } from "../ownership.js";
import { inWords, policyInput, policyWarnings } from "../policy.js";
import { paths } from "../router.js";
import { bucketTabs } from "../tabs.js";

export async function show(main, { name, session, signal }) {
  const path = `/v1/buckets/${encodeURIComponent(name)}/policy`;

  async function change(method, wanted) {
    try {
      const now = await send(method, path, wanted);
      say(`The policy of ${name} is ${now.policy ? "saved" : "removed"}.`);
      if (!signal.aborted) draw(now);
    } catch (problem) {
      if (problem.error === "would_be_public") return warning(wanted, problem);
      throw problem;
    }
  }

  const warning = (wanted, problem) => ({
    question: `Make ${name} public?`, word: name, button: "Make it public",
    detail: ["Anybody who reaches the cluster will need no key to read ", wanted.policy
      ? ["what this allows:", inWords(wanted.policy), `In short, ${problem.message}.`]
      : `all present and future objects${wanted.public_prefix && ` that begin with “${wanted.public_prefix}”`}.`],
    act: () => change("PUT", { ...wanted, confirm_public: true }),
  });
  const asked = feedback();
  const remove = () => asked.run(() => ({
    question: `Remove the policy of ${name}?`, detail: "That also ends what it forbids.", word: name,
    button: "Remove it", act: () => change("DELETE"),
  }));

  function draw({ policy, public: isPublic, warnings }) {
    const json = policyInput("Policy in JSON", policy);
    const verdict = h("h2", {}, isPublic && "Public.");
    const judge = (owned) => {
      if (isPublic || owned.public_acl) put(verdict, "Public.");
      else put(verdict, hasAcls(owned) ? "Private, except for objects whose ACL is public." : "Private.");
    };
    const prefix = text("Prefix", { placeholder: "all objects", hint: "The start of their names, such as web/" });
    put(main, h("div", { class: "head" }, h("h1", {}, h("a", { href: paths.bucket(name) }, name), " / Access"),
      isPublic && h("span", { class: "tag watch" }, "public")), bucketTabs(name, "Access"),
    h("section", { class: "sheet stack" }, verdict, policy ? inWords(policy) : h("p", {}, "This bucket has no policy."), policyWarnings(warnings),
      h("p", { class: "dim" }, "Keys also have their own rights, and one without limits may do all that is not forbidden here.")),
    // This form would replace a policy, which may forbid something.
    !policy && h("div", { class: "sheet" },
      form({ button: "Let anybody read…", submit: () => change("PUT", { public_prefix: prefix.value() }) }, h("h2", {}, "Public files"),
        h("p", { class: "dim" }, "Anybody who knows the address of a public file can read it without a key."), fields(prefix))),
    ownershipSheet(name, session, judge),
    h("div", { class: "sheet" }, form({
      button: "Save the policy", isMain: true, submit: () => change("PUT", { policy: json.value() }), beside: policy && button("Remove the policy", remove, "danger"),
    }, json.node), asked.node));
  }
  draw(await get(path, {}, signal));
}
