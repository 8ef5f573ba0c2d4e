// Notices about completed and failed actions, also for screen readers.

import { escaped, h, put, withCode } from "./dom.js";

const list = h("section", { class: "notices", "aria-label": "Notices" });
const polite = h("div", { class: "hide", role: "status" });

/** Adds the notice area to the page. */
export function mountNotices() {
  document.body.append(list, polite);
}

/** The notice area, for panels that stay, such as uploads. */
export const dock = list;

/** Shows a notice for some seconds, with an optional action. */
export function say(text, { bad = false, action, act } = {}) {
  const close = () => notice.remove();
  const notice = h("div", { class: bad ? "notice bad" : "notice", role: bad ? "alert" : null },
    h("span", {}, text),
    action && h("button", { type: "button", class: "plain", on: { click: () => { close(); act(); } } }, action),
    h("button", { type: "button", class: "plain", "aria-label": "Dismiss", on: { click: close } }, "✕"));
  list.append(notice);
  if (!bad) put(polite, text);
  setTimeout(close, bad ? 15000 : 6000);
}

/** What failed, whether state changed, and what to do. */
export function explain(problem) {
  const changed = {
    false: "Nothing was changed.",
    null: "The change may still take effect: check before you try again.",
    true: "Part of the change was made.",
  }[String(problem.stateChanged)];
  return [sentence(problem.message), changed, problem.whatToDo && sentence(problem.whatToDo)].filter(Boolean);
}

function sentence(text) {
  const whole = escaped(text.charAt(0).toUpperCase() + text.slice(1));
  return /[.!?]$/.test(whole) ? whole : `${whole}.`;
}

/** Shows an error as a notice. */
export function sayProblem(problem) {
  if (problem.name === "AbortError") return;
  if (problem.whatToDo === undefined) console.error(problem);
  say(explain(problem).join(" "), { bad: true });
}

/** An error in place of a page's content. */
export function problemSheet(problem, again) {
  const [what, ...rest] = explain(problem);
  const isOfCluster = ["unavailable", "damaged"].includes(problem.error) && Boolean(document.querySelector(".health.brief"));
  return h("div", { class: "problem", role: "alert" }, h("strong", {}, what), rest.map((text) => h("p", {}, withCode(text))),
    (again || isOfCluster) && h("p", { class: "row" }, again && h("button", { type: "button", on: { click: again } }, "Try again"),
      isOfCluster && h("a", { class: "button", href: "/console/" }, "Open the Overview")));
}
