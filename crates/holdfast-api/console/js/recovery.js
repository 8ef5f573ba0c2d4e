// @ts-check
// The console's `holdfast recover`: shows the step that the cluster proposes and what it risks, and asks.

import { get, send } from "./api.js";
import { threeLines } from "./diagnosis.js";
import { openDialog } from "./dialog.js";
import { field, h, put, skeleton, withCode } from "./dom.js";
import { problemSheet, say } from "./notice.js";
import { go } from "./router.js";

/**
 * @typedef {{ id: string, step: string, summary: string, risks: string[], gives_up: boolean }} Proposal
 */

const ROUTE = "/v1/cluster/recovery";

export function open() {
  const body = h("div", { class: "stack", "aria-live": "polite" });
  const dialog = openDialog("Recover", body);

  async function propose() {
    put(body, skeleton(3));
    try {
      const { diagnosis, proposal } = await get(ROUTE);
      if (proposal && !proposal.empties_registry) put(body, diagnosis && h("p", { class: "dim" }, withCode(diagnosis.problem)), question(proposal, accept, () => dialog.close()));
      else if (diagnosis) put(body, threeLines(diagnosis));
      else put(body, h("p", {}, "Nothing needs recovery."));
    } catch (problem) {
      put(body, problemSheet(problem, propose));
    }
  }

  /** @param {Proposal} proposal */
  async function accept({ id, step, gives_up: givesUp }) {
    put(body, skeleton(3));
    try {
      await send("POST", ROUTE, step === "admit" ? { id, admit: true } : { id, give_up: givesUp });
      dialog.close();
      say("The recovery has begun. It goes on if you close the console.");
      go("/console/");
    } catch (problem) {
      // The cluster may have changed, so another attempt shows the new proposal and asks again.
      put(body, problemSheet(problem, propose));
    }
  }
  propose();
}

/** @type {(proposal: Proposal, accept: (proposal: Proposal) => unknown, decline: () => void) => HTMLElement} */
function question(proposal, accept, decline) {
  const weakens = proposal.step === "accept_single_copies";
  const [word, label] = proposal.gives_up ? ["give up", "Give up and recover"] : weakens ? ["accept", "Accept single copies"] : ["recover", "Recover"];
  const start = h("button", { class: proposal.gives_up || weakens ? "main danger" : "main", disabled: true }, label);
  const input = h("input", { autocomplete: "off", autocapitalize: "none", spellcheck: "false", on: { input: () => { start.disabled = input.value.trim() !== word; } } });
  /** @param {Event} event */
  const submit = (event) => {
    event.preventDefault();
    accept(proposal);
  };
  return h("form", { class: "stack", on: { submit } }, h("p", {}, h("strong", {}, withCode(proposal.summary))),
    proposal.risks.length > 0 && h("div", { class: proposal.gives_up || weakens ? "problem" : "attention" },
      h("strong", {}, "What it risks"), proposal.risks.map((risk) => h("p", {}, withCode(risk)))),
    field(`Type “${word}” to go on`, input),
    h("div", { class: "row" }, start, h("button", { type: "button", on: { click: decline } }, "Not now")));
}
