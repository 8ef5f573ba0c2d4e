// @ts-check
// The receivers of events. A bucket's page Rules says which events go to them.

import { Problem, get, send } from "../api.js";
import { collectionSheet, itemPath, showSheets } from "../collection.js";
import { h, state } from "../dom.js";
import { NAME_RULE, checkbox, fields, lines, moreSettings, refusal, rowButton, secret, text, whole } from "../form.js";
import { counted } from "../format.js";
import { say } from "../notice.js";

/**
 * @import { Editor } from "../collection.js"
 * @typedef {{ name: string, origin: string, waiting: number, more_waiting: boolean, late: number, backlog_max: number, failure: string | null }} Webhook
 */

/** @type {(webhook: Webhook | undefined) => Editor} */
function editor(webhook) {
  const name = text("Name", { ...NAME_RULE, value: webhook?.name, readonly: Boolean(webhook) });
  const url = text("URL", { inputmode: "url", required: true, placeholder: webhook?.origin, hint: "It gets one POST for each event. For NATS, use the scheme nats or tls, and the subject as the path" });
  const loss = checkbox("Accept the loss of waiting events");
  const lossy = h("div", { role: "status", hidden: true },
    h("p", {}, "Without JetStream, NATS keeps nothing: an event is lost if no subscriber listens, or if the server fails."), webhook && loss.node);
  url.input.addEventListener("input", () => (lossy.hidden = !url.value().includes("jetstream=off")));
  const token = secret("Bearer token", { hint: "Optional. For NATS: the password, a token, an NKey seed, or a credentials file's text" });
  const backlog = whole("Most waiting events", { min: 1, value: webhook?.backlog_max, placeholder: "100000", hint: "A bucket with more refuses writes" });
  const ca = lines("Certificate authority", { hint: "In PEM, if a private one has signed the receiver's certificate" });
  return {
    content: [webhook && h("p", {}, "The cluster never shows the URL, the token or the certificate again, so enter all of them."),
      fields(name, url, token), lossy, moreSettings(fields(backlog), ca.node)],
    name: name.value,
    save: (name) => send("PUT", itemPath("webhooks", name), { url: url.value().trim(), token: token.value() || null, ca: ca.value() || null, backlog_max: backlog.value() },
      { query: { accept_loss: loss.value() || undefined } }).catch((problem) => {
      const isAtRisk = problem instanceof Problem && problem.error === "backlog_at_risk";
      throw isAtRisk ? refusal(problem.message, "let a stream take them first, or accept their loss above") : problem;
    }),
  };
}

/** @type {(webhook: Webhook) => string} */
const waiting = ({ waiting, more_waiting: hasMore, late }) => `${hasMore && late < waiting ? "over " : ""}${counted(Math.max(waiting, late), "event")}`;

/** @type {(main: HTMLElement, route: { signal: AbortSignal }) => Promise<void>} */
export const show = (main, { signal }) => showSheets(main, "Webhooks", signal, collectionSheet({
  title: "Receivers of events", noun: "webhook", about: "A webhook is told when objects are written or deleted. Choose its events under Rules in each bucket.",
  load: async () => /** @type {Webhook[]} */ ((await get("/v1/webhooks", {}, signal)).webhooks),
  columns: [["Address", "break optional"], ["Waiting", "break"]],
  cells: (one) => [one.origin, [state(one.late || one.failure ? "watch" : "good", one.waiting || one.late ? waiting(one) : "none"), one.failure && h("div", { class: "dim" }, one.failure)]],
  editor,
  actions: (one, run) => rowButton("Test", one.name, () => run(async () => {
    await send("POST", `${itemPath("webhooks", one.name)}/test`);
    say(`${one.name} has confirmed a test event.`);
  })),
  deletion: {
    detail: (one) => `Its waiting events are dropped (now ${waiting(one)}), and buckets queue no more for it.`,
    act: (one) => send("DELETE", itemPath("webhooks", one.name)),
  },
}));
