// A page with one sheet for each of some configurations of a bucket.

import { get, send } from "./api.js";
import { h, put } from "./dom.js";
import { button, feedback, form, lines, refusal, rowButton } from "./form.js";
import { problemSheet, say } from "./notice.js";
import { paths } from "./router.js";
import { bucketTabs } from "./tabs.js";

/**
 * `about` says what a configuration is for.
 * `content` draws a configuration. It gets a maker of forms that save, and a maker of buttons that remove one rule.
 * `warning` says what a new configuration destroys, so that the user confirms it.
 */
export async function showConfigurations(main, { name, title: page, signal }, sections) {
  async function section({ kind, title, about, content, removal, warning, isReadOnly }) {
    const path = `/v1/buckets/${encodeURIComponent(name)}/configurations/${kind}`;
    const sheet = h("section", { class: "sheet stack", "aria-label": title, tabindex: -1 });
    const told = feedback();
    let drawn;
    const change = (configuration) => async () => {
      // A form writes all rules. From an outdated page it would drop newer ones, and bring removed ones back.
      if (JSON.stringify((await get(path)).configuration) !== drawn) {
        throw refusal("this setting has changed since the page was loaded", "reload the page, and make your change again");
      }
      draw(await (configuration ? send("PUT", path, { configuration }) : send("DELETE", path)));
      sheet.focus({ preventScroll: true });
      say(`${title}: ${configuration ? "saved" : "removed"}.`);
    };
    const question = (verb, detail, act) => ({ question: `${title} of ${name}: ${verb.toLowerCase()}?`, detail, word: name, button: verb, act });
    const saving = (label, wanted, fields) => form({ button: label, submit: async (progress) => {
      const configuration = wanted();
      const detail = await warning?.(configuration, progress);
      return detail ? question("Save", detail, change(configuration)) : change(configuration)();
    } }, fields);
    const removing = (rule, rest) => rowButton("Remove", `the rule ${rule}`,
      () => told.run(() => question("Remove the rule", `The rule: ${rule}.`, change(rest))), true);
    const remove = () => told.run(() => question("Remove", removal, change(null)));
    function draw(now) {
      drawn = JSON.stringify(now.configuration);
      const text = lines("JSON or XML", { rows: 12, required: true, value: now.configuration && JSON.stringify(now.configuration, null, 2) });
      return put(sheet, h("div", { class: "row" }, h("h2", { class: "grow" }, title), now.configuration && !isReadOnly && button("Remove…", remove, "danger")),
        h("p", { class: "dim" }, about), told.node,
        now.warnings?.map((text) => h("p", { class: "break" }, h("span", { class: "tag watch" }, "warning"), " ", text)),
        content(now, name, saving, removing), !isReadOnly && h("details", { class: "stack" }, h("summary", {}, "Edit all of it"), saving("Replace", text.value, text.node)));
    }
    return get(path, {}, signal).then(draw, (problem) => put(sheet, h("h2", {}, title), problemSheet(problem)));
  }
  const sheets = await Promise.all(sections.map(section));
  if (!signal.aborted) put(main, h("div", { class: "head" }, h("h1", {}, h("a", { href: paths.bucket(name) }, name), ` / ${page}`)), bucketTabs(name, page), sheets);
}
