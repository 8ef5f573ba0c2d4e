// @ts-check
// The health of the cluster on top of each page. The overview says what broke, what is at risk and what to do, and has the
// findings behind a click. Every other page gets one line and one action.

import { cutsFigure } from "./cuts.js";
import { h, sign, withCode } from "./dom.js";
import { sayProblem } from "./notice.js";

/**
 * @typedef {{ kind: string, message: string, what_to_do: string }} Finding
 * @typedef {{ problem: string, risk: string, action: string, recoverable: boolean, has_proposal: boolean, others: Finding[] }} Diagnosis
 * @typedef {{ cuts?: import("./cuts.js").Cut[], members?: import("./cuts.js").Member[] }} Links
 * @typedef {{ level: string, headline: string, diagnosis?: Diagnosis | null, findings?: Finding[], tips?: string[], node?: { name: string } } & Links} Health
 */

/** The kinds of findings that end without anybody's action, so their advice is not shown. */
const PASSING_KINDS = ["writes_waiting", "repairing", "converting", "strays"];

/** @param {Diagnosis} diagnosis */
export const threeLines = ({ problem, risk, action }) => h("dl", { class: "three-lines" },
  [["Problem", problem], ["Risk", risk], ["Do", action]].map(([term, text]) => [h("dt", {}, term), h("dd", {}, withCode(text))]));

/** @param {boolean} isDue */
function recoverButton(isDue) {
  const click = () => import("./recovery.js").then((recovery) => recovery.open(), sayProblem);
  return h("button", { type: "button", class: isDue ? "main" : null, on: { click } }, "Recover…");
}

/** @param {Finding} finding */
const findingItem = ({ kind, message, what_to_do: advice }) =>
  h("li", {}, withCode(message), !PASSING_KINDS.includes(kind) && h("div", { class: "dim" }, withCode(`What to do: ${advice}.`)));

/**
 * Drops the drives' details and shortens long paths, so that the failure itself fits in one line.
 * @param {string} text
 */
const shortened = (text) => text.replace(/ \([^()]*\/dev\/[^()]*\)/g, "").replace(/:\/[^\s/]\S{7,}\//g, ":…/");

/** @type {(health: Health, mayRecover: boolean) => HTMLElement} */
export function healthLine({ level, headline, diagnosis }, mayRecover) {
  const text = diagnosis?.problem ?? headline;
  return h("div", { class: "health brief" }, sign(level), h("p", { title: text }, withCode(shortened(text))),
    diagnosis && (diagnosis.recoverable && mayRecover ? recoverButton(true) : h("a", { class: "button", href: "/console/" }, "What to do")));
}

/** @type {(health: Health, mayRecover: boolean, showsDetails: boolean) => HTMLElement} */
export function healthInFull({ level, headline, diagnosis, findings = [], tips = [], node, cuts = [], members = [] }, mayRecover, showsDetails) {
  const offersRecovery = mayRecover && diagnosis && diagnosis.has_proposal;
  const remarks = [...(diagnosis?.others ?? []).map((other) => `Also: ${other.message}`), ...tips];
  return h("div", { class: "health" }, sign(level), h("div", {},
    diagnosis ? threeLines(diagnosis) : h("p", {}, headline),
    h("div", {}, cuts.length > 0 && cutsFigure(cuts, members)),
    h("div", {}, remarks.map((text) => h("div", {}, withCode(text)))),
    h("div", {}, offersRecovery && recoverButton(diagnosis.recoverable)),
    h("details", { open: showsDetails, hidden: !findings.length }, h("summary", {}, "Details"),
      h("ul", {}, findings.map(findingItem)), h("div", { class: "dim small" }, `As seen by ${node?.name}.`))));
}
